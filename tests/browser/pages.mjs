// Every page in both themes, wide and on a phone: it fits, it is accessible, nothing complains.

import { Client, Server, Visitor, accessible, check, fits, shoot, until } from "./harness.mjs";

const PASSWORD = "for the checks only";

const PAGES = {
  overview: "", accounts: "accounts", account: "accounts/$G", streams: "streams", "stream-new": "streams/new", stream: "streams/$G/ORDERS",
  "stream-edit": "streams/$G/ORDERS/edit", consumers: "consumers", consumer: "consumers/$G/ORDERS/packer", "consumer-stuck": "consumers/$G/ORDERS/stuck",
  "consumer-new": "consumers/new", messages: "messages?account=$G&stream=ORDERS", live: "messages?tab=live", publish: "messages?tab=publish", request: "messages?tab=request",
  insights: "insights?range=5m", logs: "logs", connections: "connections", closed: "connections?state=closed", cluster: "cluster", alerts: "alerts", audit: "audit", settings: "settings",
};

const LOOKS = [
  { name: "light", width: 1440, height: 900 },
  { name: "dark", width: 1440, height: 900, dark: true },
  { name: "phone", width: 360, height: 780 },
];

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
  client.publish("$JS.API.CONSUMER.MSG.NEXT.ORDERS.stuck", JSON.stringify({ batch: 5, expires: 5e9 }), `${client.inbox}.taken`);
  await until("the messages are taken", () => client.messages.filter((one) => one.subject.startsWith("orders.")).length >= 5);
  const beat = setInterval(() => client.publish("orders.eu.created", "{}"), 100);
  return () => {
    clearInterval(beat);
    client.close();
  };
}

const AT_ONCE = 3;

export default async function pages() {
  const server = await Server.start(`{ user: oncall, password: "${PASSWORD}", role: admin }`);
  const leave = await fill(server);
  const first = await Visitor.arrive(server);
  await first.logIn("oncall", PASSWORD);
  const state = await first.context.storageState();
  await first.leave();
  // The history has a few rows to draw.
  await until("two rows of history", async () => {
    const answer = await fetch(`${server.site}/api/v1/metrics/query?range=5m&ids=memory`, { headers: { cookie: `${state.cookies[0].name}=${state.cookies[0].value}` } });
    return (await answer.json()).t.length > 1;
  }, 60000);
  const only = process.env.BROWSER_LOOK;
  const open = LOOKS.filter((look) => !only || look.name === only)
    .flatMap((look) => Object.entries(PAGES).map(([name, address]) => ({ look, name, address })));
  const work = async () => {
    for (let next; (next = open.shift()); ) await check(`${next.name}, ${next.look.name}`, () => visit(server, state, next));
  };
  await Promise.all(Array.from({ length: AT_ONCE }, work));
  leave();
  await server.stop();
}

async function visit(server, state, { look, name, address }) {
  const visitor = await Visitor.arrive(server, { ...look, state });
  try {
    const page = await visitor.page(`/${address}`);
    await page.getByRole("heading", { level: 1 }).waitFor();
    await until("everything has loaded", async () => !(await page.locator("[aria-busy=true]").count()));
    await page.waitForTimeout(300);
    await shoot(page, `${look.name}-${name}`);
    await fits(page);
    await accessible(page);
    visitor.calm();
  } finally {
    await visitor.leave();
  }
}
