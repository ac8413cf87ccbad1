// The credentials of an account: making, rotating and revoking them.

import { html, useState } from "../vendor/preact.js";
import { at, call, useList } from "./api.js";
import { ago, since, span } from "./format.js";
import { Add, Field, OwnPassword } from "./form.js";
import { Pill, Subject } from "./marks.js";
import { Loaded, More, ask, toast } from "./parts.js";
import { Secret } from "./secret.js";
import { Scroll, Table } from "./table.js";

const KINDS = { client: "Everything in this account", producer: "Send to some subjects", consumer: "Read one consumer",
  "stream-admin": "Manage streams and consumers", monitor: "Watch only" };
const OVERLAPS = [[86400, "24 hours"], [3600, "1 hour"], [604800, "7 days"], [0, "At once, closes its connections"]];

const pathOf = (c) => at`accounts/${c.account}/credentials/${c.username}`;

const Name = ({ value, onPick, ...field }) => html`<${Field} ...${field}>${(is) => html`
  <input type="text" class="mono" required autocomplete="off" spellcheck=${false} defaultValue=${value} ...${is}
    onInput=${(event) => onPick(event.target.value.trim())} />`}<//>`;

/** Edits `body.template`. */
function Template({ body }) {
  const [template, setTemplate] = useState(body.template);
  const set = (next) => setTemplate((body.template = next));
  return html`<${Field} label="May">${(is) => html`
      <select ...${is} value=${template.kind} onChange=${(event) => set({ kind: event.target.value })}>
        ${Object.entries(KINDS).map(([kind, words]) => html`<option value=${kind}>${words}</option>`)}</select>`}<//>
    ${template.kind === "producer" && html`<${Name} label="Subjects" hint="With commas between them: orders.*, mail.>"
      value=${template.subjects?.join(", ")}
      onPick=${(text) => set({ ...template, subjects: text.split(/[,\s]+/).filter(Boolean) })} />`}
    ${template.kind === "consumer" && html`<div class="two">
      <${Name} label="Stream" value=${template.stream} onPick=${(stream) => set({ ...template, stream })} />
      <${Name} label="Consumer" value=${template.consumer} onPick=${(consumer) => set({ ...template, consumer })} />
    </div>`}`;
}

/** A node that was not reached still takes the passwords it knew. */
const warnOfAbsent = (answer) => answer?.partial.length > 0 && toast(`Not in force on ${answer.partial.join(", ")} yet`,
  "Until that node is in touch again it goes by the passwords it knew.", "bad");

/** Tells of a credential that was made or changed, with its password if the server generated one. */
export function announce({ username, password, revealable, partial }) {
  warnOfAbsent({ partial });
  if (!password) {
    toast(`${username} is ready`);
    return;
  }
  // The dialog that asked closes after this.
  setTimeout(() => ask({ title: `The password of ${username}`, keep: "Done",
    body: html`<p>${revealable ? "It works from now on. The connection card reveals it again."
      : "Copy it now: it is shown only this once."}</p><${Secret} block what="password" reveal=${() => password} />` }));
}

function edit(account, old, changed) {
  let username = old?.username;
  const body = { template: old?.template ?? { kind: "client" } };
  ask({
    title: old ? `What may ${username} do?` : "Add a credential", keep: "Cancel", yes: old ? "Save" : "Add credential",
    body: html`${!old && html`<${Name} label="Username" onPick=${(name) => { username = name; }} />`}
      <${Template} body=${body} />
      ${!old && html`<${OwnPassword} onPick=${(password) => { body.password = password; }} />`}`,
    onYes: async () => {
      announce(await call("PUT", pathOf({ account, username }), { body, match: old?.etag, fresh: !old }));
      changed();
    },
  });
}

