// The settings of a managed cluster: enabling it, changing it, and its end.

import { html, useState } from "../vendor/preact.js";
import { call, get, mayChange, runtime, useData } from "./api.js";
import { bytes, plural, whole } from "./format.js";
import { Check, Field, Group, OwnPassword, Pick, TextSetting, useEdits } from "./form.js";
import { ask, attempt } from "./parts.js";
import { review } from "./review.js";
import { go, to } from "./route.js";

const NEW = { replicas: 1, storage_gi: 10, storage_class: "standard", websocket: false, websocket_port: 8080 };

export function RuntimeForm() {
  const { settings, etag, phase } = runtime.value;
  const form = useEdits(settings ?? NEW, !settings);
  const { draft, set, changed } = form;
  const [first, setFirst] = useState({ username: "default-client" });
  const nodes = useData("nodes", {}, 15000).data?.items.filter((node) => node.state === "ok") ?? [];
  const locked = !mayChange.value || (!settings && phase !== "disabled");
  const room = !nodes.length ? "" : settings
    ? `${bytes(Math.max(...nodes.map((node) => node.storage)))} in use on the fullest node. `
    : `${bytes(Math.min(...nodes.map((node) => node.disk_free)))} is free. `;
  const then = (answer) => {
    runtime.value = answer;
    form.reset();
    if (settings) scrollTo(0, 0);
    else go(to``);
  };
  const title = `Review ${changed.length ? plural(changed.length, "change") : "changes"}`;
  const submit = (event) => {
    event.preventDefault();
    review(settings
      ? { title, yes: "Apply", method: "PUT", path: "runtime", body: draft, match: etag, then }
      : { title: "Enable messaging?", yes: "Enable", method: "POST", path: "runtime/actions/enable",
        body: { settings: draft, ...first }, then });
  };
  const number = (field, is, max) => html`<input type="number" required min="1" max=${max} value=${draft[field] || ""}
    ...${is} onInput=${(event) => set({ [field]: Number(event.target.value) })} />`;
  return html`<form class="stack" onSubmit=${submit}>
    <${Group} title="Runtime" say="The same for the whole cluster." disabled=${locked}>
      <div class="two">
        <${Pick} label="Replicas" value=${draft.replicas} options=${[1, 3, 5].map((n) => [n, String(n)])}
          onPick=${(replicas) => set({ replicas })} hint="Three nodes survive the loss of one, five that of two." />
        <${Field} label="JetStream storage" was=${form.was("storage_gi")} hint=${`${room}Can grow at any time.`}>
          ${(is) => html`<div class="unit">${number("storage_gi", is)}<span>Gi per node</span></div>`}<//></div>
      <div class="two"><${TextSetting} form=${form} field="storage_class" label="Storage class" mono nothing=""
        hint="A label for the kind of volume. Cannot be changed afterwards."
        locked=${settings && "Fixed when messaging was enabled. To change it, back up, disable and enable again."} />
      </div><//>
    ${!settings && html`<${Group} title="First credential" disabled=${locked}
      say=${html`Opens the account <span class="mono">default</span>, which is made for you.`}><div class="two">
      <${Field} label="Username">${(is) => html`<input type="text" class="mono" required value=${first.username}
        autocomplete="off" ...${is} onInput=${(event) => setFirst({ ...first, username: event.target.value })} />`}<//>
      <${OwnPassword} onPick=${(password) => setFirst({ ...first, password })} /></div><//>`}
    <${Group} title="Browser connectivity" say="Needed only for clients in browsers and at the edge." disabled=${locked}>
      <div class="f"><${Check} on=${draft.websocket} onPick=${(websocket) => set({ websocket })}
        hint="Starts and stops without a restart.">WebSocket listener<//></div>
      ${draft.websocket && html`<div class="two"><${Field} label="Port" was=${form.was("websocket_port")}>
        ${(is) => number("websocket_port", is, 65535)}<//></div>`}<//>
    ${!locked && html`<div class="savebar">
      <button class="btn pri" disabled=${settings && !changed.length}>${settings ? title : "Enable messaging"}</button>
      ${settings && changed.length > 0
        ? html`<button type="button" class="btn quiet" onClick=${form.reset}>Discard</button>`
        : html`<span class="small mid">${settings ? "No changes yet." : "Takes a few seconds."}</span>`}</div>`}
  </form>`;
}

const archive = () => attempt("Not archived", async () => {
  runtime.value = await call("POST", "runtime/actions/archive");
  scrollTo(0, 0);
});

const disable = () => attempt("Not possible", async () => {
  const { cluster } = await get("system");
  const { impact, changes } = await call("POST", "runtime/actions/disable", { query: { dry_run: true } });
  const count = (path) => whole(changes.find((one) => one.path === path).from);
  ask({
    title: `Disable messaging on ${cluster}?`, word: cluster, yes: "Disable messaging", keep: "Keep messaging",
    danger: true,
    body: "Everything below is removed on all nodes. Console users and the audit list stay. To keep a stream, back it "
      + "up on its page first.",
    impact: [["Accounts", count("accounts")], ["Streams", count("streams")],
      ["Messages", whole(impact.messages)], ["Size", bytes(impact.bytes)], ["Consumers", whole(impact.consumers)],
      ["Connected clients, cut off", whole(impact.connections)]],
    onYes: async () => {
      runtime.value = await call("POST", "runtime/actions/disable", { query: { confirm: cluster } });
      scrollTo(0, 0);
    },
  });
});

/** Archive and disable. */
export const Endings = () => mayChange.value && html`
  <section class="cell"><div class="cell-h"><h2>Archive</h2></div>
    <p class="mid">Refuses every change made here or through the API. Clients carry on as before. You can undo it.</p>
    <div class="act"><button class="btn s" onClick=${archive}>Archive</button></div></section>
  ${runtime.value?.settings && html`<section class="cell"><div class="cell-h"><h2>Disable messaging</h2></div>
    <p class="mid">Removes every account, stream, consumer and credential. Cannot be undone.</p>
    <div class="act"><button class="btn danger s" onClick=${disable}>Disable</button></div></section>`}`;
