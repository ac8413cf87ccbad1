// From an empty folder to a consumed message with the browser alone, then to three nodes, and back to nothing.

import fs from "node:fs";
import { Client, Server, Visitor, accessible, check, equal, inAllLooks, shoot, until } from "./harness.mjs";

export default async function managed() {
  const servers = [await Server.serve("gust-0", ["--cluster_name", "fleet-eu1"])];
  const visitor = await Visitor.arrive(servers[0]);
  const page = await visitor.page(null);
  const dialog = page.getByRole("dialog");
  const press = (name, within = page) => within.getByRole("button", { name, exact: true }).click();
  const title = (name) => page.getByRole("heading", { level: 1, name }).waitFor();
  const reveal = async (what, within = page) => {
    await press(`Reveal ${what}`, within);
    const box = within.getByRole("button", { name: `Reveal ${what}`, pressed: true }).locator("..");
    return box.locator("pre, code").textContent();
  };
  const look = (name) => inAllLooks(page, `managed-${name}`, true);
  let broken = false;
  const step = (name, act) => broken || check(name, async () => {
    broken = true;
    await act().catch(async (error) => {
      await shoot(page, "failed-managed", true);
      console.log(visitor.complaints.join("\n"), servers[0].log().slice(-1500));
      throw error;
    });
    broken = false;
    visitor.calm();
  });
  let client = null;
  try {
    await step("messaging is enabled", async () => {
      await page.goto(servers[0].setupLink());
      await page.getByLabel("Username").fill("platform");
      await page.getByLabel("Password").fill("a long enough sentence");
      await press("Create admin and log in");
      await title("Messaging is not enabled yet");
      await look("start");
      await page.getByRole("link", { name: "Open settings" }).click();
      await page.getByLabel("JetStream storage").fill("2");
      await look("enable");
      await press("Enable messaging");
      await press("Enable", dialog);
      await title("gust-0 is serving");
    });
    await step("the command on the page of a new consumer reads a message", async () => {
      await page.getByRole("link", { name: "Create stream" }).first().click();
      await page.getByLabel("Name", { exact: true }).fill("ORDERS");
      await page.getByLabel("Subjects").fill("orders.>");
      await page.getByLabel("Subjects").press("Enter");
      await press("Review");
      await press("Create stream");
      await page.getByRole("link", { name: "Create consumer" }).first().click();
      await page.getByLabel("Name", { exact: true }).fill("packer");
      await page.getByText("Push, pull limits").click();
      await page.getByLabel("Back-off").fill("30, 60");
      await page.getByLabel("Messages per pull").fill("10");
      await shoot(page, "consumer-advanced", true);
      await press("Review");
      await press("Create consumer");
      const [, port, user, pass] = (await reveal("command")).match(/:(\d+) --user (\S+) --password (\S+) consumer next ORDERS packer$/);
      client = await Client.connect(Number(port), { user, pass });
      await client.request("orders.new", "the first");
      equal((await client.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.packer")).text, "the first");
      const { config } = JSON.parse((await client.request("$JS.API.CONSUMER.INFO.ORDERS.packer")).text);
      equal([config.backoff, config.max_batch], [[30e9, 60e9], 10]);
    });
    await step("a password is rotated, and the end of the overlap cuts its client", async () => {
      await page.goto("/accounts/default");
      await press("Rotate");
      await press("Rotate", dialog);
      const password = await reveal("password", dialog);
      await press("Done", dialog);
      await page.getByText("Old one ends in").waitFor();
      await look("account");
      equal((await page.content()).includes(password), false, "the password in the page");
      equal(await reveal("password"), password);
      await client.request("$JS.API.INFO");
      await press("End overlap");
      await press("End old password", dialog);
      await until("the client is cut", () => client.socket.destroyed);
    });
    await step("a new account gets a producer, and a stream from a backup", async () => {
      await page.goto("/accounts");
      await page.getByRole("link", { name: "Create account" }).first().click();
      await page.getByLabel("Name", { exact: true }).fill("checkout");
      await page.getByLabel("Streams", { exact: true }).fill("5");
      await press("Review");
      await press("Create account", dialog);
      await press("Done", dialog);
      await press("Add");
      await dialog.getByLabel("Username").fill("tills");
      await dialog.getByLabel("May").selectOption("producer");
      await dialog.getByLabel("Subjects").fill("orders.*");
      await accessible(page);
      await press("Add credential", dialog);
      await press("Done", dialog);
      await page.getByText("Send to orders.*").waitFor();
      await page.goto("/streams/default/ORDERS");
      await press("Back up");
      const files = [];
      for (const name of ["backup.json", "stream.tar.s2"]) {
        const [file] = await Promise.all([page.waitForEvent("download"), dialog.getByText(name).click()]);
        files.push({ name, mimeType: "application/octet-stream", buffer: fs.readFileSync(await file.path()) });
      }
      await page.goto("/streams");
      await press("Restore");
      await dialog.getByLabel("Account").selectOption("checkout");
      await dialog.getByLabel("Files of the backup").setInputFiles(files);
      await press("Restore stream", dialog);
      await page.getByRole("link", { name: "packer" }).waitFor();
      await page.goto("/messages?account=checkout&stream=ORDERS");
      await page.getByText("the first").first().waitFor();
    });
    await step("three replicas wait for nodes, which join with the line that is shown", async () => {
      await page.goto("/settings");
      await press("3");
      await press("Review 1 change");
      await press("Apply", dialog);
      const card = page.getByRole("region", { name: "Progress" });
      await card.getByText("1 of 3 nodes are here").waitFor();
      await look("waiting");
      const flags = (await reveal("join command", card)).split(" ").slice(4);
      for (const name of ["gust-1", "gust-2"]) servers.push(await Server.serve(name, flags));
      await card.waitFor({ state: "detached", timeout: 180000 });
      await page.goto("/cluster");
      await title("Any one node may restart now");
      await press("Drain", page.getByRole("row", { name: "gust-0" }));
      await press("Drain", dialog);
      await page.getByText("gust-0 leads 0 streams").waitFor();
      await shoot(page, "light-managed-cluster");
    });
    await step("insights, logs and alerts are those of all nodes", async () => {
      await page.goto("/insights?range=5m");
      await page.getByRole("img", { name: "Memory on gust-2" }).waitFor();
      await shoot(page, "light-managed-insights");
      await page.goto("/logs");
      await page.locator(".log div", { hasText: /gust-2.*Server is ready/ }).waitFor();
      await shoot(page, "light-managed-logs");
      await servers.pop().stop();
      await page.goto("/cluster");
      await title("Do not restart a node now");
      await page.getByText("What a restart would stop").waitFor();
      await look("cluster-short");
      await page.goto("/alerts");
      await page.getByText("no answer from gust-2").first().waitFor();
    });
    await step("an archive takes the buttons away, and disabling wants the name", async () => {
      await page.goto("/settings");
      await press("Archive");
      await page.getByText("Archived by platform").waitFor();
      equal(await page.getByLabel("JetStream storage").isDisabled(), true, "the form is locked");
      await press("Restore");
      await press("Disable");
      await dialog.getByLabel("to confirm").fill("fleet-eu1");
      await shoot(page, "light-managed-disable");
      await press("Disable messaging", dialog);
      await page.getByText("Not enabled").first().waitFor();
    });
  } finally {
    client?.close();
    await visitor.leave();
    await Promise.all(servers.map((server) => server.stop()));
  }
}
