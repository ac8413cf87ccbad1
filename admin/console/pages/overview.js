// How things are, first in a sentence, then in numbers.

import { html } from "../vendor/preact.js";
import { mayChange, mayStore, pulse, runtime, system, useData, useList } from "../lib/api.js";
import { Chart, Spark, total } from "../lib/chart.js";
import { ago, bytes, listed, percent, plural, rate, short, since, span, whole } from "../lib/format.js";
import { Icon, Mark, Meter, Rate } from "../lib/marks.js";
import { Clock, Fact, Facts, Head, Loaded, useTitle } from "../lib/parts.js";
import { Table } from "../lib/table.js";
import { to } from "../lib/route.js";
import { AlertList } from "../lib/alert-list.js";
import { Lifecycle, Phase } from "../lib/lifecycle.js";
import { Connect } from "../lib/connect.js";
import { FirstSteps } from "../lib/first-steps.js";

export default function Overview() {
  useTitle("Overview");
  const nodes = useData("nodes");
  const alerts = useData("alerts");
  const steps = useData("onboarding", {}, 10000);
  const busy = useList("streams", { sort: "-in_msgs_per_s" }, 5);
  const first = steps.data?.done === false && steps.data.steps[0].state === "done";
  // These decide what stands at the top: drawn before them, the page would jump.
  const known = [nodes, alerts, steps].every((load) => load.data || load.error);
  return html`
    <${Head} title=${nodes.data ? headline(nodes.data.items) : "Overview"}
      say=${alerts.data && concern(alerts.data.items)}
      acts=${mayChange.value && html`
        <a class="btn" href=${to`messages?tab=publish`}><${Icon} name="play" />Publish</a>
        ${mayStore.value
          && html`<a class="btn pri" href=${to`streams/new`}><${Icon} name="plus" />Create stream</a>`}`} />
    ${!known && html`<${Loaded} load=${{}} />`}
    <div hidden=${!known}><${Lifecycle} />
    ${first && html`<${FirstSteps} steps=${steps.data.steps} />`}
    <${Summary} nodes=${nodes.data?.items ?? []} cores=${system.value?.cores} />
    <div class="sheet cols gapped">
      <div class="stack">
        <${Traffic} />
        <${Nodes} load=${nodes} />
        ${busy.data?.items.length > 0 && html`<${Busiest} list=${busy.data} />`}
        <${Changes} />
      </div>
      <div class="stack">
        ${alerts.data?.items.length > 0 && html`<${Attention} items=${alerts.data.items} />`}
        <${Health} />
        ${runtime.value?.phase === "ready" && runtime.value.settings && html`<${Runtime} of=${runtime.value} />`}
        <${Connect} />
      </div>
    </div></div>`;
}

function headline(nodes) {
  const up = nodes.filter((node) => node.state === "ok").length;
  if (up < nodes.length) return `${up} of ${plural(nodes.length, "node")} answer${up === 1 ? "s" : ""}`;
  return { 1: `${nodes[0].name} is serving`, 2: "Both nodes are serving", 3: "All three nodes are serving" }[up]
    ?? `All ${up} nodes are serving`;
}

/** What the alerts come to: "One consumer is stuck, and 2 streams need a look." */
function concern(alerts) {
  const store = system.value?.jetstream;
  if (store?.enabled === false) return `Core messaging only: JetStream is off${store.why_off
    && `: ${store.why_off}`}.`;
  const serious = alerts.filter((alert) => alert.level !== "info");
  const count = (fits, one, many) => {
    const n = serious.filter(fits).length;
    return n > 0 && (n === 1 ? `one ${one}` : `${whole(n)} ${many}`);
  };
  const words = listed([
    count((alert) => alert.id.startsWith("stuck:"), "consumer is stuck", "consumers are stuck"),
    count((alert) => alert.consumer && !alert.id.startsWith("stuck:"), "consumer falls behind", "consumers fall behind"),
    count((alert) => alert.stream && !alert.consumer, "stream needs a look", "streams need a look"),
    count((alert) => !alert.stream, "more thing needs attention", "more things need attention"),
  ].filter(Boolean));
  return words ? `${words[0].toUpperCase()}${words.slice(1)}.` : "Nothing needs attention.";
}

