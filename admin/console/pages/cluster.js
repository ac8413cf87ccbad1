// The nodes, and the answer to "may I restart one now?".

import { html } from "../vendor/preact.js";
import { at, call, isAdmin, mayChange, system, useData, useList } from "../lib/api.js";
import { bytes, listed, percent, plural, since, span, whole } from "../lib/format.js";
import { Mark, Meter, Peers, Pill } from "../lib/marks.js";
import { Copy, Head, Loaded, More, Pairs, ask, toast, useTitle } from "../lib/parts.js";
import { Scroll, Table } from "../lib/table.js";
import { to } from "../lib/route.js";

const names = (nodes) => listed(nodes.map((node) => node.name));

/** Title and sentence for a set of nodes. */
function verdict(nodes) {
  if (nodes.length === 1) return ["One node", "While it restarts, clients wait and connect again by themselves."];
  const gone = nodes.filter((node) => node.state !== "ok");
  const safe = nodes.filter((node) => node.state === "ok" && node.restart_safety.safe);
  if (safe.length === nodes.length) {
    return ["Any one node may restart now", "Every group keeps its quorum. Look here again before the next one."];
  }
  return [safe.length ? `Only ${names(safe)} may restart now` : "Do not restart a node now",
    gone.length ? `${names(gone)} ${gone.length > 1 ? "are" : "is"} away.` : "Below is what would stand still."];
}

function Action({ node: { name, state, leads }, reload }) {
  const act = (verb, query) => call("POST", at`nodes/${name}/actions/${verb}`, { query }).finally(reload);
  const drain = () => ask({
    title: `Drain ${name}?`, keep: "Cancel", yes: "Drain",
    body: `Other nodes take over what it leads (${plural(leads, "stream")}). Its replicas and clients stay.`,
    onYes: async () => {
      const { moved, left } = await act("drain");
      toast(`${name} leads ${plural(left, "stream")}`, `${whole(moved)} moved.`);
    },
  });
  const remove = () => ask({
    title: `Remove ${name} from the cluster?`, word: name, keep: "Keep it", yes: "Remove node", danger: true,
    body: state === "gone" ? "For a node that will not come back. What only it has stored is not served any more."
      : "Its streams move to the other nodes first, which Alerts shows. Then you can stop it.",
    onYes: () => act("remove", { confirm: name }),
  });
  return html`<span class="row end">${state !== "gone" && html`<button class="btn s" onClick=${drain}>Drain</button>`}
    ${isAdmin.value && html`<${More} items=${[["trash", "Remove from the cluster", remove]]} />`}</span>`;
}

const COLUMNS = [
  { title: "Node", cls: "name",
    cell: (n) => html`<span class="row">
      <span class=${n.state === "ok" ? "ok-t" : "bad-t"}><${Mark} kind=${n.state === "ok" ? "ok" : "bad"} /></span>
      <span class="mono">${n.name}</span>${n.leader && html`<span class="tag">leader</span>`}
      ${n.is_self && html`<span class="tag">this one</span>`}</span>` },
  { title: "Address", cls: "p2 off mono mid", cell: (n) => n.address ?? "–" },
  { title: "Leads", cls: "r", cell: (n) => whole(n.leads) },
  { title: "Behind", cls: "r p1", cell: (n) => whole(n.behind) },
  { title: "CPU", cls: "r", cell: (n) => percent(n.cpu_pct) },
  { title: "Memory", cls: "r p3 off", cell: (n) => bytes(n.memory) },
  { title: "Round trip", cls: "r p2 off",
    cell: (n) => (n.is_self || n.rtt_ms == null ? "–" : `${+n.rtt_ms.toPrecision(2)} ms`) },
  { title: "Storage", cls: "ind",
    cell: (n) => (n.max_storage > 0
      ? html`<span class="row"><${Meter} value=${(n.storage / n.max_storage) * 100} />${bytes(n.storage)}</span>`
        : bytes(n.storage)) },
  { title: "Version", cls: "p2 off ind", cell: (n) => n.version ?? "–" },
  { title: "Up", cls: "r", cell: (n) => span(since(n.started_at)) },
  { title: "Safe to restart", label: "Safe", cls: "ind", cell: (n) => (n.state !== "ok"
    ? html`<${Pill} kind="bad">${n.state === "gone" ? "Does not answer" : "Stopping"}<//>`
    : n.restart_safety.safe ? html`<${Pill} kind="ok">Yes<//>` : html`<${Pill} kind="warn">No<//>`) },
];

