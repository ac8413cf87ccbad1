// From a fresh server to consumed messages, as a new owner would go, with the console alone.

import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { Client, Server, Visitor, accessible, check, equal, shoot, until } from "./harness.mjs";

const NAME = "platform";
const PASSWORD = "a long enough sentence";

export default async function journey() {
  const server = await Server.start();
  const visitor = await Visitor.arrive(server);
  const page = await visitor.page(null);
  const title = (words) => page.getByRole("heading", { level: 1, name: words }).waitFor();
  const toast = (words) => page.locator(".toast", { hasText: words }).waitFor();
  const step = (name, act, expected) => check(name, async () => {
    try {
      await act();
      visitor.calm(expected);
    } catch (error) {
      visitor.complaints.length = 0;
      await shoot(page, `failed-${name.replace(/\W+/g, "-")}`);
      throw error;
    }
  });
  try {
    await step("the link in the log leads to the first admin", async () => {
      const link = server.setupLink();
      if (!link) throw new Error("the log has no link");
      await page.goto(link);
      await title("Create the first admin");
      equal(new URL(page.url()).hash, "", "what is left of the token in the address");
      await shoot(page, "setup");
      await page.getByLabel("Username").fill(NAME);
      await page.getByLabel("Password").fill(PASSWORD);
      await page.getByRole("button", { name: "Create admin" }).click();
      await title("gust-0 is serving");
      await page.getByRole("heading", { name: "Create a stream" }).waitFor();
      await shoot(page, "first-steps", true);
      await accessible(page);
    });
    await step("a stream is made with advice while typing", async () => {
      await page.getByRole("link", { name: "Create stream" }).first().click();
      await title("Create stream");
      const subjects = page.getByLabel("Subjects");
      await page.getByLabel("Name", { exact: true }).fill("ORD.ERS");
      await subjects.fill("orders.b*d");
      await subjects.press("Enter");
      await page.getByText("No spaces, dots, slashes or wildcards.").waitFor();
      await page.getByText("A wildcard stands alone between dots").waitFor();
      equal(await page.getByRole("button", { name: "Review" }).isDisabled(), true, "Review disabled");
      await page.getByRole("button", { name: "Remove orders.b*d" }).click();
      await subjects.fill("orders.>");
      await subjects.press("Enter");
      await page.getByLabel("Name", { exact: true }).fill("ORDERS");
      await page.getByLabel(/^Age limit/).fill("48");
      await page.getByText("2 days.").waitFor();
      await page.getByRole("button", { name: "Review" }).click();
      await page.getByText("nothing created yet").waitFor();
      await page.getByText("nats stream add ORDERS").waitFor();
      await shoot(page, "stream-review");
      await accessible(page);
      await page.getByRole("button", { name: "Create stream" }).click();
      await toast("ORDERS is ready");
      await title("ORDERS");
    });
    await step("a second stream on the same subjects is refused before it is sent", async () => {
      await page.goto("/streams/new");
      await page.getByLabel("Name", { exact: true }).fill("TWICE");
      await page.getByLabel("Subjects").fill("orders.eu.*");
      await page.getByLabel("Subjects").press("Enter");
      await page.getByRole("alert").first().waitFor();
      equal(await page.getByRole("button", { name: "Review" }).isDisabled(), true, "Review disabled");
      await shoot(page, "stream-refused");
    });
    await step("messages are published and found again", async () => {
      await page.goto("/messages?tab=publish");
      for (const total of [120, 612.4, 80]) {
        await page.getByLabel("Subject").fill("orders.eu.paid");
        await page.getByLabel("Headers").fill("Nats-Msg-Id: test-" + total);
        await page.getByLabel("Content").fill(JSON.stringify({ order: "EU-1", total }));
        await page.getByRole("button", { name: "Publish" }).click();
        await page.getByText(/Stored in/).waitFor();
        await until("each is stored as one more", async () => (await page.getByText(/Stored in/).textContent()).includes(`as ${{ 120: 1, 612.4: 2, 80: 3 }[total]}`));
      }
      await shoot(page, "published");
      await page.getByRole("tab", { name: "Stored" }).click();
      await page.getByRole("button", { name: "3", exact: true }).waitFor();
      await page.getByLabel("Content filter").fill("$.total = 612.4");
      await page.getByRole("button", { name: "Search", exact: true }).click();
      await until("one message is left", async () => (await page.locator("tbody tr").count()) === 1);
      await page.locator(".insp").getByText("612.4", { exact: true }).waitFor();
      await page.locator(".insp").getByText("test-612.4").waitFor();
    });
    await step("a consumer is made and delivers", async () => {
      await page.goto("/consumers/new");
      await page.getByLabel("Name", { exact: true }).fill("packer");
      await page.getByText("orders.eu.paid").first().waitFor();
      await page.getByRole("button", { name: "Review" }).click();
      await page.getByText("nothing created yet").waitFor();
      await shoot(page, "consumer-review");
      await page.getByRole("button", { name: "Create consumer" }).click();
      await toast("packer is ready");
      await title("packer");
      const client = await Client.connect(server.port);
      const message = await client.request("$JS.API.CONSUMER.MSG.NEXT.ORDERS.packer");
      equal(JSON.parse(message.text).total, 120, "the first order");
      await client.request(message.reply, "+ACK");
      client.close();
      await page.locator(".fact", { hasText: "Lag" }).getByText("2", { exact: true }).waitFor();
    });
    await step("a stored message is published again, in spite of its id", async () => {
      await page.goto("/messages");
      await page.getByRole("button", { name: "Republish", exact: true }).click();
      await page.getByRole("dialog").getByRole("button", { name: "Republish" }).click();
      await toast("Stored in ORDERS as 4");
    });
    await step("a pause shows and ends", async () => {
      await page.goto("/consumers/$G/ORDERS/packer");
      await page.getByRole("button", { name: "Pause" }).click();
      await page.getByRole("dialog").getByRole("button", { name: "Pause" }).click();
      await toast("packer is paused");
      await page.getByRole("button", { name: "Resume" }).first().click();
      await toast("packer delivers again");
      await page.getByRole("button", { name: "Pause" }).waitFor();
    });
    await step("an edit shows what it changes, and survives somebody else's", async () => {
      await page.goto("/streams/$G/ORDERS/edit");
      await page.getByLabel(/^Age limit/).fill("3");
      await page.getByText("was 2 days").waitFor();
      await page.getByRole("button", { name: "Review" }).click();
      await page.getByRole("table", { name: "Changes" }).getByText("3 days").waitFor();
      await shoot(page, "stream-edit-review");
      const client = await Client.connect(server.port);
      const { config } = JSON.parse((await client.request("$JS.API.STREAM.INFO.ORDERS")).text);
      const answer = JSON.parse((await client.request("$JS.API.STREAM.UPDATE.ORDERS", JSON.stringify({ ...config, description: "By somebody else" }))).text);
      client.close();
      equal(answer.error, undefined, "the other change's error");
      await page.getByRole("button", { name: "Apply changes" }).click();
      await toast("ORDERS was changed by somebody else");
      await until("the comparison is new", async () => (await page.getByRole("button", { name: "Apply changes" }).isEnabled()));
      await page.getByRole("button", { name: "Apply changes" }).click();
      await toast("ORDERS is changed");
      await page.getByText("By somebody else", { exact: true }).waitFor();
      await page.getByText("3 days").first().waitFor();
    }, /412/);
    await step("the definitions are exported", async () => {
      await page.goto("/streams");
      const [file] = await Promise.all([page.waitForEvent("download"), page.getByText("Export definitions").click()]);
      equal(JSON.parse(fs.readFileSync(await file.path())).streams[0].consumers[0].name, "packer");
    });
    await step("a viewer looks and changes nothing", () => viewer(server, page, toast));
    await step("deleting needs the name and says what goes", async () => {
      await page.goto("/streams/$G/ORDERS");
      await page.getByRole("button", { name: "Delete" }).click();
      const dialog = page.getByRole("dialog");
      equal(await dialog.getByRole("button", { name: "Delete stream" }).isDisabled(), true, "disabled without the name");
      await shoot(page, "stream-delete");
      await accessible(page);
      await dialog.getByRole("textbox").fill("ORDERS");
      await dialog.getByRole("button", { name: "Delete stream" }).click();
      await toast("ORDERS is deleted");
      await page.getByText("No streams yet").waitFor();
      await shoot(page, "streams-empty");
      // The page of the stream may ask for it once more while it is deleted.
    }, /404.*streams\/ORDERS/);
    await step("the audit list tells all of it", async () => {
      await page.goto("/audit");
      for (const words of ["ORDERS", "packer", "wallboard"]) await page.locator("td", { hasText: words }).first().waitFor();
    });
    await step("after logging out a wrong password is refused", async () => {
      await page.getByRole("button", { name: NAME }).click();
      await page.getByRole("button", { name: "Log out" }).click();
      await title("Log in");
      await page.getByLabel("Username").fill(NAME);
      await page.getByLabel("Password").fill("not the password");
      await page.getByRole("button", { name: "Log in" }).click();
      await page.getByRole("alert").waitFor();
      await shoot(page, "login-refused");
      await accessible(page);
    }, /401/);
    await step("who is locked out gets in with a token from the server's machine", async () => {
      const said = execFileSync(process.env.GUST_BINARY, ["admin", "reset-password", "-c", `${server.directory}/server.conf`]);
      await page.getByRole("button", { name: "Locked out?" }).click();
      await page.getByLabel("Token").fill(String(said).trim().split("\n").at(-1));
      await shoot(page, "locked-out");
      await accessible(page);
      await page.getByRole("button", { name: "Set password and log in" }).click();
      await page.getByText("Set a new password with gust admin reset-password").waitFor();
    });
  } finally {
    await visitor.leave();
    await server.stop();
  }
}

