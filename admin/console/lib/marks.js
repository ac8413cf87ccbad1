// The small signs: icons, marks of a state, wind barbs, meters, replicas, subjects.

import { html, useEffect, useRef } from "../vendor/preact.js";
import * as format from "./format.js";

// 16 px grid, 1.4 px lines, one path each.
const ICONS = {
  search: "M7 2.7a4.3 4.3 0 1 0 0 8.6 4.3 4.3 0 0 0 0-8.6M10.3 10.3l3.5 3.5",
  eye: "M1.5 8S4 3.5 8 3.5 14.5 8 14.5 8 12 12.5 8 12.5 1.5 8 1.5 8M8 6a2 2 0 1 0 0 4 2 2 0 0 0 0-4",
  copy: "M5.5 5.5h8v8h-8zM10.5 3.4V2.5h-8v8h.9",
  check: "m3 8.6 3.2 3.2L13 4.8",
  plus: "M8 3v10M3 8h10",
  x: "m4 4 8 8M12 4l-8 8",
  more: "M3 7.5v1M8 7.5v1M13 7.5v1",
  down: "M8 2.5v8M4.8 7.6 8 10.8l3.2-3.2M3 13.5h10",
  go: "M3 8h9.5M9 4.5 12.5 8 9 11.5",
  theme: "M8 2.5a5.5 5.5 0 1 0 0 11 5.5 5.5 0 1 0 0-11M8 3.2v9.6M9.4 3.4v9.2M10.8 4.1v7.8M12.2 5.3v5.4",
  table: "M2.5 3.5h11v9h-11zM2.5 6.5h11M2.5 9.5h11M6.5 6.5v6",
  chart: "M2.5 2.5v11h11M5 10.5 7.5 7l2.2 1.8L13 4.5",
  retry: "M13 8a5 5 0 1 1-1.6-3.7M13.2 2.3v2.6h-2.6",
  lock: "M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 0 1 5 0v2",
  edit: "m3 13 .6-2.8L10.8 3l2.2 2.2-7.2 7.2Z",
  stream: "M2 5c2-1.8 4-1.8 6 0s4 1.8 6 0M2 10.5c2-1.8 4-1.8 6 0s4 1.8 6 0",
  consumer: "M2.5 3.5h11M2.5 6.5h7M2.5 9.5h4M11.5 8v5.5M9 11l2.5 2.5L14 11",
  account: "M2.5 13.5v-9l5.5-2 5.5 2v9M2 13.5h12M6.5 13.5v-3.5h3v3.5",
  message: "M2.5 3.5h11v9h-11zM2.5 4l5.5 4.5L13.5 4",
  node: "M2.5 3h11v4h-11zM2.5 9h11v4h-11zM5 5h.1M5 11h.1",
  log: "M3 3.5h10M3 6.5h6.5M3 9.5h8.5M3 12.5h5",
  gear: "M2.5 5h6M12 5h1.5M2.5 11H4M7.5 11h6M10.2 3.3a1.7 1.7 0 1 0 0 3.4 1.7 1.7 0 0 0 0-3.4M5.7 9.3a1.7 1.7 0 1 0 0 3.4 1.7 1.7 0 0 0 0-3.4",
  play: "M5 3.5v9l7-4.5Z",
  pause: "M5.5 3.5v9M10.5 3.5v9",
  plug: "M5.5 2.5v3M10.5 2.5v3M4 5.5h8v2.5a4 4 0 0 1-8 0ZM8 12v2",
  keys: "M1.5 4h13v8h-13zM4 6.7h.1M6.7 6.7h.1M9.3 6.7h.1M12 6.7h.1M5 9.5h6",
  trash: "M3 4.5h10M6 4.5V3h4v1.5M4.5 4.5l.6 8.5h5.8l.6-8.5M7 7v3.5M9 7v3.5",
};

export const Icon = ({ name }) => html`
  <span class="i" aria-hidden="true"><svg viewBox="0 0 16 16"><path d=${ICONS[name]} /></svg></span>`;

