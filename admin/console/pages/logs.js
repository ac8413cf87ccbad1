// The server's log: to find the moment, then the line.

import { html, useEffect, useLayoutEffect, useRef, useState } from "../vendor/preact.js";
import { Problem, get, listen, returns, useData } from "../lib/api.js";
import { download } from "../lib/download.js";
import { moment, plural, whole } from "../lib/format.js";
import { Icon } from "../lib/marks.js";
import { Copy, Head, Note, Trouble, localTime, useTitle, zone } from "../lib/parts.js";
import { refine } from "../lib/route.js";

const LEVELS = [["", "Info and above"], ["WRN", "Warnings and errors"], ["ERR", "Errors"],
  ["DBG", "Everything, with debug"]];
const RANK = { TRC: 0, DBG: 1, INF: 2, WRN: 3, ERR: 4, FTL: 5 };
const AMOUNTS = [500, 2000, 5000];

const BOOTS = [["", "This start"], ["-1", "Previous start"], ["-2", "The start before that"]];

const keyOf = (line) => `${line.node} ${line.id} ${line.t}`;
const asText = (line) =>
  (line.dropped ? `… ${line.dropped} lines dropped`
    : `${new Date(line.t).toISOString()} [${line.level}] ${line.node} ${line.component}: ${line.text}`);

