// Measures lists and /metrics over 1,000 streams with 10,000 consumers.

import { setTimeout as pause } from "node:timers/promises";
import { Client, Server, until } from "./harness.mjs";

async function time(what, act) {
  const took = [];
  for (let i = 0; i < 5; i += 1) {
    // Longer than the server keeps a look at the streams.
    await pause(2200);
    const begun = performance.now();
    await act();
    took.push(Math.round(performance.now() - begun));
  }
  console.log(`${what}: ${took.sort((a, b) => a - b).join(", ")} ms`);
}

export default async function scale() {
  const server = await Server.start();
  const [ask, client] = [await server.script(), await Client.connect(server.port)];
  try {
    for (let round = -1; round < 10; round += 1) {
      for (let i = 0; i < 1000; i += 1) {
        const [name, consumer] = [`ORDERS_${i}`, `worker-${round}`];
        const [what, body] = round < 0 ? [`STREAM.CREATE.${name}`, { name }]
          : [`CONSUMER.CREATE.${name}.${consumer}`, { stream_name: name, config: { durable_name: consumer } }];
        client.publish(`$JS.API.${what}`, JSON.stringify(body), `${client.inbox}.made`);
      }
      await until("they are made", () => client.messages.length === (round + 2) * 1000, 300000);
    }
    await until("all are listed", async () => (await ask("GET", "consumers")).total === 10000);
    for (const list of ["streams?sort=-in_msgs_per_s", "consumers", "consumers?q=worker-7&sort=name", "nodes"]) {
      await time(list, () => ask("GET", list));
    }
    const metrics = async () => (await fetch(`http://127.0.0.1:${server.monitor}/metrics`)).arrayBuffer();
    await time(`/metrics, ${((await metrics()).byteLength / 1e6).toFixed(1)} MB`, metrics);
  } finally {
    client.close();
    await server.stop();
  }
}