// [path, filled] on a 10 px grid. The shape carries the state, colour only repeats it.
const MARKS = {
  ok: ["M5 1.4a3.6 3.6 0 1 0 0 7.2 3.6 3.6 0 0 0 0-7.2", true],
  off: ["M5 1.5a3.5 3.5 0 1 0 0 7 3.5 3.5 0 0 0 0-7", false],
  warn: ["M5 .7 9.7 9.3H.3Z", true],
  bad: ["M1.4 1.4l7.2 7.2M8.6 1.4 1.4 8.6", false, 2.2],
  busy: ["M5 1.2A3.8 3.8 0 1 1 1.2 5", false, 1.7],
  pause: ["M3 1.5v7M7 1.5v7", false, 2],
  done: ["m1 5.4 2.8 2.8L9 2.2", false, 1.8],
  info: ["M5 4.3v5M5 .9v.6", false, 2],
  lock: ["M1.5 4.5h7V9h-7zM3 4.5V3a2 2 0 0 1 4 0v1.5", false],
};

export function Mark({ kind }) {
  const [path, filled, width = 1.4] = MARKS[kind] ?? MARKS.info;
  return html`<span class="mark" aria-hidden="true"><svg viewBox="0 0 10 10"><path d=${path}
    fill=${filled ? "currentColor" : "none"} stroke=${filled ? "none" : "currentColor"}
    stroke-width=${width} stroke-linecap="round" stroke-linejoin="round" /></svg></span>`;
}

/** A mark with its words; `box` where the state is what the panel is about. */
export const Pill = ({ kind, box, children }) => html`
  <span class=${`pill ${kind}${box ? " box" : ""}`}><${Mark} kind=${kind} />${children}</span>`;

export function Barb({ perSecond }) {
  const wind = format.feathers(perSecond);
  const words = wind ? `about ${format.rate(perSecond)} per second` : "calm";
  if (!wind) {
    return html`<span class="barb" title=${words}><svg viewBox="0 0 34 13" aria-hidden="true">
      <circle cx="27" cy="9" r="2.5" /></svg></span>`;
  }
  let x = 29;
  const paths = [html`<path d="M1 11.5h28" />`];
  if (wind.pennant) {
    paths.push(html`<path class="f" d=${`M${x} 11.5l3.6-10L${x - 5} 11.5Z`} />`);
    x -= 9;
  }
  for (let i = 0; i < wind.feathers; i += 1, x -= 4.5) {
    paths.push(html`<path d=${`M${x} 11.5l3.6-10`} />`);
  }
  // A half feather alone stands off the end, so that it is not taken for a whole one.
  if (wind.half) paths.push(html`<path d=${`M${x === 29 ? 24.5 : x} 11.5l1.9-5.2`} />`);
  return html`<span class="barb" title=${words}><svg viewBox="0 0 34 13" aria-hidden="true">${paths}</svg></span>`;
}

export const Rate = ({ perSecond }) => (perSecond == null
  ? html`<span class="dim">–</span>`
  : html`<span class="rate"><${Barb} perSecond=${perSecond} /><span>${format.rate(perSecond)}</span></span>`);

/** A subject with quiet dots and loud wildcards. */
export function Subject({ value, box }) {
  const parts = value.split(".").flatMap((part, i) => [
    i > 0 && html`<i>.</i>`,
    part === "*" || part === ">" ? html`<b>${part}</b>` : part,
  ]);
  return html`<span class=${box ? "subj box" : "subj"}>${parts}</span>`;
}

/** Use of a limit, in percent; `plain` for a mere share. The number always stands beside it. */
export const Meter = ({ value, wide, plain }) => html`
  <span class=${`meter ${plain ? "" : value >= 95 ? "bad" : value >= 85 ? "warn" : ""} ${wide ? "wide" : ""}`}
    role="img" aria-label=${`${Math.round(value)} percent${plain ? "" : " used"}`}>
    <i style=${{ width: `${Math.min(100, value)}%` }}></i></span>`;

const REPLICAS = {
  leader: ["leader", "ink-2", "M.5.5h8v8h-8z", true],
  current: ["in step", "ink-2", "M1 1h7v7H1z", false],
  behind: ["behind", "warn", "M1 1h7v7H1zM1 4.5h7M1 6h7M1 7.3h7", false],
  gone: ["not answering", "bad", "M1 1l7 7M8 1 1 8", false],
};