function rotate(c, changed) {
  const body = { overlap_s: OVERLAPS[0][0] };
  ask({
    title: `Rotate the password of ${c.username}?`, keep: "Cancel", yes: "Rotate",
    body: html`${c.state === "revoked" ? html`<p>With a new password it can log in again.</p>` : html`
      <p>A new password works at once. The old one keeps working for the overlap, so nothing disconnects while you roll
        it out.</p>
      <${Field} label="Old password ends after">${(is) => html`
        <select ...${is} onChange=${(event) => { body.overlap_s = Number(event.target.value); }}>
          ${OVERLAPS.map(([seconds, words]) => html`<option value=${seconds}>${words}</option>`)}</select>`}<//>`}
      <${OwnPassword} onPick=${(password) => { body.password = password; }} />`,
    onYes: async () => {
      announce(await call("POST", `${pathOf(c)}/actions/rotate`, { body }));
      changed();
    },
  });
}

function endOverlap(c, changed) {
  const { last_used_at: used, last_used_by: by } = c.secrets[1];
  ask({
    title: `End the old password of ${c.username}?`, keep: "Keep it", yes: "End old password", danger: true,
    body: `Clients that logged in with it are disconnected. ${used ? `The last log-in with it: ${ago(used)}, from ${by}.`
      : "Nobody has logged in with it since the nodes started."}`,
    onYes: async () => {
      warnOfAbsent(await call("POST", `${pathOf(c)}/actions/revoke`, { body: { previous_only: true } }));
      changed();
      toast("Only the new password works now");
    },
  });
}

const end = (c, verb, changed) => ask({
  title: `${verb} ${c.username}?`, word: c.username, keep: "Keep it", yes: `${verb} credential`, danger: true,
  body: "Its passwords stop working on all nodes, and its clients are disconnected.",
  onYes: async () => {
    const request = verb === "Delete" ? ["DELETE", pathOf(c)] : ["POST", `${pathOf(c)}/actions/revoke`];
    warnOfAbsent(await call(...request, { query: { confirm: c.username } }));
    changed();
    toast(`${c.username} is ${verb.toLowerCase()}d`);
  },
});

function may({ kind, subjects, stream, consumer }) {
  if (kind === "consumer") return html`<span>Read <span class="mono">${stream} / ${consumer}</span></span>`;
  return kind === "producer"
    ? html`<span>Send to <${Subject} value=${subjects[0]} />${subjects.length > 1 && ` and ${subjects.length - 1} more`}</span>`
    : KINDS[kind];
}

const STATES = {
  active: (c) => `${span(Math.max(1, since(c.secrets[0].created_at)))} old`,
  rotating: (c) => html`<${Pill} kind="busy">
    Old one ends in ${span(Math.max(1, (Date.parse(c.secrets[1].expires_at) - Date.now()) / 1000))}<//>`,
  revoked: () => html`<${Pill} kind="off">Revoked<//>`,
  shadowed: () => html`<${Pill} kind="warn">The configuration has this name<//>`,
};

/** `onChange` is told when one was changed here. */
export function Credentials({ account, editable, onChange }) {
  const load = useList(at`accounts/${account}/credentials`, {}, 500);
  const changed = () => {
    load.reload();
    onChange();
  };
  const columns = [
    { title: "Username", cls: "name", cell: (c) => html`<span class="mono">${c.username}</span>` },
    { title: "May", cls: "wide", cell: (c) => may(c.template) },
    { title: "Password", cls: "wide", cell: (c) => STATES[c.state](c) },
    { title: "Last log-in", cls: "r", cell: (c) => {
      const last = c.secrets.map((one) => one.last_used_at).filter(Boolean).sort().at(-1);
      return last ? ago(last) : "–";
    } },
    editable && { title: html`<span class="sr">Actions</span>`, label: "", cls: "r wide", cell: (c) => html`
      <span class="row end">${c.state === "rotating"
        ? html`<button class="btn s" onClick=${() => endOverlap(c, changed)}>End overlap</button>`
        : html`<button class="btn s" onClick=${() => rotate(c, changed)}>Rotate</button>`}
      <${More} items=${[["edit", "Change what it may do", () => edit(account, c, changed)],
        ["lock", "Revoke", () => end(c, "Revoke", changed)], ["trash", "Delete", () => end(c, "Delete", changed)]]} />
      </span>` },
  ].filter(Boolean);
  return html`<section class="cell flush"><div class="cell-h"><h2>Credentials</h2>
      ${editable && html`<button class="btn s" onClick=${() => edit(account, null, changed)}><${Add}>Add<//></button>`}</div>
    <${Scroll} label="Credentials"><${Loaded} load=${load} what="The list of credentials">${({ items }) => (items.length
      ? html`<${Table} columns=${columns} rows=${items} rowKey=${(c) => c.username} label="Credentials" />`
      : html`<p class="pad mid">An application logs in with a credential. None was made here yet.</p>`)}<//><//></section>`;
}
