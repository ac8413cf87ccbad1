// Measures how pages jump while they load.

import { setTimeout as pause } from "node:timers/promises";
import { Server, Visitor } from "./harness.mjs";

export default async function shifts() {
  const server = await Server.start();
  try {
    await server.script();
    const visitor = await Visitor.arrive(server);
    await visitor.logIn("platform", "for the checks only");
    for (const address of ["/", "/streams", "/settings"]) {
      const page = await visitor.page(address);
      await pause(3000);
      console.log(`layout shift of ${address}:`, await page.evaluate(() => {
        const watch = new PerformanceObserver(() => {});
        watch.observe({ type: "layout-shift", buffered: true });
        return watch.takeRecords().reduce((sum, shift) => sum + shift.value, 0).toFixed(3);
      }));
    }
    await visitor.leave();
  } finally {
    await server.stop();
  }
}