const STATES = { no_leader: ["bad", "No leader"], moving: ["busy", "Replicas change"], behind: ["warn", "A replica is behind"] };
const GROUPS = [
  { title: "Stream", cls: "name", cell: (g) => html`<a href=${to`streams/${g.account}/${g.stream}`}>${g.stream}</a>` },
  { title: "Leader", cls: "mono", cell: (g) => g.leader ?? "–" },
  { title: "Replicas", cell: (g) => html`<${Peers} of=${g} />` },
  { title: "Behind", cls: "r", cell: (g) => whole(Math.max(0, ...g.peers.map((peer) => peer.lag))) },
  { title: "State", cls: "ind bare", cell: (g) => html`<${Pill} kind=${STATES[g.state][0]}>${STATES[g.state][1]}<//>` },
];

function Groups({ nodes }) {
  const list = useList("raft/groups", { filter: "attention" }, 50).data;
  const unsafe = nodes.filter((node) => node.state === "ok" && !node.restart_safety.safe);
  return list && html`<div class="sheet cols gapped"><div class="stack">
    ${unsafe.length > 0 && html`<section class="cell"><div class="cell-h"><h2>What a restart would stop</h2></div>
      <ul class="items">${unsafe.map(({ name, restart_safety: { reasons, total } }) => html`<li key=${name}>
        <span class="warn-t"><${Mark} kind="warn" /></span><div><b class="mono">${name}</b>
          ${reasons.slice(0, 3).map((why) => html`<p>${why}.</p>`)}
          ${total > 3 && html`<p>And ${whole(total - 3)} more.</p>`}</div></li>`)}</ul></section>`}
    <section class="cell flush"><div class="cell-h"><h2>Groups that need a look</h2>
        <span class="small dim">${whole(list.total)} of ${whole(list.counts.all)}</span></div>
      ${list.total ? html`<div class="scroll"><${Table} columns=${GROUPS} rows=${list.items} label="Groups"
        rowKey=${(g) => `${g.account}/${g.stream}`} /></div>`
        : html`<p class="pad mid">Every stream has a leader and all its replicas in step.</p>`}</section></div>
    <section class="cell"><div class="cell-h"><h2>Leads per node</h2><span class="small dim">streams</span></div>
      <${Pairs} of=${nodes.map((node) => [html`<span class="mono">${node.name}</span>`, html`<span class="row">
        <${Meter} plain wide value=${(node.leads / (list.counts.all || 1)) * 100} />${whole(node.leads)}</span>`])} />
    </section></div>`;
}

const traffic = (title, field) => ({ title, cls: "r p1", cell: (l) => (l.connected ? whole(l[field]) : "–") });
const LEAFNODES = [
  { title: "Server", cls: "name", cell: (l) => html`<span class="row"><span class="mono">${l.name}</span>
      <span class="tag">${l.is_spoke ? "hub" : "leaf"}</span></span>` },
  { title: "Account", cell: (l) => l.account },
  { title: "Domain", cls: "p2", cell: (l) => l.domain || "–" },
  { title: "Node", cls: "p2", cell: (l) => l.node },
  { title: "Round trip", cls: "r p2", cell: (l) => (l.connected ? `${+l.rtt_ms.toPrecision(2)} ms` : "–") },
  traffic("Messages in", "in_msgs"),
  traffic("Messages out", "out_msgs"),
  { title: "For", cls: "r", cell: (l) => span(since(l.since)) },
  { title: "State", cls: "ind bare",
    cell: (l) => html`<${Pill} kind=${l.connected ? "ok" : "bad"}>${l.connected ? "Connected" : "Cut off"}<//>` },
];