function Summary({ nodes, cores }) {
  const beat = pulse.value;
  const history = useData("metrics/query", {
    range: "1h",
    ids: "cpu_pct,memory,connections,in_msgs_per_s,out_msgs_per_s,slow_consumers",
  }, 30000).data;
  const line = (id) => history && html`<${Spark} values=${total(history, id)} />`;
  const known = (value) => (beat ? value(beat) : "–");
  return html`<${Facts} label="Summary">
    <${Fact} label="CPU" value=${known((b) => percent(b.cpu_pct).slice(0, -2))} unit="%"
      note=${cores && `100 % is one of ${cores} cores`}>${line("cpu_pct")}<//>
    <${Fact} label="Memory" value=${known((b) => bytes(b.memory))} note="resident">${line("memory")}<//>
    <${Fact} label="Connections" value=${known((b) => whole(b.connections))}
      note=${known((b) => plural(b.subscriptions, "subscription"))}>${line("connections")}<//>
    <${Fact} label="In" value=${known((b) => rate(b.in_msgs_per_s))} unit="/s"
      note=${known((b) => `${bytes(b.in_bytes_per_s)}/s`)}>${line("in_msgs_per_s")}<//>
    <${Fact} label="Out" value=${known((b) => rate(b.out_msgs_per_s))} unit="/s"
      note=${known((b) => `${bytes(b.out_bytes_per_s)}/s`)}>${line("out_msgs_per_s")}<//>
    <${Fact} label="Slow consumers" value=${known((b) => whole(b.slow_consumers))} bad=${beat?.slow_consumers > 0}
      note="since the start">${line("slow_consumers")}<//>
    <${Fact} label="Stored" value=${known((b) => bytes(b.storage))}
      note=${known((b) => (b.max_storage > 0 ? `of ${bytes(b.max_storage)}` : "no limit"))}>
      ${beat?.max_storage > 0
        && html`<div class="spark limit"><${Meter} value=${(beat.storage / beat.max_storage) * 100} wide /></div>`}
          <//>
  <//>`;
}

function Traffic() {
  const load = useData("metrics/query", { range: "1h", ids: "in_msgs_per_s,out_msgs_per_s" }, 15000);
  const answer = load.data ?? { t: [], series: [] };
  return html`<${Chart} title="Client messages" side="per second, last hour" height=${196} unit="/s" times=${answer.t}
    series=${[{ name: "Out", values: total(answer, "out_msgs_per_s") },
      { name: "In", values: total(answer, "in_msgs_per_s") }]} />`;
}

const NODES = [
  { title: "Node", cls: "name",
    cell: (n) => html`<span class="row"><span class=${n.state === "ok" ? "ok-t" : "bad-t"}>
      <${Mark} kind=${n.state === "ok" ? "ok" : "bad"} /></span><a href=${to`cluster`}>${n.name}</a>
        ${n.leader && html`<span class="tag">leader</span>`}</span>` },
  { title: "CPU", cls: "r", cell: (n) => percent(n.cpu_pct) },
  { title: "Memory", cls: "r k", cell: (n) => bytes(n.memory) },
  { title: "Connections", cls: "r", cell: (n) => whole(n.connections) },
  { title: "In /s", cls: "r", cell: (n) => html`<${Rate} perSecond=${n.in_msgs_per_s} />` },
  { title: "Out /s", cls: "r", cell: (n) => html`<${Rate} perSecond=${n.out_msgs_per_s} />` },
  { title: "Storage", cls: "ind", cell: (n) => (n.max_storage > 0
    ? html`<span class="row"><${Meter} value=${(n.storage / n.max_storage) * 100} />
      ${percent((n.storage / n.max_storage) * 100)}</span>`
    : bytes(n.storage)) },
  { title: "Up", cls: "r k", cell: (n) => span(since(n.started_at)) },
];

