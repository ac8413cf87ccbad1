// What the server runs with, where each setting comes from, and who may use this console.

import { html } from "../vendor/preact.js";
import { call, isAdmin, mayChange, pulse, runtime, session, system, useData } from "../lib/api.js";
import { bytes, span, since } from "../lib/format.js";
import { JoinLine, Lifecycle, Phase } from "../lib/lifecycle.js";
import { Icon } from "../lib/marks.js";
import { Clock, Head, Loaded, Note, Pairs, ask, toast, useTitle, zone } from "../lib/parts.js";
import { People } from "../lib/people.js";
import { Changes } from "../lib/review.js";
import { Endings, RuntimeForm } from "../lib/runtime-form.js";
import { Scroll, Table } from "../lib/table.js";

const SOURCES = { file: "file", flag: "command line", default: "default" };
const text = (value) =>
  (value === null || value === undefined ? "" : typeof value === "object" ? JSON.stringify(value) : String(value));

const COLUMNS = [
  { title: "Setting", cls: "name w250", cell: (one) => html`<span class="mono">${one.key}</span>` },
  { title: "Value", cls: "wide w350",
    cell: (one) => html`<span class="cut mono" title=${text(one.value)}>${text(one.value)}</span>` },
  { title: "Without it", cls: "p2 off mid w230",
    cell: (one) => html`<span class="cut mono">${text(one.default) || "–"}</span>` },
  { title: "From", cls: "mid", cell: (one) => SOURCES[one.source] ?? one.source },
  { title: "A change", cls: "p1 mid", cell: (one) => (one.apply === "live" ? "at once" : "after a restart") },
];

async function reload(again) {
  const { changes } = await call("POST", "config/actions/reload", { query: { dry_run: true }, body: {} });
  if (!changes.length) {
    toast("Nothing changed in the file");
    return;
  }
  ask({
    title: "Apply the changed file?", wide: true, keep: "Not now", yes: "Apply",
    body: html`<${Changes} changes=${changes} />`,
    onYes: async () => {
      await call("POST", "config/actions/reload", { body: {} });
      again();
      toast("The file is applied");
    },
  });
}

export default function Settings() {
  useTitle("Settings");
  const config = useData("config", {}, 30000);
  const facts = system.value;
  const file = config.data?.file;
  const tryReload = () =>
    reload(config.reload).catch((problem) => toast("The file was not read", problem.message, "bad"));
  // Drawn before the note at the top is known, the page would jump.
  const known = config.data || config.error;
  const managed = runtime.value?.mode === "managed";
  const [last, beat] = [runtime.value?.operation, pulse.value];
  return html`<${Head} title="Settings" /><${Lifecycle} />
    ${config.data && (file || !managed) && html`<div class="above">
      <${Note} kind="lock" tone=""
        title=${managed ? "Further settings of this node come from a file."
          : file ? "These settings come from the configuration file."
          : "This server runs without a configuration file."}
        acts=${file && config.data.reload.possible && mayChange.value
          && html`<button class="btn s" onClick=${tryReload}><${Icon} name="retry" />Reload</button>`}>
      ${file ? html`Edit <code>${file}</code> and reload it. Streams, consumers and console accounts can be changed here.`
        : "Its settings come from the command line. Streams, consumers and console accounts can be changed here."}<//></div>`}
    ${!known && html`<${Loaded} load=${{}} />`}
    <div class="sheet cols open" hidden=${!known}>
      <div class="stack">
        ${managed && html`<${RuntimeForm} />`}
        ${(file || !managed) && html`<section class="cell flush">
          <div class="cell-h"><h2>Configuration</h2>
            <span class="small dim">what differs from the defaults</span></div>
          <${Scroll} label="Configuration">
            <${Loaded} load=${config} what="The configuration">${({ items }) => (items.length
            ? html`<${Table} columns=${COLUMNS} rows=${items} rowKey=${(one) => one.key} label="Configuration" />`
            : html`<p class="pad mid">Nothing: everything is as it comes.</p>`)}<//><//></section>`}
        ${isAdmin.value && html`<${People} />`}
      </div>
      <div class="stack">
        ${facts && html`<section class="cell"><div class="cell-h"><h2>Runtime now</h2></div>
          ${runtime.value && html`<${Phase} of=${runtime.value.phase} />`}<${Pairs} of=${[
          ["Nodes", beat ? `${beat.nodes_up} of ${beat.nodes}` : "–"],
          ["Storage", runtime.value?.serving && (beat?.max_storage ? `${bytes(beat.storage)} of ${bytes(beat.max_storage)}` : "–")],
          ["Last change", last?.ended_at && html`<${Clock} at=${last.ended_at} as="date" />, <${Clock} at=${last.ended_at}
            as="minute" />, took ${span(since(last.started_at, Date.parse(last.ended_at)))}`],
          ["Running for", span(since(facts.started_at))],
          ["Server", html`<span class="mono">${facts.server_name}</span>`], ["Version", `Gust ${facts.version}`],
          ["JetStream", facts.jetstream.enabled ? html`<code>${facts.jetstream.store_dir}</code>`
            : `off${facts.jetstream.why_off ? `: ${facts.jetstream.why_off}` : ""}`],
          ["File read", file && config.data?.loaded_at
            && html`<${Clock} at=${config.data.loaded_at} as="date" />, <${Clock}
              at=${config.data.loaded_at} /> ${zone()}`],
        ]} /></section>`}
        ${managed && html`<section class="cell"><div class="cell-h"><h2>Add a node</h2></div>
          <p class="mid">Run this on another machine. It gets settings, accounts and users from here.</p>
          <div class="act"><${JoinLine} /></div></section>`}
        <${Me} /><${Endings} />
      </div></div>`;
}

function Me() {
  const { user, expires_at: end } = session.value;
  const change = () => {
    const typed = { current: "", password: "" };
    ask({
      title: "Change your password", keep: "Cancel", yes: "Change password",
      body: [["current", "Now", "current-password"],
        ["password", "New, 10 characters or more", "new-password"]].map(([name, label, fill]) => html`
        <div class="f"><label for=${`me-${name}`}>${label}</label>
          <input id=${`me-${name}`} type="password" autocomplete=${fill} required
            minlength=${name === "password" ? 10 : 1}
          onInput=${(event) => { typed[name] = event.target.value; }} /></div>`),
      onYes: async () => {
        await call("PUT", "me/password", { body: typed });
        toast("Your password is changed");
      },
    });
  };
  return html`<section class="cell">
    <div class="cell-h"><h2>You</h2>
      ${user.source === "console" && html`<button class="btn s" onClick=${change}>Change password</button>`}</div>
    <${Pairs} of=${[["Name", html`<span class="mono">${user.name}</span>`], ["Role", user.role],
      ["Contents of messages", user.may_read_payload ? "shown" : "hidden"],
      ["Logged in until", end
        && html`<${Clock} at=${end} as="date" />, <${Clock} at=${end} as="minute" /> ${zone()}`]]} /></section>`;
}
