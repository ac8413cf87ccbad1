// The work of whoever keeps the server running: who is connected, what is stuck, what the log says.

import fs from "node:fs";
import { Client, Server, Visitor, check, equal, shoot, until } from "./harness.mjs";

const PASSWORD = "for the checks only";

/** A worker that took its only message and is silent: after a minute that is called stuck. */
async function neverAcknowledges(server) {
  const client = await Client.connect(server.port, { name: "worker" });
  const ask = (subject, body) => client.request(`$JS.API.${subject}`, JSON.stringify(body));
  await ask("STREAM.CREATE.JOBS", { name: "JOBS", subjects: ["jobs.>"], storage: "file", num_replicas: 1 });
  await ask("CONSUMER.CREATE.JOBS.worker", {
    stream_name: "JOBS",
    config: { name: "worker", durable_name: "worker", ack_policy: "explicit", max_ack_pending: 1, ack_wait: 3600e9 },
  });
  for (let i = 1; i < 4; i += 1) client.publish("jobs.print", `{"job":${i}}`);
  equal((await client.request("$JS.API.CONSUMER.MSG.NEXT.JOBS.worker")).text, '{"job":1}', "the first job");
  return client;
}

export async function prepare() {
  const server = await Server.start(`{ user: oncall, password: "${PASSWORD}", role: admin }`);
  return { server, worker: await neverAcknowledges(server) };
}

export default async function operate({ server, worker }) {
  const visitor = await Visitor.arrive(server);
  await visitor.logIn("oncall", PASSWORD);
  const page = await visitor.page(null);
  const toast = (words) => page.locator(".toast", { hasText: words }).waitFor();
  const dialog = page.getByRole("dialog");
  const step = (name, act) => check(name, async () => {
    try {
      await act();
      visitor.calm();
    } catch (error) {
      visitor.complaints.length = 0;
      await shoot(page, `failed-${name.replace(/\W+/g, "-")}`);
      throw error;
    }
  });
  try {
    await step("a client is disconnected, and listed with the reason", async () => {
      const client = await Client.connect(server.port, { name: "till-7" });
      await page.goto("/connections");
      await page.getByRole("button", { name: "till-7" }).click();
      await dialog.getByText("1 subscription").waitFor();
      await page.keyboard.press("Escape");
      await page.getByRole("row", { name: "till-7" }).getByRole("button", { name: "Disconnect" }).click();
      await dialog.getByRole("button", { name: "Disconnect" }).click();
      await toast("till-7 was disconnected");
      await until("the client is cut", () => client.socket.destroyed);
      await page.getByRole("button", { name: "Closed lately" }).click();
      await page.getByRole("button", { name: "till-7" }).waitFor();
    });
    await step("a request shows its answer", async () => {
      const client = await Client.connect(server.port);
      client.socket.write("SUB price.quote 7\r\nPING\r\n");
      await page.goto("/messages?tab=request");
      await page.getByLabel("Subject").fill("price.quote");
      await page.getByLabel("Content").fill('{"sku":"4411-B"}');
      await page.getByLabel(/^Wait at most/).fill("30");
      await page.getByRole("button", { name: "Send request" }).click();
      const { reply } = await until("the request", () => client.messages.find((one) => one.subject === "price.quote"));
      client.publish(reply, '{"price":18.2}');
      await page.getByText("18.2", { exact: true }).waitFor();
      client.close();
    });
    await step("live messages pass by, and stand still when held", async () => {
      const client = await Client.connect(server.port);
      await page.goto("/messages?tab=live");
      const rows = page.getByRole("region", { name: "Live messages" }).locator("tbody tr");
      await until("the first message", async () => {
        client.publish("truck.7.gps", '{"lat":52.5}');
        return (await rows.count()) > 0;
      });
      await page.getByRole("button", { name: "Hold" }).click();
      await page.getByRole("button", { name: "Continue" }).waitFor();
      const held = await rows.count();
      await until("more have come", () => {
        client.publish("truck.8.gps", "{}");
        return page.getByText(/\d+ new/).isVisible();
      });
      equal(await rows.count(), held, "rows while held");
      await page.getByRole("button", { name: "Continue" }).click();
      await until("the new ones", () => {
        client.publish("truck.8.gps", "{}");
        return page.getByText("truck.8.gps").count();
      });
      client.close();
    });
    await step("a token opens the API until it is revoked", async () => {
      await page.goto("/settings");
      await page.getByRole("button", { name: "Create token" }).click();
      await dialog.getByLabel("Name").fill("nightly");
      await dialog.getByRole("button", { name: "Create token" }).click();
      const secret = (await dialog.getByText(/^gust_/).textContent()).trim();
      const status = async () => (await fetch(`${server.site}/api/v1/streams`, { headers: { authorization: `Bearer ${secret}` } })).status;
      equal(await status(), 200, "the answer to the token");
      await dialog.getByRole("button", { name: "Done" }).click();
      await page.getByRole("button", { name: "Revoke" }).click();
      await dialog.getByRole("button", { name: "Revoke token" }).click();
      await toast("nightly is revoked");
      equal(await status(), 401, "the answer to the revoked token");
    });
    await step("a changed file is compared before it is applied", async () => {
      fs.appendFileSync(`${server.directory}/server.conf`, "max_payload: 2MB\n");
      await page.getByRole("button", { name: "Reload" }).click();
      await dialog.getByText("max_payload").waitFor();
      await shoot(page, "settings-reload");
      await dialog.getByRole("button", { name: "Apply" }).click();
      await toast("The file is applied");
    });
    await step("the log follows and finds", async () => {
      await page.goto("/logs");
      await page.getByText("Server is ready").waitFor();
      await page.getByLabel("Find in logs").fill("nightly");
      await page.locator(".log mark", { hasText: "nightly" }).first().waitFor();
      await page.getByText("Server is ready").waitFor({ state: "detached" });
    });
    await step("a stuck consumer is explained, and goes on after a skip", async () => {
      await page.goto("/consumers/$G/JOBS/worker");
      await page.getByRole("button", { name: "Skip it" }).waitFor({ timeout: 180000 });
      await shoot(page, "consumer-diagnosis");
      await page.getByRole("button", { name: "Skip it" }).click();
      await toast("Message 1 is skipped");
      equal((await worker.request("$JS.API.CONSUMER.MSG.NEXT.JOBS.worker")).text, '{"job":2}', "the next job");
    });
  } finally {
    worker.close();
    await visitor.leave();
    await server.stop();
  }
}
