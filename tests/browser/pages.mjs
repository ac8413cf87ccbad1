// Every page in both themes, wide and on a phone: it fits, it is accessible, nothing complains.

import { Client, Server, Visitor, check, inAllLooks, until } from "./harness.mjs";

const PASSWORD = "for the checks only";

const PAGES = {
  overview: "", accounts: "accounts", account: "accounts/$G", streams: "streams", "stream-new": "streams/new", stream: "streams/$G/ORDERS",
  "stream-edit": "streams/$G/ORDERS/edit", consumers: "consumers", consumer: "consumers/$G/ORDERS/packer", "consumer-stuck": "consumers/$G/ORDERS/stuck",
  "consumer-new": "consumers/new", messages: "messages?account=$G&stream=ORDERS", live: "messages?tab=live", publish: "messages?tab=publish", request: "messages?tab=request",
  insights: "insights?range=5m", logs: "logs", connections: "connections", closed: "connections?state=closed", cluster: "cluster", alerts: "alerts", audit: "audit", settings: "settings",
};

/** Streams, consumers and traffic as an ordinary server has them. */
async function fill(server) {
  const client = await Client.connect(server.port, { name: "shop-backend" });
  const ask = async (subject, body) => {
    const answer = JSON.parse((await client.request(`$JS.API.${subject}`, JSON.stringify(body))).text);
    if (answer.error) throw new Error(`${subject}: ${answer.error.description}`);
  };
  const stream = { retention: "limits", storage: "file", num_replicas: 1, discard: "old" };
  await ask("STREAM.CREATE.ORDERS", { ...stream, name: "ORDERS", subjects: ["orders.>"], max_age: 43200e9, max_bytes: 1e9, description: "Order life cycle, from basket to doorstep", metadata: { "io.app.linked-app": "shop-backend" } });
  await ask("STREAM.CREATE.MAIL_OUT", { ...stream, name: "MAIL_OUT", subjects: ["mail.send.*"] });
  await ask("STREAM.CREATE.KV_sessions", { ...stream, name: "KV_sessions", subjects: ["$KV.sessions.>"], max_msgs_per_subject: 1, allow_rollup_hdrs: true });
  const consumer = (name, more) => ask(`CONSUMER.CREATE.ORDERS.${name}`, { stream_name: "ORDERS", config: { name, durable_name: name, ack_policy: "explicit", deliver_policy: "all", ...more } });
  await consumer("packer", { filter_subject: "orders.*.paid" });
  await consumer("stuck", { max_ack_pending: 5, ack_wait: 1e9 });
  for (let i = 0; i < 400; i += 1) {
    const [where, what] = [["eu", "uk", "us"][i % 3], ["created", "paid", "packed", "delivered"][i % 4]];
    client.publish(`orders.${where}.${what}`, JSON.stringify({ order: `${where.toUpperCase()}-${9910000 + i}`, total: 20 + i * 1.5, currency: "EUR", items: 1 + (i % 6) }));
    if (i % 5 === 0) client.publish("mail.send.welcome", "Hello");
  }
  // Five messages are taken and never acknowledged: that is the limit of this consumer.
  client.publish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.stuck", JSON.stringify({ batch: 5 }), `${client.inbox}.taken`);
  await until("the messages are taken", () => client.messages.filter((one) => one.subject.startsWith("orders.")).length >= 5);
  const beat = setInterval(() => client.publish("orders.eu.created", "{}"), 250);
  return () => {
    clearInterval(beat);
    client.close();
  };
}

const AT_ONCE = 2;

export async function prepare() {
  const server = await Server.start(`{ user: oncall, password: "${PASSWORD}", role: admin }`);
  return { server, leave: await fill(server) };
}

export default async function pages({ server, leave }) {
  const open = Object.entries(PAGES);
  const work = async () => {
    const visitor = await Visitor.arrive(server);
    await visitor.logIn("oncall", PASSWORD);
    const page = await visitor.page(null);
    // From then on pages show the same in every run, and have history to draw.
    await until("a consumer is stuck", async () =>
      (await (await page.request.get("/api/v1/consumers")).json()).counts.stuck, 180000);
    while (open.length) {
      const [name, address] = open.shift();
      await check(name, async () => {
        await page.goto(`/${address}`);
        await inAllLooks(page, name);
        visitor.calm();
      });
    }
    await visitor.leave();
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  leave();
  await server.stop();
}
