// What the console says when things do not go well, and how it is used without a mouse.

import { Server, Visitor, accessible, check, equal, shoot, until } from "./harness.mjs";

export default async function states() {
  const server = await Server.start('{ user: oncall, password: "for the checks only", role: operator }');
  const visitor = await Visitor.arrive(server);
  await visitor.logIn("oncall", "for the checks only");
  const page = await visitor.page(null);
  const answer = (pattern, reply) => page.route(pattern, (route) => route.fulfill(reply));
  const problem = (status, body) => ({ status, contentType: "application/problem+json", body: JSON.stringify({ type: "urn:gust:problem:internal", status, ...body }) });
  const step = (name, act, expected) => check(name, async () => {
    try {
      await act();
      visitor.calm(expected);
    } finally {
      // What this step provoked must not reach the next one.
      await page.unrouteAll({ behavior: "ignoreErrors" });
      await page.goto("about:blank");
      visitor.complaints.length = 0;
    }
  });
  try {
    await step("an answer that is not there yet shows where it will be", async () => {
      let go;
      const wait = new Promise((done) => { go = done; });
      await page.route("**/api/v1/streams?*", async (route) => { await wait; await route.continue(); });
      await page.goto("/streams");
      await page.locator(".bone").first().waitFor();
      await shoot(page, "streams-loading");
      go();
      await page.getByText("No streams yet").waitFor();
    });
    await step("a list that does not arrive says why, and can be asked for again", async () => {
      await answer("**/api/v1/streams?*", problem(503, { title: "No leader", detail: "The cluster has no leader for stream placement. Messages still flow.", instance: "req_7f3a" }));
      await page.goto("/streams");
      await page.getByText("The list of streams did not arrive").waitFor();
      await page.getByRole("button", { name: "Request req_7f3a" }).waitFor();
      await shoot(page, "streams-error");
      await accessible(page);
      await page.unrouteAll();
      await page.getByRole("button", { name: "Try again" }).click();
      await page.getByText("No streams yet").waitFor();
    }, /503/);
    await step("old numbers say how old they are", async () => {
      await page.goto("/accounts");
      await page.getByRole("link", { name: "$G" }).waitFor();
      await answer("**/api/v1/accounts?*", problem(500, { title: "Internal error", detail: "Something broke." }));
      await page.getByText("This is not current.").waitFor();
      await page.getByRole("link", { name: "$G" }).waitFor();
      await shoot(page, "accounts-stale");
    }, /500/);
    await step("missing servers are named", async () => {
      await page.route("**/api/v1/accounts?*", async (route) => {
        const reply = await route.fetch();
        await route.fulfill({ response: reply, json: { ...(await reply.json()), partial: ["gust-2"] } });
      });
      await page.goto("/accounts");
      await page.getByText("gust-2 did not answer.").waitFor();
    });
    await step("a filter without a match offers to clear it", async () => {
      await page.goto("/accounts?q=nobody");
      await page.getByText("No account matches “nobody”").waitFor();
      await page.getByRole("button", { name: "Clear filter" }).click();
      await page.getByRole("link", { name: "$G" }).waitFor();
    });
    await step("an address that leads nowhere says so", async () => {
      await page.goto("/streams/$G/GONE");
      await page.getByText("The stream GONE is not here").waitFor();
      await page.goto("/nothing/at/all");
      await page.getByText("There is no such page").waitFor();
    }, /404/);
    await step("the keyboard reaches everything", async () => {
      await page.goto("/");
      await page.getByRole("heading", { level: 1 }).waitFor();
      await page.getByText("Live", { exact: true }).waitFor();
      // The second key counts only soon after the first.
      await until("g s leads to the streams", async () => {
        await page.keyboard.type("gs");
        return page.evaluate(() => location.pathname === "/streams");
      });
      await page.getByRole("heading", { level: 1, name: "Streams" }).waitFor();
      await until("the title has the focus", () => page.evaluate(() => document.activeElement.textContent === "Streams"));
      await page.keyboard.press("Control+k");
      await page.getByRole("dialog").getByRole("combobox").fill("sett");
      await shoot(page, "palette");
      await accessible(page);
      await page.keyboard.press("Enter");
      await page.getByRole("heading", { level: 1, name: "Settings" }).waitFor();
      await page.keyboard.press("?");
      await page.getByRole("dialog").getByText("Reading wind barbs").waitFor();
      await shoot(page, "keys");
      await page.keyboard.press("Escape");
      await page.getByRole("dialog").waitFor({ state: "hidden" });
    });
    await step("the theme is switched and kept", async () => {
      const dark = () => page.evaluate(() => getComputedStyle(document.documentElement).colorScheme);
      await page.goto("/");
      await page.getByRole("button", { name: "Switch theme" }).click();
      await until("the theme is dark", async () => (await dark()) === "dark");
      await page.reload();
      await page.getByRole("button", { name: "Switch theme" }).waitFor();
      equal(await dark(), "dark", "the theme after loading again");
    });
    await step("the frame comes in few and small requests", async () => {
      const newcomer = await Visitor.arrive(server);
      await newcomer.logIn("oncall", "for the checks only");
      const first = await newcomer.page(null);
      const answers = [];
      first.on("response", (answer) => answers.push(answer));
      await first.goto("/audit");
      await first.getByText("Nothing was changed yet").waitFor();
      // What belongs to this page only is not the frame.
      const frame = answers.filter((one) => !/\/api\/|\/pages\/|lib\/(table|review|download|palette)/.test(one.url()));
      if (frame.length > 10) throw new Error(`${frame.length} requests: ${frame.map((one) => new URL(one.url()).pathname).join(" ")}`);
      const sizes = await Promise.all(frame.map(async (one) => (await one.request().sizes()).responseBodySize));
      const total = sizes.reduce((sum, size) => sum + size, 0);
      if (total > 150 * 1024) throw new Error(`${total} bytes`);
      newcomer.calm();
      await newcomer.leave();
    });
    await step("a session that ended leads back to the same page", async () => {
      await page.goto("/accounts/$G");
      await page.getByRole("heading", { level: 1, name: "$G" }).waitFor();
      await visitor.context.clearCookies();
      await page.getByText("Your session is over.").waitFor();
      await shoot(page, "session-over");
      await page.getByLabel("Username").fill("oncall");
      await page.getByLabel("Password").fill("for the checks only");
      await page.getByRole("button", { name: "Log in" }).click();
      await page.getByRole("heading", { level: 1, name: "$G" }).waitFor();
    }, /401/);
    await step("a server that goes away is noticed, and its return too", async () => {
      await page.goto("/accounts");
      await page.getByText("Live", { exact: true }).waitFor();
      // Only what was there can be old; the skeleton has cells too.
      await page.getByRole("link", { name: "$G" }).waitFor();
      await visitor.context.setOffline(true);
      await page.getByText("This is not current.").waitFor();
      await shoot(page, "offline");
      await visitor.context.setOffline(false);
      await page.getByText("This is not current.").waitFor({ state: "detached" });
      await page.getByText("Live", { exact: true }).waitFor();
    }, /ERR_INTERNET_DISCONNECTED|Failed to load|net::/);
  } finally {
    await visitor.leave();
    await server.stop();
  }
  await check("a leaf shows its hub, and why it has lost it", leafnodes);
}

async function leafnodes() {
  const hub = await Server.start("", 'leafnodes { listen: "127.0.0.1:-1" }');
  const address = hub.log().match(/leafnode connections on (\S+)/)[1];
  const leaf = await Server.start('{ user: oncall, password: "for the checks only", role: viewer }',
    `leafnodes { remotes: [{ url: "nats://${address}" }] }`);
  const visitor = await Visitor.arrive(leaf);
  try {
    await visitor.logIn("oncall", "for the checks only");
    const page = await visitor.page(null);
    await page.goto("/cluster");
    await page.getByText("Connected", { exact: true }).waitFor();
    await hub.stop();
    await page.getByText(`gust-0 to ${address}: `).waitFor();
    await shoot(page, "cluster-cut-off");
    await accessible(page);
    visitor.calm();
  } finally {
    await visitor.leave();
    await Promise.all([leaf.stop(), hub.stop()]);
  }
}
