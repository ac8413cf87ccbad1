// The way to the server: requests, data that keeps itself fresh, and the one event stream.

import { computed, effect, signal, useEffect, useRef, useState } from "../vendor/preact.js";

/** Where the console is served from; everything else is found from here. */
export const home = new URL("../", import.meta.url);
const API = new URL("api/v1/", home);

/** Who is here, as `GET /session` says; null until it is known. */
export const session = signal(null);
export const isOperator = computed(() => ["operator", "admin"].includes(session.value?.user?.role));
export const isAdmin = computed(() => session.value?.user?.role === "admin");

/** Settings and lifecycle, as `GET /runtime` says; null until it is known. */
export const runtime = signal(null);
export const mayChange = computed(() => isOperator.value && !runtime.value?.archived);

/** What `GET /system` says; null until it is known. */
export const system = signal(null);
const stores = computed(() => system.value?.jetstream.enabled !== false && runtime.value?.serving !== false);
/** Whether streams and consumers can be made by who is here. */
export const mayStore = computed(() => mayChange.value && stores.value);

/** Set by the reader to stop numbers from moving. */
export const paused = signal(false);

/** What the server refused, or a network that did not carry the question. */
export class Problem extends Error {
  constructor(status, body) {
    super(body.detail || body.title || "The server gave no reason.");
    this.status = status;
    this.title = body.title ?? "Not done";
    this.slug = String(body.type ?? "").split(":").at(-1);
    this.errors = body.errors ?? [];
    this.request = body.instance ?? null;
    this.retryAfter = body.retry_after_s ?? null;
  }
}

/** `path` with its parts encoded: at`accounts/${name}`. */
export const at = (texts, ...names) =>
  texts.reduce((path, text, i) => path + encodeURIComponent(names[i - 1]) + text);

export function address(path, query = {}) {
  const url = new URL(path, API);
  for (const [key, value] of Object.entries(query)) {
    if (value !== undefined && value !== null && value !== "") url.searchParams.set(key, value);
  }
  return url;
}

/**
 * One request. `match` is the ETag that a change starts from, `fresh` says that the object must be
 * new. Answers with the document, or null if there is none.
 */
export async function call(method, path, { query, body, match, fresh, signal: stop } = {}) {
  const headers = { accept: "application/json" };
  const isFile = body instanceof Blob;
  if (body !== undefined) headers["content-type"] = isFile ? "application/octet-stream" : "application/json";
  if (match) headers["if-match"] = match;
  if (fresh) headers["if-none-match"] = "*";
  let answer;
  try {
    answer = await fetch(address(path, query), {
      method,
      headers,
      signal: stop,
      body: body === undefined || isFile ? body : JSON.stringify(body),
    });
  } catch (error) {
    if (error.name === "AbortError") throw error;
    throw new Problem(0, {
      title: "The server does not answer",
      detail: "It may be restarting, or the network between you and it is down.",
    });
  }
  const isJson = /json/.test(answer.headers.get("content-type") ?? "");
  const document = isJson ? await answer.json().catch(() => null) : null;
  if (answer.ok) return document;
  if (answer.status === 401 && path !== "session") leave();
  throw new Problem(answer.status, document ?? { title: `The server answered ${answer.status}` });
}

export const get = (path, query, stop) => call("GET", path, { query, signal: stop });

export async function loadSession() {
  const who = await get("session");
  // Before the first page is drawn: it decides what that is.
  if (who.state === "open") runtime.value = await get("runtime");
  session.value = who;
}

/** The session is over: the page stays in the address, to return to it. */
function leave() {
  if (session.value?.state === "open") {
    session.value = { ...session.value, state: "login", user: null, ended: true };
  }
}

/**
 * Data that asks again every `every` ms while the page is seen and not paused. An error keeps the
 * old data, so that a page can say how old it is. `load` gets an AbortSignal; `key` names what is
 * loaded: with a new one the old data stays until the new is here, marked `busy`.
 */