/** The admin makes a user who may only look; that one finds no button that changes anything. */
async function viewer(server, page, toast) {
  await page.goto("/settings");
  await page.getByRole("button", { name: "Add user" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Name").fill("wallboard");
  await dialog.getByLabel("Password").fill(PASSWORD);
  await dialog.getByRole("button", { name: "Add user" }).click();
  await toast("wallboard may log in");
  const other = await Visitor.arrive(server);
  try {
    const own = await other.page("/streams/$G/ORDERS");
    await own.getByLabel("Username").fill("wallboard");
    await own.getByLabel("Password").fill(PASSWORD);
    await own.getByRole("button", { name: "Log in" }).click();
    await own.getByRole("heading", { level: 1, name: "ORDERS" }).waitFor();
    for (const name of ["Edit", "Delete", "Purge", "Create consumer"]) {
      equal(await own.getByText(name, { exact: true }).count(), 0, `${name} for a viewer`);
    }
    await own.getByRole("link", { name: "Messages" }).last().click();
    await own.getByText("Your role does not show what messages contain.").waitFor();
    equal(await own.getByText("612.4").count(), 0, "contents for a viewer");
    const refused = await own.evaluate(async () => (await fetch("/api/v1/accounts/$G/streams/ORDERS?confirm=ORDERS", { method: "DELETE" })).status);
    equal(refused, 403, "the answer to a viewer's delete");
    other.calm(/403/);
  } finally {
    await other.leave();
  }
}
