// Charts over time: uPlot in the console's look, with names at the ends of lines, one crosshair for
// all charts of a page, and a table for those who would rather read.

import { html, useEffect, useRef, useState } from "../vendor/preact.js";
import Plot from "../vendor/uplot.js";
import { localTime } from "./parts.js";
import { Icon, onTheme } from "./marks.js";
import { moment, rate, scaleEnd } from "./format.js";

const TOGETHER = Plot.sync("time");
// Seconds between marks on the time axis.
const STEPS = [1, 2, 5, 10, 15, 30, 60, 300, 600, 900, 1800, 3600, 7200, 14400, 28800, 43200, 86400, 172800, 432000];
const DASHES = [[], [6, 3], [2, 3]];

/** A colour of the style sheet as a canvas understands it. */
function colour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(name);
}

const axis = (more) => ({
  stroke: () => colour("--ink-3"),
  grid: { stroke: () => colour("--grid"), width: 1 },
  ticks: { show: false },
  font: "11px system-ui, sans-serif",
  ...more,
});

/** Names at the right end of each line, pushed apart where they would touch. */
function nameEnds(series) {
  return (plot) => {
    const pen = plot.ctx;
    const sharp = devicePixelRatio;
    const ends = series
      .map((one, i) => ({ name: one.name, i, value: one.values.findLast((v) => v != null) }))
      .filter((end) => end.value != null)
      .map((end) => ({ ...end, y: plot.valToPos(end.value, "y", true) }))
      .sort((a, b) => a.y - b.y);
    let last = -Infinity;
    pen.save();
    pen.font = `500 ${11 * sharp}px system-ui, sans-serif`;
    pen.textBaseline = "middle";
    pen.textAlign = "left";
    for (const end of ends) {
      last = Math.max(end.y, last + 13 * sharp);
      pen.fillStyle = colour(`--s${end.i + 1}`);
      pen.fillText(end.name, plot.bbox.left + plot.bbox.width + 6 * sharp, last);
    }
    pen.restore();
  };
}

function options({ times, series, height, format, max, small, onCursor }) {
  const named = !small && series.length > 1;
  return {
    height,
    width: 100,
    legend: { show: false },
    padding: small ? [4, 0, 2, 0] : [10, named ? 62 : 8, 0, 0],
    cursor: { y: false, points: { show: false }, drag: { setScale: false, x: false }, sync: { key: TOGETHER.key } },
    scales: { x: { time: true }, y: { range: (_, low, high) => [0, max || scaleEnd((high || 1) * 1.05)] } },
    axes: small
      ? [{ show: false }, { show: false }]
      : [
          axis({
            size: 26,
            gap: 8,
            grid: { show: false },
            space: 90,
            incrs: STEPS,
            values: (_, ticks) => {
              const step = ticks.length > 1 ? ticks[1] - ticks[0] : 60;
              return ticks.map((t) =>
                moment(t * 1000, localTime.peek())[step >= 86400 ? "date" : step < 60 ? "clock" : "minute"]);
            },
          }),
          axis({ size: 54, gap: 6, space: height < 120 ? 40 : 32,
            values: (_, ticks) => ticks.map((v) => format(v).replace(".0 ", " ")) }),
        ],
    series: [
      {},
      ...series.map((one, i) => ({
        label: one.name,
        stroke: () => colour(`--s${i + 1}`),
        width: 1.5,
        dash: DASHES[i],
        fill: series.length === 1 ? () => colour("--area") : undefined,
        points: { show: false },
      })),
    ],
    hooks: {
      draw: named ? [nameEnds(series)] : [],
      setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)],
    },
  };
}

