// All streams of all accounts.

import { html, useState } from "../vendor/preact.js";
import { get, mayStore, system, useList } from "../lib/api.js";
import { restore } from "../lib/backup.js";
import { download } from "../lib/download.js";
import { ago, bytes, plural, whole } from "../lib/format.js";
import { Calm, Icon, Mark, Meter, Peers, Rate, Subject } from "../lib/marks.js";
import { Head, NoStore, Void, attempt, useTitle } from "../lib/parts.js";
import { Chip, Filter, Listing, NoMatch } from "../lib/table.js";
import { refine, to } from "../lib/route.js";

const save = () => attempt("Nothing was exported", async () =>
  download("gust-definitions.json", JSON.stringify(await get("definitions"), null, 2), "application/json"));

const worst = (issues) =>
  ["bad", "warn", "info"].map((level) => issues.find((issue) => issue.level === level)).find(Boolean);

/** The first column of lists of streams: name, and a mark with what is wrong. */
function Name({ stream }) {
  const issue = worst(stream.issues);
  return html`<span class="row">${issue
    ? html`<span class=${issue.level === "info" ? "dim" : `${issue.level}-t`} title=${issue.message}>
      <${Mark} kind=${issue.level} />
      <span class="sr">${issue.message}</span></span>`
    : html`<span class="mark p1"></span>`}
    <a class="cut" href=${to`streams/${stream.account}/${stream.name}`}>${stream.name}</a></span>`;
}

function Subjects({ all }) {
  if (!all.length) return html`<span class="dim">none of its own</span>`;
  return html`<span class="cut"><${Subject} value=${all[0]} />
    ${all.length > 1 && html` <span class="dim small">and ${all.length - 1} more</span>`}</span>`;
}

const lag = (n) => {
  if (!n) return html`<span class="dim">0</span>`;
  return n > 1e5 ? html`<b class="bad-t">${whole(n)}</b>` : whole(n);
};

const COLUMNS = [
  { title: "Stream", sort: "name", cls: "name w250", cell: (s) => html`<${Name} stream=${s} />` },
  { title: "Account", sort: "account", cls: "p1 mid off", cell: (s) => s.account },
  { title: "Subjects", cls: "p2 off w230", cell: (s) => html`<${Subjects} all=${s.subjects} />` },
  { title: "Messages", sort: "messages", cls: "r", cell: (s) => whole(s.messages) },
  { title: "Size", sort: "bytes", cls: "ind", cell: (s) => html`<span class="row">${s.max_bytes > 0
    ? html`<${Meter} value=${(s.bytes / s.max_bytes) * 100} />`
    : html`<span class="dim small p1 no-limit">no limit</span>`}<span>${bytes(s.bytes)}</span></span>` },
  { title: "In /s", sort: "in_msgs_per_s", cls: "r", cell: (s) => html`<${Rate} perSecond=${s.in_msgs_per_s} />` },
  { title: "Consumers", sort: "consumers", cls: "r p3 off",
    cell: (s) => s.consumers || html`<span class="dim">0</span>` },
  { title: "Largest lag", label: "Lag", sort: "largest_lag", cls: "r", cell: (s) => lag(s.largest_lag) },
  { title: "Replicas", cls: "ind p3 off", cell: (s) => html`<${Peers} of=${s} />` },
  { title: "Last message", sort: "last_at", cls: "r p3 mid off", cell: (s) => ago(s.last_at) },
];

const QUICK = [
  ["attention", "Needs a look", "warn"],
  ["near_limit", "Above 85 % of limit"],
  ["no_consumers", "No consumers"],
  ["one_replica", "One replica"],
];

export default function Streams({ query }) {
  useTitle("Streams");
  const [shown, setShown] = useState(100);
  const { q = "", filter, sort = "-in_msgs_per_s", kind } = query;
  const load = useList("streams", { q, filter, sort, kind }, shown);
  const list = load.data;
  const narrowed = q || filter || kind;
  const create = mayStore.value
    && html`<a class="btn pri" href=${to`streams/new`}><${Icon} name="plus" />Create stream</a>`;
  const tools = html`
    <${Filter} label="Filter streams" hint="Name, subject, account" value=${q}
      onInput=${(text) => refine({ q: text })} />
    <span class="row wrap">${list && QUICK.map(([id, words, mark]) => html`
      <${Chip} on=${filter === id} count=${list.counts[id]}
        onClick=${() => refine({ filter: filter === id ? null : id })}>
        ${mark && list.counts[id] > 0 && html`<span class="warn-t row"><${Mark} kind=${mark} /></span>`}
        ${words}<//>`)}
    </span>
    <span class="grow"></span>
    <select class="s" aria-label="Kind" value=${kind ?? ""}
      onChange=${(event) => refine({ kind: event.target.value })}>
      <option value="">All kinds</option>
      <option value="stream">Streams</option>
      <option value="kv">Key-value buckets</option>
      <option value="object">Object buckets</option>
    </select>
    <span class="small mid" aria-live="polite">
      ${list && (narrowed ? `${whole(list.total)} of ${whole(list.counts.all)}` : plural(list.total, "stream"))}
      </span>`;
  const none = narrowed
    ? html`<${NoMatch} what="stream" text=${q} clear=${() => refine({ q: null, filter: null, kind: null })}>
        The filter looks at names, accounts and subjects. Remove a word, or create the stream.<//>`
    : system.value?.jetstream.enabled === false ? html`<${NoStore} />`
      : html`<${Void} above=${html`<${Calm} />`} title="No streams yet"
        acts=${html`${create}<a class="btn" href=${to`messages?tab=live`}>Watch live messages</a>`}>
        A stream keeps the messages of the subjects you name, so that consumers can read them later and more than
        once. Without one, messages reach only those who listen at that moment.<//>`;
  return html`
    <${Head} title="Streams" acts=${html`${list?.items.length > 0 && html`<button class="btn p1" onClick=${save}>
      <${Icon} name="down" />Export definitions</button>`}
      ${create && html`<button class="btn" onClick=${restore}>Restore</button>`}
      ${(narrowed || list?.items.length > 0) && create}`} />
    <${Listing} load=${load} label="Streams" columns=${COLUMNS} rowKey=${(s) => `${s.account}/${s.name}`}
      order=${sort} onOrder=${(next) => refine({ sort: next })} tools=${tools} narrowed=${narrowed} none=${none}
      onMore=${() => setShown(shown + 200)}>Rates are averages over 10 s<//>`;
}
