// The accounts: who is kept apart from whom, and what each one uses.

import { html } from "../vendor/preact.js";
import { mayStore, system, useList } from "../lib/api.js";
import { bytes, percent, whole } from "../lib/format.js";
import { Icon, Meter, Pill, Rate } from "../lib/marks.js";
import { Head, useTitle } from "../lib/parts.js";
import { Filter, Listing, NoMatch } from "../lib/table.js";
import { refine, to } from "../lib/route.js";

const SOURCES = { "built-in": "built in", config: "configuration", managed: "console", jwt: "JWT" };

/** "41 of 100", or just 41 without a limit. */
const use = (now, limit) =>
  html`<span>${whole(now)}${limit != null && html` <span class="dim">of ${whole(limit)}</span>`}</span>`;

const COLUMNS = [
  { title: "Account", sort: "name", cls: "name w250",
    cell: (a) => html`<a class="cut" href=${to`accounts/${a.name}`}>${a.name}</a>` },
  { title: "Purpose", cls: "p3 off mid w230", cell: (a) => html`<span class="cut">${a.description}</span>` },
  { title: "From", cls: "p2 off mid",
    cell: (a) => html`${SOURCES[a.source] ?? a.source}${a.is_system && html` <span class="tag">system</span>`}` },
  { title: "Connections", sort: "connections", cls: "r", cell: (a) => use(a.connections, a.max_connections) },
  { title: "In /s", label: "In", sort: "in_msgs_per_s", cls: "r",
    cell: (a) => html`<${Rate} perSecond=${a.in_msgs_per_s} />` },
  { title: "Out /s", label: "Out", sort: "out_msgs_per_s", cls: "r",
    cell: (a) => html`<${Rate} perSecond=${a.out_msgs_per_s} />` },
  { title: "Streams", sort: "streams", cls: "r",
    cell: (a) => (a.jetstream ? use(a.streams, a.max_streams) : html`<span class="dim">off</span>`) },
  { title: "Consumers", cls: "r p2 off", cell: (a) => (a.jetstream ? whole(a.consumers) : "") },
  { title: "Storage", sort: "storage", cls: "ind",
    cell: (a) => html`<span class="row">
      ${a.max_storage > 0 && html`<${Meter} value=${(a.storage / a.max_storage) * 100} />`}${bytes(a.storage)}
    ${a.max_storage > 0 && html`
      <span class="dim p3">${percent((a.storage / a.max_storage) * 100)} of ${bytes(a.max_storage)}</span>`}
        </span>` },
  { title: "Credentials", cls: "r p1",
    cell: (a) => (a.rotating ? html`<${Pill} kind="busy">Rotating<//>` : a.credentials || html`<span class="dim">–</span>`) },
];

export default function Accounts({ query }) {
  useTitle("Accounts");
  const { q = "", sort = "name" } = query;
  const load = useList("accounts", { q, sort }, 500);
  const elsewhere = system.value?.logins_decided_by;
  const tools = html`
    <${Filter} label="Filter accounts" hint="Name" value=${q} onInput=${(text) => refine({ q: text })} />
    <span class="grow"></span>${elsewhere && html`<span class="small mid">Accounts come from ${elsewhere}</span>`}`;
  return html`
    <${Head} title="Accounts" acts=${mayStore.value && !elsewhere
      && html`<a class="btn pri" href=${to`new-account`}><${Icon} name="plus" />Create account</a>`}
      say="Subjects and streams of one account are invisible to the others, unless shared on purpose." />
    <${Listing} load=${load} label="Accounts" columns=${COLUMNS} rowKey=${(a) => a.name} order=${sort}
      onOrder=${(next) => refine({ sort: next })} tools=${tools} narrowed
      none=${html`<${NoMatch} what="account" text=${q} clear=${() => refine({ q: null })}>The filter looks at
        names.<//>`} />`;
}