const Nodes = ({ load }) => html`<section class="cell flush">
  <div class="cell-h"><h2>Nodes</h2>
    ${load.data?.items.every((n) => n.restart_safety.safe)
      && html`<span class="small dim p1">any one may restart without losing a quorum</span>`}
    <a href=${to`cluster`} class="small">Cluster</a></div>
  <div class="scroll"><${Loaded} load=${load} whole what="The list of nodes">${(list) => html`
    <${Table} columns=${NODES} rows=${list.items} rowKey=${(n) => n.name} label="Nodes" />`}<//></div></section>`;

const BUSIEST = [
  { title: "Stream", cls: "name", cell: (s) => html`<a href=${to`streams/${s.account}/${s.name}`}>${s.name}</a>` },
  { title: "Account", cls: "p2 mid", cell: (s) => s.account },
  { title: "In /s", cls: "r", cell: (s) => html`<${Rate} perSecond=${s.in_msgs_per_s} />` },
  { title: "Messages", cls: "r", cell: (s) => whole(s.messages) },
  { title: "Size", cls: "ind",
    cell: (s) => html`<span class="row">
      ${s.max_bytes > 0 ? html`<${Meter} value=${(s.bytes / s.max_bytes) * 100} />`
        : html`<span class="dim small p1 no-limit">no limit</span>`}${bytes(s.bytes)}</span>` },
  { title: "Largest lag", label: "Lag", cls: "r", cell: (s) => whole(s.largest_lag) },
];

const Busiest = ({ list }) => html`<section class="cell flush">
  <div class="cell-h"><h2>Busiest streams</h2><a href=${to`streams`} class="small">All ${whole(list.total)}</a></div>
  <div class="scroll"><${Table} columns=${BUSIEST} rows=${list.items} rowKey=${(s) => `${s.account}/${s.name}`}
    label="Busiest streams" /></div></section>`;

function Changes() {
  const { data } = useList("audit", {}, 4, 15000);
  if (!data?.items.length) return null;
  return html`<section class="cell flush">
    <div class="cell-h"><h2>Recent changes</h2><a href=${to`audit`} class="small">Audit</a></div>
    <ul class="changes">${data.items.map((entry) => html`<li key=${`${entry.node} ${entry.id}`}>
      <span class="dim">${since(entry.at) < 86400 ? html`<${Clock} at=${entry.at} as="minute" />`
        : html`<${Clock} at=${entry.at} as="date" />`}</span>
      <span class="cut">${entry.who}</span><span>${entry.text}</span></li>`)}</ul></section>`;
}

const Attention = ({ items }) => html`<section class="cell" data-first>
  <div class="cell-h"><h2>Needs attention</h2><a class="small" href=${to`alerts`}>
    ${items.length > 6 ? `All ${short(items.length)}` : "Alerts"}</a></div>
  <${AlertList} items=${items.slice(0, 6)} /></section>`;

const Runtime = ({ of: { phase, settings, operation } }) => html`<section class="cell">
  <div class="cell-h"><h2>Runtime</h2><a class="small" href=${to`settings`}>Settings</a></div>
  <${Phase} of=${phase} />
  <p class="small mid under">${plural(settings.replicas, "replica")}, ${whole(settings.storage_gi)} GiB on each node.
    ${operation?.ended_at && ` Changed and tested ${ago(operation.ended_at)}.`}</p></section>`;

const SIGNALS = {
  process: "Process", client_port: "Client port", monitoring: "Monitoring",
  store_writable: "Store", stream_leaders: "Stream leaders", consumer_lag: "Consumer lag",
};

function Health() {
  const load = useData("health", {}, 10000);
  return html`<section class="cell"><div class="cell-h"><h2>Health</h2>
      ${load.data && html`<span class="small dim">checked at <${Clock} at=${load.data.checked_at} /></span>`}</div>
    <${Loaded} load=${load} what="The health report">
      ${({ signals }) => html`<ul class="items flat">${signals.map((signal) => html`
      <li key=${signal.id}><span class=${signal.state === "off" ? "dim" : `${signal.state}-t`}>
        <${Mark} kind=${signal.state} /></span>
        <span class=${signal.state === "ok" || signal.state === "off" ? "" : `${signal.state}-t`}>
          ${SIGNALS[signal.id] ?? signal.id}</span>
        <span class="when">${signal.text}</span></li>`)}</ul>`}<//></section>`;
}
