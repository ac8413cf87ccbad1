// The frame around every page: who is here, where one can go, whether the numbers are live.

import { html, render, signal, useEffect, useState } from "./vendor/preact.js";
import { call, followPulse, get, isOperator, link, loadSession, paused, pulse, runtime, session, system,
  useData } from "./lib/api.js";
import { bytes, percent, rate, whole } from "./lib/format.js";
import { Icon, Logo, Mark } from "./lib/marks.js";
import { Clock, Dialogs, Note, Toasts, Void, ask, attempt, localTime, toast, zone } from "./lib/parts.js";
import { match, route, to, watchLinks } from "./lib/route.js";

// Pattern, module below pages/, tab it belongs to.
const PAGES = [
  ["", "overview", "Overview"],
  ["accounts", "accounts", "Accounts"],
  ["new-account", "account", "Accounts"],
  ["accounts/:account", "account", "Accounts"],
  ["streams", "streams", "Streams"],
  ["streams/new", "stream-form", "Streams"],
  ["streams/:account/:stream", "stream", "Streams"],
  ["streams/:account/:stream/edit", "stream-form", "Streams"],
  ["consumers", "consumers", "Consumers"],
  ["consumers/new", "consumer-form", "Consumers"],
  ["consumers/:account/:stream/:consumer", "consumer", "Consumers"],
  ["consumers/:account/:stream/:consumer/edit", "consumer-form", "Consumers"],
  ["messages", "messages", "Messages"],
  ["insights", "insights", "Insights"],
  ["logs", "logs", "Logs"],
  ["connections", "connections", "Connections"],
  ["cluster", "cluster", "Cluster"],
  ["alerts", "alerts", "Alerts"],
  ["audit", "audit", "Audit"],
  ["settings", "settings", "Settings"],
];

// What you own, how it runs, how it is set up.
const TABS = [["Overview", "Accounts", "Streams", "Consumers", "Messages"],
  ["Insights", "Logs", "Connections", "Cluster", "Alerts", "Audit"], ["Settings"]];
const addressOf = (tab) => (tab === "Overview" ? to`` : to`${tab.toLowerCase()}`);

// ── Theme ──

const THEME = "gust-theme";
const theme = signal(localStorage.getItem(THEME));

function showTheme() {
  if (theme.value) document.documentElement.dataset.theme = theme.value;
}

function switchTheme() {
  const dark = theme.value ? theme.value === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  theme.value = dark ? "light" : "dark";
  localStorage.setItem(THEME, theme.value);
  showTheme();
}

// ── Top and bottom ──

async function logOut() {
  await attempt("Still logged in", async () => {
    await call("DELETE", "session");
    await loadSession();
  });
}