function Leafnodes() {
  const list = useList("leafnodes", {}, 200).data;
  return list?.total > 0 && html`<div class="sheet gapped"><section class="cell flush">
    <div class="cell-h"><h2>Leafnodes</h2><span class="small dim">
      ${list.total > list.items.length && `${list.items.length} of `}${whole(list.total)}</span></div>
    <${Scroll} label="Leafnodes"><${Table} columns=${LEAFNODES} rows=${list.items} label="Leafnodes"
      rowKey=${(l) => `${l.node}/${l.account}/${l.id ?? l.name}`} /><//>
    ${list.items.filter((l) => l.error).map((l) => html`<p class="pad mid">${l.node} to ${l.error}.</p>`)}
    </section></div>`;
}

const Address = ({ url }) =>
  html`<span class="secret"><code>${url}</code><${Copy} text=${url} what="address" /></span>`;

export default function Cluster() {
  useTitle("Cluster");
  const load = useData("nodes");
  const facts = system.value;
  const [title, say] = load.data ? verdict(load.data.items) : ["Cluster", null];
  const many = load.data?.items.length > 1;
  const columns = many && mayChange.value ? [...COLUMNS, { title: html`<span class="sr">Action</span>`, label: "",
    cls: "r wide", cell: (node) => html`<${Action} node=${node} reload=${load.reload} />` }] : COLUMNS;
  return html`<${Head} title=${title} say=${say} />
    <div class="sheet"><section class="cell flush">
      <div class="cell-h"><h2>Nodes</h2>
        ${facts?.cluster && html`<span class="small dim">of ${facts.cluster}</span>`}</div>
      <${Scroll} label="Nodes"><${Loaded} load=${load} whole what="The list of nodes">
        ${(list) => html`<${Table} columns=${columns} rows=${list.items} rowKey=${(n) => n.name} label="Nodes" />`}
      <//><//></section></div>
    ${many && html`<${Groups} nodes=${load.data.items} />`}
    <${Leafnodes} />
    ${facts && html`<div class="sheet c12 gapped">
      <section class="cell s6"><div class="cell-h"><h2>Reachable at</h2></div><${Pairs} of=${[
        ["Clients", facts.client_urls.map((url) => html`<${Address} url=${url} />`)],
        ["WebSocket", facts.websocket_urls.length
          ? facts.websocket_urls.map((url) => html`<${Address} url=${url} />`) : html`<span class="dim">off</span>`],
        ...(facts.mqtt_port ? [["MQTT", `port ${facts.mqtt_port}`]] : []),
        ...Object.entries(facts.gateways ?? {}).map(([name, servers]) =>
          [`Gateway to ${name}`, servers ? `${servers} of its servers connected` : "not connected"]),
        ["Monitoring", facts.monitoring_url ? html`<${Address} url=${facts.monitoring_url} />`
          : html`<span class="dim">off</span>`],
        ["Log-in", facts.auth_required ? "required" : "not needed"],
        ["TLS", facts.tls_required ? "required" : "not required"],
      ]} /></section>
      <section class="cell s6"><div class="cell-h"><h2>${facts.server_name}</h2></div><${Pairs} of=${[
        ["Version", html`Gust ${facts.version}, speaks NATS ${facts.compatible}`],
        ["Identity", html`<code>${facts.server_id}</code>`],
        ["JetStream", facts.jetstream.enabled ? "on"
          : `off${facts.jetstream.why_off ? `: ${facts.jetstream.why_off}` : ""}`],
        ["Store", facts.jetstream.store_dir && html`<code>${facts.jetstream.store_dir}</code>`],
        ["Domain", facts.jetstream.domain],
        ["May store", facts.jetstream.enabled
          && `${facts.jetstream.max_storage > 0 ? bytes(facts.jetstream.max_storage)
            : "as much as fits"} in files, ${facts.jetstream.max_memory > 0 ? bytes(facts.jetstream.max_memory)
              : "no limit"} in memory`],
      ]} /></section></div>`}`;
}
