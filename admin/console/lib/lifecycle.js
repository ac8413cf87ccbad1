// The lifecycle card: how far enabling, a change or disabling has come. It goes when that is done.

import { html } from "../vendor/preact.js";
import { call, isAdmin, mayChange, runtime } from "./api.js";
import { since, span } from "./format.js";
import { Icon, Mark, Pill } from "./marks.js";
import { Code, attempt } from "./parts.js";
import { to } from "./route.js";
import { Secret } from "./secret.js";

const PHASES = {
  disabled: ["off", "Not enabled"], pending: ["busy", "Pending"], waiting_for_prerequisites: ["warn", "Waiting"],
  provisioning: ["busy", "Setting up"], updating: ["busy", "Updating"], deleting: ["busy", "Removing"],
  ready: ["ok", "Ready"], failed: ["bad", "Failed"],
};
const TITLES = { enable: "Messaging is being set up", update: "The new settings are being applied",
  disable: "Messaging is being removed" };
const MARKS = { done: "done", running: "busy", waiting: "warn", failed: "bad", open: "off" };

export const Phase = ({ of }) => html`<div class="phase"><${Pill} kind=${PHASES[of][0]} box>${PHASES[of][1]}<//></div>`;

/** The command that starts another node. */
export function JoinLine() {
  const line = runtime.value.join_command;
  return isAdmin.value
    ? html`<${Secret} block what="join command" write=${(token) => line.replace(/TOKEN$/, token)}
      reveal=${async () => (await call("POST", "runtime/join/actions/reveal")).token} />`
    : html`<${Code} text=${line} what="join command" /><p class="small mid">An admin can reveal the token.</p>`;
}

const retry = () => attempt("Not retried", async () => { runtime.value = await call("POST", "runtime/actions/retry"); });

const cancel = (id) => attempt("Not cancelled", async () => {
  runtime.value = await call("POST", `operations/${id}/actions/cancel`);
});

export function Lifecycle() {
  const it = runtime.value?.operation;
  if (!it || it.ended_at) return null;
  const step = it.steps.find((one) => one.state !== "done");
  const [title, text] = it.error
    ? [`A step failed: ${step.title}`, "Mend what the line below names, then retry. Steps that are done stay done."]
    : it.waiting_for
      ? [{ nodes: "Waiting for nodes", replicas: "Streams are being copied" }[step.id] ?? "Something is in the way",
        `${it.waiting_for}. It goes on by itself.`]
      : [TITLES[it.kind], "You can leave this page. It goes on, also if a node restarts."];
  return html`<section class="sheet life" aria-label="Progress">
    <div class="cell"><${Phase} of=${it.phase} /><h2 aria-live="polite">${title}</h2><p>${text}</p>
      ${it.error && html`<${Code} text=${it.error} what="error" />`}
      ${it.waiting_for && step.id === "nodes" && html`<${JoinLine} />`}
      <div class="bar-row"><div class=${`prog ${PHASES[it.phase][0]}`} role="progressbar" aria-label=${title}
        aria-valuenow=${it.percent} aria-valuemin="0" aria-valuemax="100"><i style=${{ width: `${it.percent}%` }}></i></div>
        <b>${it.percent} %</b><span class="dim small">${span(Math.max(1, since(it.started_at)))}</span></div>
      ${it.kind === "update" && it.waiting_for && mayChange.value
        && html`<div><button class="btn s" onClick=${() => cancel(it.id)}>Cancel the change</button></div>`}
      ${it.error && html`<div class="row">
        ${mayChange.value && html`<button class="btn pri" onClick=${retry}><${Icon} name="retry" />Retry</button>`}
        <a class="btn" href=${to`logs?level=WRN`}>Logs</a></div>`}</div>
    <div class="cell"><ol class="steps">${it.steps.map((one) => html`<li key=${one.id} data-state=${one.state}>
      <${Mark} kind=${MARKS[one.state]} /><span>${one.title}</span>
      <span>${one.state === "done" ? `${(one.took_ms / 1000).toFixed(1)} s` : one.state !== "open" && one.state}</span>
    </li>`)}</ol></div></section>`;
}
