// One account: how to connect to it, what it uses and may use.

import { html, useState } from "../vendor/preact.js";
import { AccountForm } from "../lib/account-form.js";
import { at, call, isAdmin, mayChange, mayStore, runtime, system, useData, useList } from "../lib/api.js";
import { Connect } from "../lib/connect.js";
import { Credentials } from "../lib/credentials.js";
import { bytes, plural, rate, whole } from "../lib/format.js";
import { Icon, Meter } from "../lib/marks.js";
import { Fact, Facts, Head, Loaded, Note, ask, toast, useTitle } from "../lib/parts.js";
import { go, to } from "../lib/route.js";

const KINDS = { user: "password or token", nkey: "nkey", jwt: "JWT" };

const path = html`<a href=${to`accounts`}>Accounts</a>`;
const SAY = { "built-in": "Made by the server itself.", managed: "Made in this console.",
  config: "Set in the server’s configuration, and changed there.", jwt: "Issued by the operator, and changed there." };

export default function Page({ account }) {
  useTitle(account ?? "Create account");
  return account ? html`<${Account} name=${account} />` : html`<${Head} path=${path} title="Create account" />
    <div class="sheet cols open"><${AccountForm} /><div class="stack"><section class="cell">
      <div class="cell-h"><h2>What it gets</h2></div><p class="mid">Subjects and streams that no other account sees, and a
        first credential that may do everything in it. Both work at once, on all nodes.</p></section></div></div>`;
}

const remove = (a) => ask({
  title: `Delete the account ${a.name}?`, body: "Its credentials go with it.", word: a.name, danger: true,
  impact: [["Credentials", whole(a.credentials)], ["Open connections, closed", whole(a.connections)]],
  keep: "Keep it", yes: "Delete account",
  onYes: async () => {
    await call("DELETE", at`accounts/${a.name}`, { query: { confirm: a.name } });
    go(to`accounts`);
    toast(`${a.name} is deleted`);
  },
});

const Remove = ({ of: a }) => html`<section class="cell"><div class="cell-h"><h2>Delete account</h2></div>
  <p class="mid">${a.streams ? `It has ${plural(a.streams, "stream")}. Only an account without streams can be deleted.`
    : `Removes its credentials and closes ${plural(a.connections, "connection")}.`}</p>
  <div class="act"><button class="btn danger s" disabled=${a.streams > 0} onClick=${() => remove(a)}>Delete</button></div>
</section>`;

function Account({ name }) {
  const [changes, setChanges] = useState(0);
  const load = useData(at`accounts/${name}`);
  const streams = useList("streams", { account: name, sort: "-bytes" }, 8);
  const account = load.data;
  const managed = account?.source === "managed";
  const takenOver = name === "$G" && runtime.value?.mode === "managed";
  const stays = name === "default" && runtime.value?.mode === "managed";
  return html`<${Head} path=${path} name=${name}
    say=${account && (account.description || SAY[account.source])}
      acts=${account && !account.is_system
        && html`<a class="btn" href=${to`messages?tab=live&account=${name}`}><${Icon} name="message" />Live
          messages</a>
        <a class="btn" href=${to`connections?account=${name}`}><${Icon} name="plug" />Connections</a>`} />
    <${Loaded} load=${load} what=${`The account ${name}`}>${(a) => html`
      ${a.shadowed && html`<div class="above"><${Note} kind="warn" title="The console has an account of this name too.">
        That of the configuration counts: limits and credentials made here have no effect.<//></div>`}
      <${Facts} label="Use">
        <${Fact} label="Connections" value=${whole(a.connections)}
          unit=${a.max_connections != null && `of ${whole(a.max_connections)}`}
          note=${plural(a.subscriptions, "subscription")} />
        <${Fact} label="In" value=${rate(a.in_msgs_per_s)} unit="/s" note="published" />
        <${Fact} label="Out" value=${rate(a.out_msgs_per_s)} unit="/s" note="delivered" />
        <${Fact} label="Streams" value=${whole(a.streams)}
          unit=${a.max_streams != null && `of ${whole(a.max_streams)}`} note=${plural(a.consumers, "consumer")} />
        <${Fact} label="Storage" value=${bytes(a.storage)} unit=${a.max_storage > 0 && `of ${bytes(a.max_storage)}`}
          note=${a.max_storage > 0 ? html`<${Meter} value=${(a.storage / a.max_storage) * 100} wide />`
            : "no limit"} />
      <//>
      <div class="sheet cols gapped open"><div class="stack">
        ${(managed || takenOver || (a.is_system && !system.value?.logins_decided_by)) && html`<${Credentials} account=${name}
          editable=${mayStore.value && (!a.is_system || isAdmin.value)} onChange=${() => setChanges(changes + 1)} />`}
        ${managed && html`<${AccountForm} account=${a} reload=${load.reload} />`}
        <section class="cell flush">
          <div class="cell-h"><h2>Largest streams</h2>
            ${streams.data?.total > 0
              && html`<a class="small" href=${to`streams?q=${name}`}>All ${whole(streams.data.total)}</a>`}</div>
          ${streams.data?.items.length
            ? html`<table aria-label="Largest streams">
              <thead><tr><th>Stream</th><th class="r">Messages</th><th class="r">Size</th></tr></thead>
              <tbody>${streams.data.items.map((one) => html`
              <tr key=${one.name}><td class="name"><a href=${to`streams/${name}/${one.name}`}>${one.name}</a></td>
                <td class="r">${whole(one.messages)}</td><td class="r">${bytes(one.bytes)}</td></tr>`)}</tbody>
                  </table>`
            : html`<p class="pad mid">
              ${a.jetstream ? "Nothing is stored in this account." : "JetStream is off for this account."}</p>`}
                </section>
        ${!managed && html`<section class="cell flush">
          <div class="cell-h"><h2>Users</h2><span class="small dim">${whole(a.users.length)}</span></div>
          ${a.users.length
            ? html`<table class="tight" aria-label="Users">
              <thead><tr><th>Name</th><th>Proves itself by</th></tr></thead>
              <tbody>${a.users.map((user) =>
                html`<tr key=${user.name}><td class="mono w250"><span class="cut">${user.name}</span></td>
                  <td class="mid">${KINDS[user.kind] ?? user.kind}</td></tr>`)}</tbody></table>`
            : html`<p class="pad mid">None is named in the configuration.</p>`}</section>`}
        ${[["Shares with others", a.exports], ["Gets from others", a.imports],
          ["Renames subjects", a.mappings]].filter(([, all]) => all.length).map(([title, all]) => html`
          <section class="cell" key=${title}><div class="cell-h"><h2>${title}</h2></div>
            <ul class="items flat plain">${all.map((line) => html`<li class="mono">${line}</li>`)}</ul></section>`)}
      </div><div class="stack">
        ${(!a.is_system || a.credentials > 0) && html`<${Connect} key=${changes} account=${name} />`}
        ${managed && !stays && mayChange.value && html`<${Remove} of=${a} />`}</div></div>`}<//>`;
}
