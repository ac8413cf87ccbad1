// The suites in order; each has a server of its own.

import { closeBrowser, failed } from "./harness.mjs";

const SUITES = ["rules", "journey", "states", "managed", "api", "operate", "pages"];
// Only when they are asked for: two measure, on a release build and a quiet machine; one draws for the README.
const EXTRA = ["scale", "shifts", "pictures"];
const wanted = process.argv.slice(2);
const unknown = wanted.filter((name) => ![...SUITES, ...EXTRA].includes(name));
if (unknown.length) {
  console.error(`no such suite: ${unknown.join(", ")}; there are ${SUITES.join(", ")}`);
  process.exit(2);
}
try {
  const suites = [];
  for (const name of wanted.length ? wanted : SUITES) {
    // A consumer is stuck after a minute, which passes while earlier suites run.
    const { default: run, prepare } = await import(`./${name}.mjs`);
    suites.push({ name, run, prepared: await prepare?.() });
  }
  for (const { name, run, prepared } of suites) {
    console.log(`\n-- ${name}`);
    const begun = Date.now();
    await run(prepared);
    console.log(`-- ${name}: ${Math.round((Date.now() - begun) / 1000)} s`);
  }
} finally {
  await closeBrowser();
}
console.log(`\n${failed() || "none"} failed`);
process.exit(failed() ? 1 : 0);
