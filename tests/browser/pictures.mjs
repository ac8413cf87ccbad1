// Draws the pictures of the README: three nodes after some minutes of work, with one consumer stuck.

import fs from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import { Client, Server, Visitor, shoot, until } from "./harness.mjs";

const STREAMS = { ORDERS: ["orders", "invoices", 2], PARCEL_SCANS: ["scans", "tracking", 5], MAIL_OUT: ["mail", "sender", 1] };
const WORK = 150000;

/** Publishers and workers, until the result is called. `packer` fails on the seventh order. */
async function work(server, ask) {
  const { password: pass } = await ask("POST", "accounts/default/credentials/default-client/actions/reveal");
  const client = await Client.connect(server.port, { user: "default-client", pass, name: "shop-backend" });
  const consume = async (stream, name, more) => {
    await ask("PUT", `accounts/default/streams/${stream}/consumers/${name}`, { durable_name: name, ack_policy: "explicit", ...more });
    client.publish(`$JS.API.CONSUMER.MSG.NEXT.${stream}.${name}`, "1000000", `${client.inbox}.${name}`);
  };
  for (const [name, [subject, worker]] of Object.entries(STREAMS)) {
    await ask("PUT", `accounts/default/streams/${name}`, { subjects: [`${subject}.>`], max_age: 7 * 86400e9, max_bytes: 2 ** 24 });
    await consume(name, worker);
  }
  await consume("ORDERS", "packer", { filter_subject: "orders.*.new", max_ack_pending: 1, ack_wait: 5e9 });
  const beat = setInterval(() => {
    for (const { reply } of client.messages.splice(0)) if (!/packer\.\d+\.7\./.test(reply)) client.publish(reply);
    for (const [subject, , share] of Object.values(STREAMS)) {
      const count = share * (4 + Math.sin(Date.now() / 15000) + Math.random());
      for (let i = 0; i < count; i += 1) client.publish(`${subject}.eu.new`, JSON.stringify({ at: new Date() }).padEnd(600));
    }
  }, 500);
  return () => {
    clearInterval(beat);
    client.close();
  };
}

export default async function pictures() {
  const servers = [await Server.serve("gust-0", ["--cluster_name", "fleet-eu1"])];
  const ask = await servers[0].script("release-bot");
  const { command } = await ask("POST", "runtime/join/actions/reveal");
  for (const name of ["gust-1", "gust-2"]) servers.push(await Server.serve(name, command.split(" ").slice(4)));
  await ask("POST", "runtime/actions/enable", { settings: { replicas: 3, storage_gi: 1 } });
  await until("messaging is ready", async () => (await ask("GET", "runtime")).phase === "ready");
  const rest = await work(servers[0], ask);
  await pause(WORK);
  const visitor = await Visitor.arrive(servers[0]);
  await visitor.logIn("platform", "for the checks only");
  const page = await visitor.page("/");
  const draw = async (name, height) => {
    await page.setViewportSize({ width: 1440, height });
    await pause(8000);
    await shoot(page, name);
    fs.copyFileSync(`${process.env.BROWSER_SHOTS}/${name}.png`, `admin/pictures/${name}.png`);
  };
  await draw("overview", 1060);
  await page.goto("/consumers/default/ORDERS/packer");
  await draw("consumer", 1000);
  await page.emulateMedia({ colorScheme: "dark" });
  await page.goto("/streams/default/ORDERS/edit");
  await page.getByLabel(/^Age limit/).fill("3");
  await page.getByLabel(/^Size limit/).fill("64");
  await page.getByRole("button", { name: "Review" }).click();
  await draw("change", 600);
  rest();
  await visitor.leave();
  await Promise.all(servers.map((server) => server.stop()));
}