/** One square for each replica; `states` are keys of REPLICAS. */
export const Replicas = ({ states }) => html`
  <span class="reps" role="img" aria-label=${states.map((state) => REPLICAS[state][0]).join(", ")}>
    ${states.map((state) => {
      const [, colour, path, filled] = REPLICAS[state];
      return html`<svg viewBox="0 0 9 9" style=${{ color: `var(--${colour})` }}><path d=${path}
        fill=${filled ? "currentColor" : "none"} stroke=${filled ? "none" : "currentColor"}
        stroke-width="1.3" /></svg>`;
    })}
  </span>`;

/** The same of a stream as lists have it. */
export const Peers = ({ of }) => of.peers.length > 0 && html`<${Replicas} states=${of.peers.map((peer) =>
  (peer.name === of.leader ? "leader" : peer.current ? "current" : peer.lag > 0 ? "behind" : "gone"))} />`;

export const Logo = () => html`
  <svg viewBox="0 0 22 22" fill="none" stroke="currentColor" stroke-width="2.1" stroke-linecap="round"
    stroke-linejoin="round" aria-hidden="true">
    <path d="M2 17.5h13.5L20 4.5M10.5 17.5 15 4.5M5.8 17.5 8.2 10.5" /></svg>`;

/** A weather map without wind: stands above what is empty. */
export const Calm = () => html`
  <svg class="calm" width="416" height="44" viewBox="0 0 416 44" fill="none" stroke="currentColor"
    stroke-width="1.3" aria-hidden="true">
    ${Array.from({ length: 39 }, (_, i) => {
      const line = Math.floor(i / 13);
      return html`<circle cx=${6 + (i % 13) * 33 + (line % 2) * 16} cy=${6 + line * 16} r="2.6" />`;
    })}
  </svg>`;

/** A field of wind barbs that fills its box; the only decoration there is. */
export function Wind() {
  const box = useRef(null);
  useEffect(() => {
    const draw = () => box.current && paintWind(box.current);
    const watch = new ResizeObserver(draw);
    watch.observe(box.current);
    const leave = onTheme(draw);
    return () => {
      watch.disconnect();
      leave();
    };
  }, []);
  return html`<div class="wind" aria-hidden="true"><canvas ref=${box}></canvas></div>`;
}

/** Calls `draw` whenever the colours change, for what the style sheet does not reach. */
export function onTheme(draw) {
  const system = matchMedia("(prefers-color-scheme: dark)");
  const watch = new MutationObserver(draw);
  watch.observe(document.documentElement, { attributeFilter: ["data-theme"] });
  system.addEventListener("change", draw);
  return () => {
    watch.disconnect();
    system.removeEventListener("change", draw);
  };
}

function paintWind(canvas) {
  const { clientWidth: width, clientHeight: height } = canvas;
  const sharp = devicePixelRatio;
  canvas.width = width * sharp;
  canvas.height = height * sharp;
  const pen = canvas.getContext("2d");
  pen.scale(sharp, sharp);
  pen.strokeStyle = pen.fillStyle = getComputedStyle(canvas).color;
  pen.lineWidth = 1.3;
  pen.lineCap = "round";
  const line = (...points) => {
    pen.beginPath();
    points.forEach(([x, y], i) => (i ? pen.lineTo(x, y) : pen.moveTo(x, y)));
    pen.stroke();
  };
  for (let row = 0; row * 58 < height + 60; row += 1) {
    for (let column = 0; column * 58 < width + 60; column += 1) {
      const [x, y] = [40 + column * 58 + (row % 2) * 29, 36 + row * 58];
      const turn = Math.sin(x / 310 + y / 520) * 42 + Math.cos(y / 260 - x / 700) * 26 - 28;
      const force = Math.max(0,
        1.1 + 2.5 * Math.sin(x / 420 - 0.6) * Math.cos(y / 330 + x / 900) + (y / height) * 1.2);
      pen.save();
      pen.translate(x, y);
      pen.rotate((turn * Math.PI) / 180);
      pen.beginPath();
      pen.arc(0, 0, force < 0.25 ? 2.8 : 1.7, 0, 7);
      if (force < 0.25) pen.stroke();
      else {
        pen.fill();
        line([0, 0], [30, 0]);
        const whole = Math.floor(force);
        for (let i = 0; i < whole; i += 1) line([30 - i * 5, 0], [34 - i * 5, -11]);
        const at = whole ? 30 - whole * 5 : 25;
        if (force - whole > 0.5) line([at, 0], [at + 2, -5.5]);
      }
      pen.restore();
    }
  }
}