/** The bare drawing. `onCursor` gets the place under the pointer, or null. */
export function Lines({ times, series, height, format = rate, max, small, label, onCursor = () => {} }) {
  const box = useRef(null);
  const plot = useRef(null);
  const data = [times, ...series.map((one) => one.values)];
  const latest = useRef(null);
  latest.current = { times, series, height, format, max, small, onCursor };
  const shape = `${series.map((one) => one.name).join()} ${height} ${max} ${small} ${localTime.value}`;
  useEffect(() => {
    plot.current = new Plot(options({ ...latest.current, onCursor: (i) => latest.current.onCursor(i) }), data,
      box.current);
    const fit = () => box.current?.clientWidth && plot.current.setSize({ width: box.current.clientWidth, height });
    const watch = new ResizeObserver(fit);
    watch.observe(box.current);
    const leaveTheme = onTheme(() => plot.current.redraw(false));
    return () => {
      watch.disconnect();
      leaveTheme();
      plot.current.destroy();
    };
  }, [shape]);
  useEffect(() => { plot.current?.setData(data); }, [times]);
  return html`<div class="lines" ref=${box} role="img" aria-label=${label} style=${{ height: `${height}px` }}></div>`;
}

const ROWS = 30;

/**
 * A panel with a chart that turns into a table. `series` are `{name, long, values}` over `times`
 * in unix seconds; `unit` stands behind each value.
 */
export function Chart({ title, side, times, series, height = 170, format = rate, unit = "", max, controls,
  none = "Nothing was measured yet." }) {
  const [table, setTable] = useState(false);
  const [under, setUnder] = useState(null);
  const place = under ?? times.length - 1;
  const when = (i) => moment(times[i] * 1000, localTime.value).clock;
  const step = Math.max(1, Math.ceil(times.length / ROWS));
  const rows = times.map((_, i) => i).reverse().filter((_, i) => i % step === 0);
  const empty = times.length < 2 || series.every((one) => one.values.filter((v) => v != null).length < 2);
  return html`<section class="cell">
    <div class="cell-h"><h2>${title}</h2><span class="dim small">${side}</span>
      <span class="row wrap">
        ${!table && !empty && html`<span class="legend p1">${series.map((one, i) => html`
          <span>${series.length > 1 && html`<i class=${`k${i + 1}`}></i>${one.long ?? one.name}`} <b>
            ${format(one.values[place])}${unit}</b></span>`)}
          <span>${under === null ? "now" : when(place)}</span></span>`}
        ${controls}
        <button type="button" class="icon-btn" aria-pressed=${table}
          aria-label=${table ? "Show as chart" : "Show as table"}
          title=${table ? "Show as chart" : "Show as table"} onClick=${() => setTable(!table)}>
          <${Icon} name=${table ? "chart" : "table"} /></button>
      </span></div>
    ${empty
      ? html`<p class="dim nothing" style=${{ height: `${height}px` }}>${none}</p>`
      : table
        ? html`<div class="scroll" tabindex="0" style=${{ maxHeight: `${height}px` }}><table class="tight">
            <thead><tr><th>Time</th>
              ${series.map((one) => html`<th class="r">${one.long ?? one.name}</th>`)}</tr></thead>
            <tbody>${rows.map((i) => html`<tr key=${times[i]}><td>${when(i)}</td>${series.map((one) => html`
              <td class="r">${format(one.values[i])}${unit}</td>`)}</tr>`)}</tbody></table></div>`
        : html`<${Lines} times=${times} series=${series} height=${height} format=${format} max=${max}
          onCursor=${setUnder}
          label=${`${title}, ${side}. Now ${series.map((one) =>
            `${one.name} ${format(one.values.at(-1))}${unit}`).join(", ")}.`} />`}
  </section>`;
}

/** A line that shows shape only; the number stands above it. */
export function Spark({ values }) {
  const known = values.filter((v) => v != null);
  if (known.length < 2) return html`<div class="spark"></div>`;
  const [low, high] = [Math.min(...known), Math.max(...known)];
  const room = (high - low) * 0.15;
  const y = (v) => (high === low ? 19 : 19 - ((v - low + room) / (high - low + 2 * room)) * 18);
  const path = values.map((v, i) =>
    (v == null ? "" : `${i && values[i - 1] != null ? "L"
      : "M"}${((i / (values.length - 1)) * 120).toFixed(1)} ${y(v).toFixed(1)}`)).join("");
  return html`<div class="spark" aria-hidden="true"><svg viewBox="0 0 120 20" preserveAspectRatio="none">
    <path class="l1" vector-effect="non-scaling-stroke" d=${path} /></svg></div>`;
}

/** The values of one metric for the whole cluster, in the order of `t`: its first series. */
export const total = (answer, id) => answer.series.find((one) => one.id === id)?.v ?? [];