function useLoad(key, load, every = 5000) {
  const [state, setState] = useState({ data: null, error: null, at: null, busy: true });
  const run = useRef(null);
  useEffect(() => {
    const stop = new AbortController();
    let timer = null;
    const wait = () => {
      clearTimeout(timer);
      if (every && !stop.signal.aborted) timer = setTimeout(tick, every);
    };
    const tick = () => (document.hidden || paused.value ? wait() : ask());
    const ask = async () => {
      clearTimeout(timer);
      try {
        const data = await load(stop.signal);
        if (!stop.signal.aborted) setState({ data, error: null, at: Date.now(), busy: false });
      } catch (error) {
        if (stop.signal.aborted) return;
        if (!(error instanceof Problem)) throw error;
        setState((old) => ({ ...old, error, busy: false }));
      } finally {
        wait();
      }
    };
    run.current = ask;
    setState((old) => ({ ...old, busy: true }));
    // The first question is asked at once; one that changes while somebody types waits for a pause.
    if (key !== null) timer = setTimeout(ask, state.data ? 150 : 0);
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [key]);
  return { ...state, reload: () => run.current?.() };
}

/** `useLoad` of one document. */
export function useData(path, query = {}, every = 5000) {
  return useLoad(path && address(path, query).href, (stop) => get(path, query, stop), every);
}

const PAGE = 500;

/** `useLoad` of the first `shown` entries of a list, in as many requests as that takes. */
export function useList(path, query, shown, every = 5000) {
  return useLoad(`${address(path, query).href}#${shown}`, async (stop) => {
    let list = null;
    for (let cursor = null; !list || (cursor && list.items.length < shown); ) {
      const limit = Math.min(PAGE, shown - (list?.items.length ?? 0));
      const page = await get(path, { ...query, limit, cursor }, stop);
      list = { ...page, items: [...(list?.items ?? []), ...page.items] };
      cursor = page.next_cursor;
    }
    return list;
  }, every);
}

// ── Events ──

/** Whether the event stream is up, and since when not. */
export const link = signal({ up: false, since: null });
/** The newest beat of the server: load and traffic in numbers. */
export const pulse = signal(null);

/** Counts how often the stream was opened again by a page that had been out of sight. */
export const returns = signal(0);

const listeners = new Set();
let source = null;
let open = "";
let again = null;

const BREATH = 250;
const MOST_WAITING = 1000;

/**
 * Hears `events` of a topic until the returned function is called. They come in lists, a few times
 * a second at most: a page that drew each single one would not get on.
 */
export function listen(topic, events, hear, params = {}) {
  const listener = { topic, events, hear, params, waiting: [] };
  listeners.add(listener);
  queueMicrotask(connect);
  return () => {
    listeners.delete(listener);
    queueMicrotask(connect);
  };
}

// Browsers allow six connections to one server, so all topics share one, and a page out of sight
// gives it up. Another set of topics opens it anew.
function connect() {
  if (document.hidden) return;
  const wanted = [...listeners];
  const topics = [...new Set(wanted.map((listener) => listener.topic))].sort();
  const params = Object.assign({}, ...wanted.map((listener) => listener.params));
  const next = topics.length ? address("events", { topics: topics.join(","), ...params }).href : "";
  if (next === open && source) return;
  close();
  if (!next) return;
  open = next;
  source = new EventSource(next);
  source.onopen = () => { link.value = { up: true, since: null }; };
  source.onerror = () => {
    if (link.value.up || !link.value.since) link.value = { up: false, since: Date.now() };
    // After an answer that is no stream the browser gives up; we do not.
    if (source.readyState === EventSource.CLOSED) {
      close();
      again = setTimeout(() => loadSession().then(connect, connect), 3000);
    }
  };
  for (const name of new Set(wanted.flatMap((listener) => listener.events))) {
    source.addEventListener(name, (event) => {
      const data = JSON.parse(event.data);
      for (const listener of listeners) if (listener.events.includes(name)) tell(listener, data);
    });
  }
}

function tell(listener, data) {
  const { waiting } = listener;
  waiting.push(data);
  if (waiting.length > MOST_WAITING) waiting.shift();
  if (waiting.length > 1) return;
  setTimeout(() => {
    if (listeners.has(listener)) listener.hear(waiting.splice(0));
  }, BREATH);
}

const PATIENCE = 10000;
let leaving = null;
document.addEventListener("visibilitychange", () => {
  clearTimeout(leaving);
  if (document.hidden) leaving = setTimeout(close, PATIENCE);
  else if (!source && listeners.size) {
    connect();
    returns.value += 1;
  }
});

function close() {
  clearTimeout(again);
  source?.close();
  source = null;
  open = "";
}

/** Follows the server's pulse while somebody is logged in. */
export function followPulse() {
  let leaveStream = null;
  effect(() => {
    const here = session.value?.state === "open";
    if (here && !leaveStream) {
      leaveStream = listen("pulse", ["pulse"], (beats) => {
        if (!paused.peek()) pulse.value = beats.at(-1);
      });
    } else if (!here && leaveStream) {
      leaveStream();
      leaveStream = null;
    }
  });
}
