// Search and commands, and the list of keys. Loaded when first asked for.

import { html, render, useEffect, useRef, useState } from "../vendor/preact.js";
import { Problem, get, mayChange, mayStore } from "./api.js";
import { rate } from "./format.js";
import { Barb, Icon } from "./marks.js";
import { ask } from "./parts.js";
import { go, to } from "./route.js";

// Icon, words, keys, address, whether it changes something.
const PLACES = [
  ["stream", "Streams", "G S", to`streams`], ["consumer", "Consumers", "G C", to`consumers`],
  ["message", "Messages", "G M", to`messages`], ["chart", "Insights", "G I", to`insights`],
  ["log", "Logs", "G L", to`logs`], ["account", "Accounts", "G A", to`accounts`],
  ["plug", "Connections", "", to`connections`], ["node", "Cluster", "", to`cluster`],
  ["log", "Alerts", "", to`alerts`], ["keys", "Audit", "", to`audit`], ["gear", "Settings", "G ,", to`settings`],
];
const ACTS = [["plus", "Create a stream", "", to`streams/new`], ["plus", "Create a consumer", "", to`consumers/new`],
  ["play", "Publish a message", "", to`messages?tab=publish`],
  ["play", "Send a request", "", to`messages?tab=request`]];

async function find(text, stop) {
  const [streams, consumers] = await Promise.all(["streams",
    "consumers"].map((list) => get(list, { q: text, limit: 6 }, stop)));
  return [
    ...streams.items.map((one) => ["stream", one.name, one.account, to`streams/${one.account}/${one.name}`]),
    ...consumers.items.map((one) =>
      ["consumer", one.name, `of ${one.stream}`, to`consumers/${one.account}/${one.stream}/${one.name}`]),
  ];
}

function Palette({ close }) {
  const box = useRef(null);
  const [text, setText] = useState("");
  const [found, setFound] = useState([]);
  const [at, setAt] = useState(0);
  useEffect(() => box.current.showModal(), []);
  useEffect(() => {
    if (!text.trim()) {
      setFound([]);
      return undefined;
    }
    const stop = new AbortController();
    const timer = setTimeout(() => find(text.trim(), stop.signal).then(setFound, (error) => {
      if (!(error instanceof Problem) && error.name !== "AbortError") throw error;
    }), 120);
    return () => {
      clearTimeout(timer);
      stop.abort();
    };
  }, [text]);
  const hit = ([, words]) => words.toLowerCase().includes(text.trim().toLowerCase());
  const groups = [["Found", found], ["Go to", PLACES.filter(hit)],
    ["Do", mayChange.value ? ACTS.filter((act) => (mayStore.value || act[0] !== "plus") && hit(act))
      : []]].filter(([, all]) => all.length);
  const all = groups.flatMap(([, items]) => items);
  const now = Math.min(at, all.length - 1);
  useEffect(() => box.current.querySelector("[aria-selected=true]")?.scrollIntoView({ block: "nearest" }),
    [now, all.length]);
  const open = (address) => {
    close();
    go(address);
  };
  const onKey = (event) => {
    if (event.key === "ArrowDown") setAt((now + 1) % all.length);
    else if (event.key === "ArrowUp") setAt((now + all.length - 1) % all.length);
    else if (event.key === "Enter" && all[now]) open(all[now][3]);
    else return;
    event.preventDefault();
  };
  let i = -1;
  return html`<dialog class="pal" ref=${box} aria-label="Search or run a command" onClose=${close}
    onClick=${(event) => event.target === box.current && box.current.close()}>
    <input type="text" role="combobox" aria-expanded="true" aria-controls="found"
      aria-activedescendant=${all.length ? `found-${now}` : undefined} aria-label="Search or run a command"
      placeholder="Stream, consumer, subject, page or command" autocomplete="off" spellcheck=${false} autofocus
      value=${text} onInput=${(event) => { setText(event.target.value); setAt(0); }} onKeyDown=${onKey} />
    <div id="found" role="listbox" aria-label="Results" class="results">
      ${groups.map(([title, items]) =>
        html`<div role="group" aria-label=${title}><div class="h" aria-hidden="true">${title}</div>
      ${items.map(([icon, words, more, address]) => {
        i += 1;
        return html`<div role="option" id=${`found-${i}`} aria-selected=${i === now} onClick=${() => open(address)}>
          <${Icon} name=${icon} /><span class="cut">${words}</span>
          <span class="small mid nw">
            ${/^G .$/.test(more) ? more.split(" ").map((key) => html`<kbd>${key}</kbd> `) : more}</span></div>`;
      })}</div>`)}</div>
    ${!all.length && html`<p class="none" role="status">Nothing is called “${text}”. Try part of a subject.</p>`}
    <footer><span><kbd>↑</kbd> <kbd>↓</kbd> choose</span><span><kbd>Enter</kbd> open</span>
      <span><kbd>Esc</kbd> close</span></footer></dialog>`;
}

export function openPalette() {
  if (document.querySelector("dialog[open]")) return;
  const before = document.activeElement;
  const place = document.body.appendChild(document.createElement("div"));
  const close = () => {
    render(null, place);
    place.remove();
    before?.focus?.();
  };
  render(html`<${Palette} close=${close} />`, place);
}

const KEYS = [
  ["Ctrl K", "Search or run a command"], ["/", "Filter this page"], ["J K", "Next, previous row"],
  ["Enter", "Open the row"], ["G S", "Go to Streams: G and the first letter"],
  ["T", "Switch between UTC and local time"], [".", "Pause live updates"], ["?", "This list"],
];

export const openKeys = () => ask({
  title: "Keyboard",
  body: html`<dl class="kv">
    ${KEYS.map(([keys, words]) => html`<dt>${keys.split(" ").map((key) => html`<kbd>${key}</kbd> `)}</dt>
      <dd>${words}</dd>`)}</dl>
    <h3>Reading wind barbs</h3>
    <p>Each feather is a factor of ten. Half a feather means three times more, a pennant stands for five
      feathers.</p>
    <div class="row wrap barbs">
      ${[0, 1, 40, 1200, 12000,
        131000].map((n) => html`
          <span class="row"><${Barb} perSecond=${n} /><span>${n ? `${rate(n)}/s` : "calm"}</span></span>`)}</div>`,
});
