// The suites in order; each has a server of its own.

import { closeBrowser, failed, openBrowser } from "./harness.mjs";

const SUITES = ["rules", "journey", "operate", "states", "pages", "managed", "api"];
// Only when it is asked for: it measures, and wants a release build and a quiet machine.
const EXTRA = ["scale"];
const wanted = process.argv.slice(2);
const unknown = wanted.filter((name) => ![...SUITES, ...EXTRA].includes(name));
if (unknown.length) {
  console.error(`no such suite: ${unknown.join(", ")}; there are ${SUITES.join(", ")}`);
  process.exit(2);
}
await openBrowser();
try {
  for (const name of wanted.length ? wanted : SUITES) {
    console.log(`\n-- ${name}`);
    await (await import(`./${name}.mjs`)).default();
  }
} finally {
  await closeBrowser();
}
console.log(`\n${failed() || "none"} failed`);
process.exit(failed() ? 1 : 0);
