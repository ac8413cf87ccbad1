// A managed node before messaging is ready: the three steps, and how far the first has come.

import { html } from "../vendor/preact.js";
import { runtime, useData } from "../lib/api.js";
import { FirstSteps } from "../lib/first-steps.js";
import { Lifecycle } from "../lib/lifecycle.js";
import { Calm } from "../lib/marks.js";
import { Head, Loaded, Void, useTitle } from "../lib/parts.js";

export default function Start() {
  useTitle("First steps");
  const steps = useData("onboarding");
  const off = runtime.value.phase === "disabled";
  return html`<${Head} title=${off ? "Messaging is not enabled yet" : "Messaging is not ready yet"}
      say="Three steps lead to the first message." />
    <${Lifecycle} />
    <${Loaded} load=${steps} what="The first steps">${(rail) => html`<${FirstSteps} steps=${rail.steps} />`}<//>
    <div class="sheet gapped"><${Void} above=${html`<${Calm} />`} title="No wind yet">
      Accounts, streams, traffic and the connection details appear here once clients can connect.<//></div>`;
}