/** Asks again when something was changed, and often while an operation runs. */
function useRuntime() {
  const runs = !["ready", "disabled", "failed"].includes(runtime.value?.phase);
  useEffect(() => {
    const stop = new AbortController();
    let timer = null;
    const look = async () => {
      runtime.value = await get("runtime", {}, stop.signal).catch(() => runtime.peek());
      if (runs && !stop.signal.aborted) timer = setTimeout(look, 500);
    };
    look();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [runs, runs || pulse.value?.revision]);
}

const unarchive = () => attempt("Still archived", async () => {
  runtime.value = await call("POST", "runtime/actions/unarchive");
});

const Archived = ({ by, at }) => html`<div class="above">
  <${Note} kind="lock" tone="" title=${html`Archived by ${by} on <${Clock} at=${at} as="date" />.`}
    acts=${isOperator.value && html`<button class="btn s" onClick=${unarchive}>Restore</button>`}>
    You can look at everything. Changes are refused until it is restored. Clients are not affected.<//></div>`;

function Top({ tab }) {
  useRuntime();
  const { data: facts, reload } = useData("system", {}, 60000);
  useEffect(() => { if (facts) reload(); }, [runtime.value?.phase]);
  useEffect(() => { system.value = facts; }, [facts]);
  const alerts = useData("alerts", {}, 15000).data?.items ?? [];
  const stuck = alerts.filter((alert) => alert.id.startsWith("stuck:")).length;
  const { user, server_name: server } = session.value;
  useEffect(() => {
    const now = document.querySelector(".tabs [aria-current]");
    if (now) now.parentNode.scrollLeft = now.offsetLeft - 60;
  }, [tab]);
  return html`<header class="top">
    <div class="top-a">
      <a class="brand" href=${to``}><${Logo} />Gust</a><span class="where"><b>${facts?.cluster || server}</b></span>
      <button class="find" onClick=${openPalette} aria-keyshortcuts="Control+K"><${Icon} name="search" />
        <span>Search or run a command</span><kbd aria-hidden="true">Ctrl K</kbd></button>
      <button class="icon-btn" onClick=${switchTheme} aria-label="Switch theme" title="Switch theme">
        <${Icon} name="theme" /></button>
      <button class="icon-btn keys" onClick=${openKeys} aria-label="Keyboard shortcuts" title="Keyboard shortcuts  ?">
        <${Icon} name="keys" /></button>
      <button class="who" popovertarget="me"><b>${user.name}</b><span>${user.role}</span></button>
      <div class="menu" id="me" popover="auto" onClick=${(event) => event.currentTarget.hidePopover()}>
        <button onClick=${openKeys}><${Icon} name="keys" />Keyboard shortcuts</button>
        ${user.source === "console" && html`<a href=${to`settings`}><${Icon} name="lock" />Change password</a>`}
        <hr /><button onClick=${logOut}><${Icon} name="go" />Log out</button></div>
    </div>
    <nav class="tabs" aria-label="Pages">
      ${TABS.map((group, i) => [
        i > 0 && html`<span class="gap"></span>`,
        ...group.map((name) => html`<a href=${addressOf(name)} aria-current=${name === tab ? "page" : undefined}>
          ${name}
          ${name === "Alerts" && alerts.length > 0 && html`<span class="count bad">${alerts.length}</span>`}
          ${name === "Consumers" && stuck > 0
            && html`<span class="count bad" title=${`${stuck} stuck`}>${stuck}</span>`}</a>`),
      ])}
    </nav></header>`;
}

function Now() {
  const [now, setNow] = useState(Date.now());
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  return html`<span class="p"><b><${Clock} at=${now} /></b> ${zone()}</span>`;
}

function Status() {
  const beat = pulse.value;
  const { up, since } = link.value;
  const used = beat?.max_storage > 0 ? (beat.storage / beat.max_storage) * 100 : 0;
  const live = paused.value
    ? html`<${Mark} kind="pause" /><b>Updates paused</b>`
    : up || !since
      ? html`<${Mark} kind=${up ? "ok" : "busy"} /><b>${up ? "Live" : "Connecting"}</b>`
      : html`<${Mark} kind="warn" /><b>Not live</b> since <${Clock} at=${since} />`;
  return html`<footer class="status" aria-label="Status line">
    <span role="status">${live}</span>
    ${beat && html`
      <a href=${to`cluster`}>Nodes <b>${beat.nodes_up} of ${beat.nodes}</b></a>
      <span>In <b>${rate(beat.in_msgs_per_s)}/s</b></span><span>Out <b>${rate(beat.out_msgs_per_s)}/s</b></span>
      <a class="p" href=${to`connections`}>Connections <b>${whole(beat.connections)}</b></a>
      <a class="p" href=${to`insights`}>Stored <b>${bytes(beat.storage)}
        ${used >= 1 && `, ${percent(used)}`}</b></a>`}
    <span class="grow"></span><span class="p mid-off">Gust ${session.value.version}</span><${Now} /></footer>`;
}

// ── Keyboard ──

const palette = () => import("./lib/palette.js");
const notLoaded = () => toast("That did not load", "The server may be restarting. Try again in a moment.", "bad");
const openPalette = () => palette().then((module) => module.openPalette(), notLoaded);
const openKeys = () => palette().then((module) => module.openKeys(), notLoaded);

const LETTERS = { o: "", a: "accounts", s: "streams", c: "consumers", m: "messages", i: "insights", l: "logs",
  ",": "settings" };
let awaitingPage = 0;

function onKey(event) {
  const ctrl = event.ctrlKey || event.metaKey;
  if (session.value?.state !== "open") return;
  if (ctrl && event.key.toLowerCase() === "k") {
    event.preventDefault();
    openPalette();
    return;
  }
  const typing = event.target.closest?.("input, textarea, select, [contenteditable]");
  if (typing || ctrl || event.altKey || document.querySelector("dialog[open]")) return;
  if (Date.now() - awaitingPage < 900 && event.key in LETTERS) {
    awaitingPage = 0;
    document.querySelector(`.tabs a[href="${to``}${LETTERS[event.key]}"]`)?.click();
  } else if (event.key === "g") awaitingPage = Date.now();
  else if (event.key === "/") {
    event.preventDefault();
    const filter = document.querySelector("main .filter input");
    if (filter) filter.focus();
    else openPalette();
  } else if (event.key === "?") openKeys();
  else if (event.key === "t") localTime.value = !localTime.value;
  else if (event.key === ".") paused.value = !paused.value;
  else if (["j", "k"].includes(event.key)) stepRow(event.key === "j" ? 1 : -1);
  else if (event.key === "Enter" && event.target === document.body) {
    document.querySelector("tr[aria-selected=true] a, tr[aria-selected=true] button")?.click();
  }
}

function stepRow(way) {
  const rows = [...document.querySelectorAll("table[data-rows] tbody tr")].filter((row) => row.offsetParent);
  if (!rows.length) return;
  const now = rows.findIndex((row) => row.getAttribute("aria-selected") === "true");
  const next = rows[Math.max(0, Math.min(rows.length - 1, now + way))];
  rows[now]?.removeAttribute("aria-selected");
  next.setAttribute("aria-selected", "true");
  next.scrollIntoView({ block: "nearest" });
  next.dispatchEvent(new CustomEvent("pick", { bubbles: true }));
}

// ── The page itself ──

const modules = new Map();
let arrived = false;

function Page({ found }) {
  const [module, path] = [found.page[1], route.value.path];
  const [, loaded] = useState(0);
  const ready = modules.get(module);
  useEffect(() => {
    if (modules.has(module)) return;
    import(`./pages/${module}.js`).then(
      (page) => modules.set(module, page.default),
      () => toast("The page did not load", "The server may be restarting. Reload this page.", "bad"),
    ).finally(() => loaded((n) => n + 1));
  }, [module]);
  // After a step to another page the keyboard continues at its title.
  useEffect(() => {
    if (!ready) return;
    if (!arrived) {
      arrived = true;
      return;
    }
    scrollTo(0, 0);
    document.querySelector("main h1")?.focus({ preventScroll: true });
  }, [path, Boolean(ready)]);
  return ready ? html`<${ready} key=${path} ...${found.params} query=${route.value.query} />` : null;
}

function App() {
  const who = session.value;
  if (!who) return null;
  if (who.state !== "open") return html`<${Page} found=${{ page: ["", "login"], params: {} }} />`;
  const found = match(PAGES, route.value.path);
  // Without messaging the pages of what one owns have nothing to show but the way there.
  if (runtime.value?.serving === false && TABS[0].includes(found?.page[2])) found.page = ["", "start", found.page[2]];
  return html`
    <a class="skip" href="#main"
      onClick=${(event) => { event.preventDefault(); document.getElementById("main").focus(); }}>Skip to content</a>
    <${Top} tab=${found?.page[2]} />
    <main id="main" tabindex="-1">
      ${who.plaintext && html`
        <div class="above"><${Note} kind="warn" title="This console is open to the network without TLS.">
        Passwords and contents can be read on the way. Give <code>admin</code> a <code>tls</code> block.<//></div>`}
      ${runtime.value?.archived && html`<${Archived} ...${runtime.value.archived} />`}
      ${found
        ? html`<${Page} found=${found} />`
        : html`<div class="sheet">
          <${Void} title="There is no such page" acts=${html`<a class="btn pri" href=${to``}>Overview</a>`}>
            The address may be from another version, or mistyped.<//></div>`}
    </main>
    <${Status} />`;
}

const Everything = () => html`<${App} /><${Toasts} /><${Dialogs} />`;

showTheme();
watchLinks();
// Whoever presses Ctrl K begins to type at once.
setTimeout(() => palette().catch(() => null), 2000);
document.addEventListener("keydown", onKey);
followPulse();
const start = () => loadSession().catch((error) => {
  ask({ title: error.title, body: error.message, keep: "Close", yes: "Try again", onYes: loadSession });
});
await start();
render(html`<${Everything} />`, document.body);