export default function Logs({ query }) {
  useTitle("Logs");
  const { level = "", component = "", q = "", node = "", boot = "", lines: amount = "500" } = query;
  const most = Number(amount);
  const nodes = useData("nodes", {}, 30000).data?.items ?? [];
  const [asked, askAgain] = useState(0);
  const [state, setState] = useState({ lines: null, components: [], dropped: 0, problem: null });
  const [following, follow] = useState(true);
  const [fresh, setFresh] = useState(0);
  const box = useRef(null);
  const now = useRef(null);
  now.current = { following };

  useEffect(() => {
    const stop = new AbortController();
    // Lines that come while the older ones are on their way wait, so that none is lost or doubled.
    const early = [];
    let ready = false;
    const add = (events) => {
      if (!ready) {
        early.push(...events);
        return;
      }
      const fresh = events.filter((line) => line.dropped || wanted(line, { level, component, q }));
      setState((old) => {
        const known = new Set(old.lines.map(keyOf));
        const more = fresh.map((line) => ({ t: old.lines.at(-1)?.t ?? Date.now(), ...line }));
        // Lines of other nodes come a little later than their time.
        const lines = [...old.lines, ...more.filter((line) => !known.has(keyOf(line)))].sort((a, b) => a.t - b.t);
        return { ...old, lines: lines.slice(-most) };
      });
      if (!now.current.following) setFresh((n) => n + fresh.length);
    };
    const leave = boot ? null : listen("logs", ["log"], add, { node });
    const ask = async () => {
      try {
        const answer = await get("logs", { level, component, q, node, boot, limit: most }, stop.signal);
        setState({ ...answer, lines: answer.items, problem: null });
        ready = true;
        if (early.length) add(early);
      } catch (problem) {
        if (stop.signal.aborted) return;
        if (!(problem instanceof Problem)) throw problem;
        setState((old) => ({ ...old, problem }));
      }
    };
    const timer = setTimeout(ask, state.lines ? 250 : 0);
    return () => {
      clearTimeout(timer);
      stop.abort();
      leave?.();
    };
  }, [level, component, q, node, boot, most, asked, returns.value]);

  const { lines, problem, components } = state;
  useLayoutEffect(() => {
    if (following && box.current) box.current.scrollTop = box.current.scrollHeight;
  }, [lines, following]);
  const onScroll = () => {
    const atEnd = box.current.scrollHeight - box.current.scrollTop - box.current.clientHeight < 30;
    if (atEnd !== following) follow(atEnd);
    if (atEnd) setFresh(0);
  };
  const text = (lines ?? []).map(asText).join("\n");
  const jump = (t) => {
    follow(false);
    [...box.current.querySelectorAll("[data-t]")].find((row) =>
      Number(row.dataset.t) >= t)?.scrollIntoView({ block: "start" });
  };
  return html`<${Head} title="Logs"
    acts=${html`<button class="btn s" onClick=${() => askAgain(asked + 1)}><${Icon} name="retry" />Refresh</button>
      <${Copy} text=${text} label="Copy" />
      <button class="btn s" disabled=${!lines} onClick=${() => download("gust.log", `${text}\n`)}>
        <${Icon} name="down" />Download</button>`} />
    ${state.partial?.length > 0 && html`<div class="above">
      <${Note} kind="warn" title=${`${state.partial.join(", ")} did not answer.`}>Their lines are missing.<//></div>`}
    <div class=${nodes.length > 1 ? "sheet of-nodes" : "sheet"}>
      <div class="tools">
        ${nodes.length > 1 && html`<select class="s" aria-label="Node" value=${node}
          onChange=${(event) => refine({ node: event.target.value })}><option value="">All nodes</option>
          ${nodes.map((one) => html`<option value=${one.name}>${one.name}</option>`)}</select>`}
        <select class="s" aria-label="Start" value=${boot} onChange=${(event) => refine({ boot: event.target.value })}>
          ${BOOTS.map(([value, words]) => html`<option value=${value}>${words}</option>`)}</select>
        <select class="s" aria-label="Level" value=${level}
          onChange=${(event) => refine({ level: event.target.value })}>
          ${LEVELS.map(([value, words]) => html`<option value=${value}>${words}</option>`)}</select>
        <select class="s" aria-label="Component" value=${component}
          onChange=${(event) => refine({ component: event.target.value })}><option value="">All components</option>
          ${components.map((one) => html`<option value=${one}>${one}</option>`)}</select>
        <select class="s" aria-label="Lines" value=${amount}
          onChange=${(event) => refine({ lines: event.target.value })}>
          ${AMOUNTS.map((n) => html`<option value=${n}>${whole(n)} lines</option>`)}</select>
        <div class="filter"><${Icon} name="search" />
          <input class="s" type="search" aria-label="Find in logs" placeholder="Find text" value=${q}
            spellcheck=${false} onInput=${(event) => refine({ q: event.target.value })} />
              <kbd aria-hidden="true">/</kbd></div>
        <span class="grow"></span>
        <button class="btn s following" aria-pressed=${following} hidden=${Boolean(boot)}
          onClick=${() => { follow(!following); setFresh(0); }}><${Icon} name=${following ? "pause" : "play"} />
          ${following ? "Following" : fresh ? `Follow, ${whole(fresh)} new` : "Follow"}</button></div>
      ${problem && !lines && html`<${Trouble} error=${problem} what="The log" />`}
      ${lines?.length > 1 && html`<${Histogram} lines=${lines} onPick=${jump} />`}
      ${lines && html`<div class="log" tabindex="0" role="log" aria-label="Log lines" aria-live="off" ref=${box}
        onScroll=${onScroll}>
        ${lines.map((line) => html`
          <${Line} key=${keyOf(line)} line=${line} find=${q} local=${localTime.value} />`)}
        ${!lines.length && html`<div class="gap">No line matches. Widen the level or clear the text.</div>`}</div>
      <div class="foot"><span>${plural(lines.filter((line) => line.id).length, "line")}</span>
        ${state.dropped > 0 && html`<span>${plural(state.dropped, "older line")} no longer kept</span>`}
        <span>Newest at the bottom, ${zone()}</span></div>`}
    </div>`;
}

function wanted(line, { level, component, q }) {
  return RANK[line.level] >= RANK[level || "INF"] && (!component || line.component === component)
    && line.text.toLowerCase().includes(q.toLowerCase());
}

const KIND = { WRN: "W", ERR: "E", FTL: "E" };

function Line({ line, find, local }) {
  if (line.dropped) return html`
    <div class="gap">${plural(line.dropped, "line")} dropped here, the reader was too slow</div>`;
  return html`<div class=${KIND[line.level] ?? ""} data-t=${line.t}>
    <time datetime=${new Date(line.t).toISOString()}>${moment(line.t, local).exact}</time>
    <span class="lv">${line.level}</span>
    <span class="cp"><span class="nd">${`${line.node} `}</span>${line.component}</span>
    <span class="ms">${found(line.text, find)}</span></div>`;
}

/** The text with what was searched for marked. */
function found(text, find) {
  if (!find) return text;
  const parts = [];
  const [lower, word] = [text.toLowerCase(), find.toLowerCase()];
  let end = 0;
  for (let at = lower.indexOf(word); at >= 0; at = lower.indexOf(word, end)) {
    parts.push(text.slice(end, at), html`<mark>${text.slice(at, at + word.length)}</mark>`);
    end = at + word.length;
  }
  return [...parts, text.slice(end)];
}

const BARS = 60;

/** How many lines came when; a click goes there. */
function Histogram({ lines, onPick }) {
  const dated = lines.filter((line) => line.t);
  const [first, last] = [dated[0].t, dated.at(-1).t];
  const width = Math.max(1000, (last - first + 1) / BARS);
  const bars = Array.from({ length: BARS }, () => ({ all: 0, loud: 0 }));
  for (const line of dated) {
    const bar = bars[Math.min(BARS - 1, Math.floor((line.t - first) / width))];
    bar.all += 1;
    if (RANK[line.level] > 2) bar.loud += 1;
  }
  const most = Math.max(...bars.map((bar) => bar.all));
  const height = (n) => (n ? Math.max(2, (n / most) * 24) : 0);
  const label = (i) => moment(first + i * width, localTime.value).minute;
  const click = (event) => {
    const space = event.currentTarget.getBoundingClientRect();
    onPick(first + Math.floor(((event.clientX - space.left) / space.width) * BARS) * width);
  };
  return html`<div class="cell hist"><svg viewBox="0 0 600 24" preserveAspectRatio="none" role="img"
      aria-label=${`Lines over time, from ${label(0)} to ${label(BARS)}, at most ${whole(most)} in one bar`}
      onClick=${click}>
      ${bars.map((bar, i) => html`<path class="all" d=${`M${i * 10 + 1} 24v${-height(bar.all)}h8V24Z`} />
        ${bar.loud > 0 && html`<path class="loud" d=${`M${i * 10 + 1} 24v${-height(bar.loud)}h8V24Z`} />`}`)}</svg>
    <div class="row small dim"><span class="grow">${label(0)}</span><span>${label(BARS)}</span></div></div>`;
}
