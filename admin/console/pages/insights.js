// Every metric over time. Across compares nodes, down shows what happened together.

import { html, useState } from "../vendor/preact.js";
import { session, useData } from "../lib/api.js";
import { Chart, Lines, total } from "../lib/chart.js";
import { csv, download } from "../lib/download.js";
import { bytes, moment, percent, rate, scaleEnd, short, whole } from "../lib/format.js";
import { Icon, Mark } from "../lib/marks.js";
import { Choice, Clock, Freshness, Head, Loaded, ask, localTime, useTitle } from "../lib/parts.js";
import { refine, to } from "../lib/route.js";

const UNITS = {
  pct: percent,
  bytes,
  count: whole,
  per_s: (v) => (v == null ? "–" : `${rate(v)}/s`),
  bytes_per_s: (v) => (v == null ? "–" : `${bytes(v)}/s`),
  ms: (v) => (v == null ? "–" : `${v.toFixed(1)} ms`),
};
/** How the cluster's value comes from those of its nodes, where it is not their sum. */
const combined = ({ id, unit }) => ({ cpu_pct: "on average", disk_free: "on the fullest node" })[id]
  ?? (["pct", "ms"].includes(unit) && "on the worst node");
const RANGES = { "5m": "5 min", "1h": "1 h", "6h": "6 h", "2d": "2 d", "11d": "11 d", "30d": "30 d" };

/** The nodes with a series of their own; a single one has that of the cluster, which is null. */
function nodesOf(answer) {
  const nodes = [...new Set(answer?.series.map((one) => one.node).filter(Boolean))];
  return nodes.length ? nodes : [null];
}
const nameOf = (node) => node ?? session.value.server_name;

const say = (answer) => (nodesOf(answer).length > 1
  ? "Read across to compare nodes, read down to see what happened together." : "Read down to see what happened together.");

export default function Insights({ query }) {
  useTitle("Insights");
  const range = query.range ?? "1h";
  const catalog = useData("metrics/catalog", {}, 60000);
  const answer = useData("metrics/query", { range }, range === "5m" ? 2000 : 15000);
  const ranges = catalog.data?.ranges ?? [];
  const save = () => {
    const { t, series } = answer.data;
    download(`gust-${range}.csv`,
      csv([["time", ...series.map((one) => `${one.node ?? "cluster"} ${one.id}`)],
        ...t.map((at, i) => [new Date(at * 1000).toISOString(), ...series.map((one) => one.v[i])])]), "text/csv");
  };
  return html`<${Head} title="Insights" say=${say(answer.data)}
    acts=${html`
      <${Choice} label="Time range" value=${range} onPick=${(next) => refine({ range: next })}
        options=${ranges.map((one) =>
          [one.id, RANGES[one.id] ?? one.id,
            one.available ? null : "The history does not reach back that far yet"])} />
      <button class="btn" disabled=${!answer.data} onClick=${save}><${Icon} name="down" />CSV</button>`} />
    <${Freshness} load=${answer} />
    <${Loaded} load=${answer.data ? catalog : answer} what="The history">
      ${() => answer.data && html`<${Matrix} metrics=${catalog.data.items} answer=${answer.data} />`}<//>`;
}

/** The last changes within the range: they often explain a bend in a line. */
function Events({ since }) {
  const all = useData("audit", { limit: 3 }, 15000).data?.items.filter((one) => Date.parse(one.at) >= since);
  return html`<p class="events row wrap small"><a href=${to`audit`}>Changes</a>
    ${all?.length === 0 && html`<span class="mid">None made here during this time</span>`}
    ${all?.reverse().map((one) => html`<span><b><${Clock} at=${one.at} as="minute" /></b> ${one.text}</span>`)}</p>`;
}

function Matrix({ metrics, answer }) {
  const nodes = nodesOf(answer);
  const [under, setUnder] = useState(null);
  const place = under ?? answer.t.length - 1;
  if (answer.t.length < 2) return html`
    <div class="sheet"><p class="cell mid">Measuring has just begun. The first lines appear in a few
      seconds.</p></div>`;
  return html`<div class="sheet open"><${Events} since=${answer.t[0] * 1000} /><div class="matrix" style=${{ "--nodes": nodes.length }}>
    <div class="mh">${under === null ? (nodes.length > 1 ? "Whole cluster, now" : "Now")
      : `At ${moment(answer.t[place] * 1000, localTime.value).clock}`}</div>
    ${nodes.map((node) => html`<div class="mh" key=${node}><span class="ok-t"><${Mark} kind="ok" /></span>
      <b>${nameOf(node)}</b></div>`)}
    ${metrics.map((metric) =>
      html`<${Row} key=${metric.id} metric=${metric} nodes=${nodes} answer=${answer} place=${place}
        setUnder=${setUnder} />`)}
  </div></div>`;
}

function Row({ metric, nodes, answer, place, setUnder }) {
  const format = UNITS[metric.unit] ?? short;
  const lines = nodes.map((node) => answer.series.find((one) => one.id === metric.id && one.node === node)?.v ?? []);
  const known = lines.flat().filter((v) => v != null);
  if (!known.length) return null;
  const most = known.reduce((a, b) => Math.max(a, b), 0);
  const max = scaleEnd((most || 1) * 1.08);
  const open = () => ask({ title: `${metric.title} over time`, wide: true, body: html`<${Chart} title="Whole cluster"
    side=${combined(metric) || ""} times=${answer.t} format=${format}
    series=${[{ name: metric.title, values: total(answer, metric.id) }]} />` });
  return html`<div class="ml"><b><button type="button" class="link" onClick=${open}>${metric.title}</button></b>
    <strong>${format(total(answer, metric.id)[place])}</strong>
    ${nodes.length > 1 && combined(metric) && html`<small>${combined(metric)}</small>`}</div>
    ${lines.map((values, i) => html`<div class="mini" key=${nodes[i]} data-node=${nameOf(nodes[i])}>
      <span class="top-value">${i === 0 && format(max)}</span><span class="now">${format(values[place])}</span>
      <${Lines} small times=${answer.t} series=${[{ name: metric.title, values }]} height=${44} max=${max}
        onCursor=${setUnder}
        label=${`${metric.title} on ${nameOf(nodes[i])}, now ${format(values.at(-1))}, at most ${format(values.reduce((a,
          b) => Math.max(a, b ?? 0), 0))}`} /></div>`)}`;
}
