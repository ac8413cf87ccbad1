// Who is connected, what it costs, and why somebody was cut off.

import { html, useState } from "../vendor/preact.js";
import { Problem, at, call, get, mayChange, pulse, useList } from "../lib/api.js";
import { ago, bytes, plural, since, span, whole } from "../lib/format.js";
import { Rate, Subject } from "../lib/marks.js";
import { Choice, Clock, Head, Pairs, Void, ask, toast, useTitle } from "../lib/parts.js";
import { Filter, Listing, NoMatch } from "../lib/table.js";
import { refine } from "../lib/route.js";

const nameOf = (c) => c.name || `${c.kind} ${c.cid}`;
const library = (c) => [c.lang, c.version].filter(Boolean).join(" ") || "–";

async function show(c) {
  try {
    const more = await get(at`connections/${c.node}/${c.cid}`);
    ask({
      title: nameOf(c), wide: true,
      body: html`<${Pairs} of=${[
          ["Account", more.account], ["User", more.user],
          ["Address", html`<span class="mono">${more.address}</span>`],
          ["Node", html`<span class="mono">${more.node}</span>, connection ${more.cid}`],
          ["Library", library(more)], ["TLS", more.tls ? (typeof more.tls === "string" ? more.tls : "yes") : "no"],
          ["Open since", html`<${Clock} at=${more.started_at} as="date" />, <${Clock} at=${more.started_at} />`],
          ["Received", `${plural(more.in_msgs, "message")}, ${bytes(more.in_bytes)}`],
          ["Sent to it", `${plural(more.out_msgs, "message")}, ${bytes(more.out_bytes)}`], ["Closed", more.reason],
        ]} />
        ${more.subjects?.length > 0
          && html`<div><h3 class="label">${plural(more.subjects.length, "subscription")}</h3>
          <div class="row wrap subjects">
            ${more.subjects.slice(0, 100).map((subject) => html`<${Subject} value=${subject} box />`)}</div></div>`}`,
    });
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    toast(error.status === 404 ? `${nameOf(c)} is gone` : error.title, error.message, "bad");
  }
}

const kick = (c, reload) => ask({
  title: `Disconnect ${nameOf(c)}?`,
  body: "Clients usually connect again at once. What it was about to receive may be lost to it.", keep: "Leave it",
  yes: "Disconnect", danger: true,
  onYes: async () => {
    await call("POST", `${at`connections/${c.node}/${c.cid}`}/actions/kick`, { body: {} });
    reload();
    toast(`${nameOf(c)} was disconnected`);
  },
});

const columns = (closed, reload) => [
  { title: "Client", sort: "name", cls: "name w250",
    cell: (c) => html`<button type="button" class="link cut" onClick=${() => show(c)}>${nameOf(c)}</button>` },
  { title: "Account", sort: "account", cls: "p2 off mid", cell: (c) => c.account },
  ...(pulse.value?.nodes > 1 ? [{ title: "Node", sort: "node", cls: "p2 off mono mid", cell: (c) => c.node }] : []),
  { title: "Address", cls: "p2 off mono small mid", cell: (c) => c.address },
  { title: "Library", cls: "p3 off mid", cell: library },
  ...(closed
    ? [{ title: "Why", cls: "wide", label: "Why",
      cell: (c) => html`<span class=${/slow|stale|authentication|violation|exceeded/i.test(c.reason) ? "warn-t" : ""}>
        ${c.reason}</span>` },
      { title: "Closed", cls: "r", cell: (c) => ago(c.closed_at) }]
    : [{ title: "In /s", label: "In", sort: "in_msgs_per_s", cls: "r",
      cell: (c) => html`<${Rate} perSecond=${c.in_msgs_per_s} />` },
      { title: "Out /s", label: "Out", sort: "out_msgs_per_s", cls: "r",
        cell: (c) => html`<${Rate} perSecond=${c.out_msgs_per_s} />` },
      { title: "Waiting", sort: "pending_bytes", cls: "r p1",
        cell: (c) => (c.pending_bytes ? bytes(c.pending_bytes) : html`<span class="dim">0</span>`) }]),
  { title: "Subscriptions", sort: "subscriptions", cls: "r p2 off", cell: (c) => whole(c.subscriptions) },
  { title: "Round trip", cls: "r p3 off", cell: (c) => (c.rtt_ms == null ? "–" : `${+c.rtt_ms.toPrecision(2)} ms`) },
  { title: closed ? "Lasted" : "Open for", cls: "r p3 off",
    cell: (c) => span((since(c.started_at) ?? 0) - (c.closed_at ? since(c.closed_at) : 0)) },
  ...(!closed && mayChange.value
    ? [{ title: html`<span class="sr">Action</span>`, label: "", cls: "r p1",
      cell: (c) => html`<button class="btn s" onClick=${() => kick(c, reload)}>Disconnect</button>` }] : []),
];

export default function Connections({ query }) {
  useTitle("Connections");
  const [shown, setShown] = useState(100);
  const { q = "", account, state = "open", sort = state === "closed" ? undefined : "-out_msgs_per_s" } = query;
  const load = useList("connections", { q, account, state, sort }, shown);
  const list = load.data;
  const closed = state === "closed";
  const tools = html`
    <${Filter} label="Filter connections" hint="Client, address or account" value=${q}
      onInput=${(text) => refine({ q: text })} />
    <${Choice} label="Show" small value=${state} options=${[["open", "Open"], ["closed", "Closed lately"]]}
      onPick=${(next) => refine({ state: next, sort: null })} />
    <span class="grow"></span>
    <span class="small mid" aria-live="polite">${list && plural(list.total, "connection")}</span>`;
  const nobody = closed
    ? html`<${Void} title="Nobody has left yet">Connections that end appear here with the reason.<//>`
    : html`<${Void} title="Nobody is connected">The Overview shows how an application connects.<//>`;
  const none = q
    ? html`<${NoMatch} what="connection" text=${q} clear=${() => refine({ q: null })}>
        The filter looks at names, addresses and accounts.<//>`
    : nobody;
  return html`
    <${Head} title="Connections" say=${list && `${whole(list.counts.open)} open.`} />
    <${Listing} load=${load} label="Connections" columns=${columns(closed, load.reload)}
      rowKey=${(c) => `${c.node}/${c.cid}`} order=${sort}
      onOrder=${closed ? undefined : (next) => refine({ sort: next })}
      tools=${tools} narrowed none=${none} onMore=${() => setShown(shown + 200)} />`;
}
