// A NestJS microservice and its client: a request, a stream of answers, an event.
import "reflect-metadata";
import assert from "node:assert/strict";
import { Controller, Module } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { ClientProxyFactory, EventPattern, MessagePattern, Transport } from "@nestjs/microservices";
import { firstValueFrom, range, ReplaySubject, retry, toArray } from "rxjs";

const events = new ReplaySubject();
class Shop {
  sum(prices) { return prices.reduce((a, b) => a + b); }
  count(n) { return range(1, n); }
  created(order) { events.next(order); }
}
class App {}

// What TypeScript makes of decorators.
const patterns = { sum: MessagePattern({ cmd: "sum" }), count: MessagePattern("count"), created: EventPattern("created.*") };
for (const [name, decorate] of Object.entries(patterns)) {
  decorate(Shop.prototype, name, Object.getOwnPropertyDescriptor(Shop.prototype, name));
}
Controller()(Shop);
Module({ controllers: [Shop] })(App);

const nats = { transport: Transport.NATS, options: { servers: [process.argv[2]], queue: "shop" } };
const app = await NestFactory.createMicroservice(App, { ...nats, logger: ["error"] });
await app.listen();
const client = ClientProxyFactory.create(nats);
// listen() does not wait until the server has the subscriptions.
const sum = client.send({ cmd: "sum" }, [1, 2, 3]).pipe(retry({ count: 300, delay: 100 }));
assert.equal(await firstValueFrom(sum), 6);
assert.deepEqual(await firstValueFrom(client.send("count", 3).pipe(toArray())), [1, 2, 3]);
client.emit("created.eu", { id: 7 });
assert.deepEqual(await firstValueFrom(events), { id: 7 });
await client.close();
await app.close();
