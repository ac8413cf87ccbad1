// Messages: read what is stored, watch what passes by, send one.

import { html, useEffect, useRef, useState } from "../vendor/preact.js";
import { Problem, at, call, get, listen, mayChange, mayStore, session, useList } from "../lib/api.js";
import { ago, bytes, plural, whole } from "../lib/format.js";
import { Icon, Meter, Subject } from "../lib/marks.js";
import { Clock, Head, Note, Tabs, Trouble, Void, ask, toast, useTitle, zone } from "../lib/parts.js";
import { Headers, Payload, preview } from "../lib/payload.js";
import { Publish, Request, letter } from "../lib/send.js";
import { download } from "../lib/download.js";
import { refine, to } from "../lib/route.js";
import { isHousekeeping } from "../lib/subject.js";

export default function Messages({ query }) {
  useTitle("Messages");
  const tabs = [
    ["stored", "Stored", html`<${Stored} query=${query} />`],
    ["live", "Live", html`<${Live} query=${query} />`],
    ...(mayChange.value ? [["publish", "Publish", html`<${Publish} />`],
      ["request", "Request", html`<${Request} />`]] : []),
  ];
  return html`<${Head} title="Messages"
    acts=${html`<span class="small mid aside">Reading here leaves consumers untouched</span>`} />
    <div class="sheet open tabbed">
      <${Tabs} label="Messages" tabs=${tabs} value=${tabs.some(([tab]) => tab === query.tab) ? query.tab : "stored"}
        onPick=${(tab) => refine({ tab })} /></div>`;
}

// ── Stored ──

const STARTS = { newest: "Newest first", seq: "From number", time: "From a time" };

/** What the one field for contents means: text, $.path = value, or Header-Name: value. */
function contentQuery(text) {
  const path = text.match(/^(\$[^\s=]*)\s*(?:=\s*(.*)|$)/);
  if (path) return { path: path[1], text: path[2] };
  const header = text.match(/^([A-Za-z]+-[\w-]+):\s*(.*)$/);
  return header ? { header: `${header[1]}:${header[2]}` } : { text };
}

function Stored({ query }) {
  const streams = useList("streams", { sort: "name" }, 500, 0);
  const home = query.stream ? [query.account, query.stream] : streams.data?.items.length
    ? [streams.data.items[0].account, streams.data.items[0].name] : null;
  const [found, setFound] = useState(null);
  const [problem, setProblem] = useState(null);
  const [busy, setBusy] = useState(false);
  const [open, setOpen] = useState(null);
  const { subject = "", seq = "", from = "", content = "" } = query;
  const start = query.start ?? (seq ? "seq" : "newest");
  const [draft, setDraft] = useState({});
  const field = { start, seq, from, subject, content, ...draft };
  const key = JSON.stringify([home, start, seq, from, subject, content]);
  const latest = useRef(key);
  latest.current = key;

  const read = async (cursor, before) => {
    if (!home) return;
    setBusy(true);
    setProblem(null);
    try {
      const page = await get(at`accounts/${home[0]}/streams/${home[1]}/messages`, {
        subject,
        cursor,
        limit: 50,
        order: start === "newest" ? "newest" : "oldest",
        ...(content && contentQuery(content)),
        ...(!cursor && start === "seq" && { seq }),
        ...(!cursor && start === "time" && from && { from_at: `${from}:00Z` }),
      });
      if (latest.current !== key) return;
      const items = [...(before?.items ?? []), ...page.items];
      setFound({ ...page, items, read: (before?.read ?? 0) + page.read });
      if (!before) setOpen(items[0]?.seq ?? null);
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      if (latest.current === key) setProblem(error);
    } finally {
      setBusy(false);
    }
  };
  useEffect(() => {
    // What is deleted or sent again must not be taken for a message of the stream picked next.
    setFound(null);
    read(null, null);
  }, [key]);

  if (streams.data && !streams.data.items.length) {
    return html`<${Void} title="Nothing is stored yet"
      acts=${mayStore.value && html`<a class="btn pri" href=${to`streams/new`}>Create stream</a>`}>
      Messages are kept once a stream names their subject. Those that only pass by are under Live.<//>`;
  }
  const search = (event) => {
    event.preventDefault();
    const { start: order, ...rest } = field;
    refine({ ...rest, start: order, seq: order === "seq" ? field.seq : null,
      from: order === "time" ? field.from : null });
    setDraft({});
  };
  const choose = (event) => {
    const [account, stream] = JSON.parse(event.target.value);
    refine({ account, stream, seq: null, start: null });
  };
  const edit = (name) => (event) => setDraft({ ...draft, [name]: event.target.value });
  const options = streams.data?.items ?? [];
  const listed = home && options.some((one) => one.account === home[0] && one.name === home[1]);
  const message = found?.items.find((one) => one.seq === open);
  return html`<form class="tools" onSubmit=${search}>
      <select class="s w170" aria-label="Stream" value=${JSON.stringify(home)}
        onChange=${choose}>
        ${home && !listed && html`<option value=${JSON.stringify(home)}>${home[0]} / ${home[1]}</option>`}
        ${options.map((one) => html`
          <option value=${JSON.stringify([one.account, one.name])}>${one.account} / ${one.name}</option>`)}</select>
      <input class="s mono w170" type="text" aria-label="Subject" placeholder="any subject" spellcheck=${false}
        value=${field.subject} onInput=${edit("subject")} />
      <select class="s" aria-label="Start at" value=${field.start} onChange=${edit("start")}>
        ${Object.entries(STARTS).map(([value, words]) => html`<option value=${value}>${words}</option>`)}</select>
      ${field.start === "seq"
        && html`<input class="s mono w112" type="number" min="1" aria-label="Start at number" value=${field.seq}
          onInput=${edit("seq")} />`}
      ${field.start === "time"
        && html`<input class="s" type="datetime-local" aria-label="Start at time, UTC" value=${field.from}
          onInput=${edit("from")} />`}
      <div class="filter wide"><${Icon} name="search" />
        <input class="s mono" type="search" aria-label="Content filter"
          placeholder="Text, $.path = value or Header-Name: value" spellcheck=${false} value=${field.content}
          onInput=${edit("content")} /><kbd aria-hidden="true">/</kbd></div>
      <button class="btn s pri">Search</button></form>
    ${problem && html`<div class="pad-note"><${Note} kind="bad" title=${problem.title}>${problem.message}<//></div>`}
    ${found && html`<${Progress} found=${found} busy=${busy} narrowed=${content || subject}
      onMore=${() => read(found.next_cursor, found)} name=${home[1]} />`}
    ${found?.items.length > 0 && html`<div class="sheet browse">
      <div class="scroll"><table class="tight" data-rows aria-label="Messages"
        onpick=${(event) => setOpen(Number(event.target.dataset.seq))}>
        <thead><tr><th>Number</th><th>Stored</th><th>Subject</th><th class="r p2">Size</th>
          <th class="p1">Content</th></tr></thead>
        <tbody>${found.items.map((one) =>
          html`<tr key=${one.seq} data-seq=${one.seq} aria-selected=${one.seq === open ? "true" : undefined}
            onClick=${() => setOpen(one.seq)}>
          <td class="name"><button type="button" class="link">${whole(one.seq)}</button></td>
          <td class="mono small mid"><${Clock} at=${one.stored_at} as="exact" /></td>
          <td class="w230"><span class="cut"><${Subject} value=${one.subject} /></span></td>
          <td class="r p2">${bytes(one.size)}</td>
          <td class="pv p1"><span class="cut">${preview(one)}</span></td></tr>`)}</tbody></table></div>
      <aside class="insp" aria-label="Message">
        ${message && html`<${Message} key=${message.seq} first=${message} account=${home[0]} stream=${home[1]}
        onGone=${() => setFound({ ...found, items: found.items.filter((one) => one !== message) })} />`}</aside>
          </div>`}
    ${found && !found.items.length && !found.next_cursor && !busy
      && html`<${Void} title=${found.last_seq ? "No message matches" : "The stream is empty"}>
      ${found.last_seq ? `All ${whole(found.read)} messages were looked at. Widen the subject or the text.`
        : "Publish something to one of its subjects, and it appears here."}<//>`}`;
}

function Progress({ found, busy, narrowed, onMore, name }) {
  const { items, read, first_seq: first, last_seq: last, next_cursor: more } = found;
  const all = last - first + 1;
  const save = () => download(`${name}.ndjson`, `${items.map((one) => JSON.stringify(one)).join("\n")}\n`);
  return html`<div class="foot read" role="status">
    <span><b>${plural(items.length, "message")}</b>${narrowed && ` found in ${whole(read)} read`}</span>
    ${narrowed && all > 0 && html`<${Meter} value=${Math.min(100, (read / all) * 100)} plain />`}
    <span class="p1">numbers ${whole(first)} to ${whole(last)}</span>
    <span class="row">${more
      && html`<button type="button" class="btn s" disabled=${busy} onClick=${onMore}>
        ${busy ? "Reading" : "Read on"}</button>`}
      ${items.length > 0 && html`
        <button type="button" class="btn s" onClick=${save}><${Icon} name="down" />Export</button>`}</span></div>`;
}

function Message({ first, account, stream, onGone }) {
  const [message, setMessage] = useState(first);
  const address = at`accounts/${account}/streams/${stream}/messages/${first.seq}`;
  useEffect(() => {
    if (!first.truncated) return undefined;
    const stop = new AbortController();
    get(address, {}, stop.signal).then(setMessage,
      (error) => { if (!(error instanceof Problem) && error.name !== "AbortError") throw error; });
    return () => stop.abort();
  }, [address]);
  const again = () => {
    letter.value = { account, subject: message.subject,
      // With its Nats-Msg-Id the stream would drop it as a duplicate.
      headers: (message.headers ?? []).filter(([name]) => name === "Nats-TTL" || !name.startsWith("Nats-"))
        .map(([name, value]) => `${name}: ${value}`).join("\n"),
      text: message.text ?? "" };
    refine({ tab: "publish" });
  };
  const republish = () => ask({
    title: `Publish message ${whole(message.seq)} again?`,
    body: `Every consumer and subscriber of ${message.subject} gets it once more. Of its Nats- headers only the TTL stays.`,
    keep: "Cancel", yes: "Republish",
    onYes: async () => {
      const { ack } = await call("POST", `${address}/actions/republish`, { body: {} });
      toast(`Stored in ${ack.stream} as ${whole(ack.seq)}`);
    },
  });
  const remove = () => ask({
    title: `Delete message ${whole(message.seq)}?`,
    body: "It cannot be brought back. Consumers that have not read it will never get it.", keep: "Keep it",
    yes: "Delete message", danger: true,
    onYes: async () => {
      await call("DELETE", address);
      onGone();
      toast(`Message ${whole(message.seq)} is deleted`);
    },
  });
  return html`<div class="cell-h"><h2 class="mono">${whole(message.seq)}</h2></div>
    <dl class="kv narrow"><dt>Subject</dt><dd><${Subject} value=${message.subject} /></dd>
      <dt>Stored</dt><dd><${Clock} at=${message.stored_at} as="date" />, <${Clock} at=${message.stored_at}
        as="exact" /> ${zone()} <span class="dim">${ago(message.stored_at)}</span></dd>
      <dt>Size</dt><dd>${bytes(message.size)}</dd></dl>
    <${Headers} headers=${message.headers} /><${Payload} message=${message} />
    ${mayChange.value && html`
      <div class="row wrap under"><button class="btn s" onClick=${republish}>Republish</button>
        ${message.text != null && !message.truncated
          && html`<button class="btn s" onClick=${again}>Edit and republish</button>`}
      <button class="btn s danger" onClick=${remove}>Delete</button></div>`}`;
}

// ── Live ──

const KEPT = 100;

function Live({ query }) {
  const accounts = useList("accounts", {}, 100, 0);
  const names = accounts.data?.items.filter((one) => !one.is_system) ?? [];
  const account = query.account ?? names[0]?.name;
  const subject = query.subject || ">";
  const [lines, setLines] = useState([]);
  const [held, hold] = useState(false);
  const [skipped, setSkipped] = useState(0);
  const [typed, setTyped] = useState(subject);
  const number = useRef(0);
  useEffect(() => {
    setLines([]);
    setSkipped(0);
    if (!account) return undefined;
    return listen("tail", ["message"], (events) => {
      const fresh = events.filter((one) => one.subject && (subject !== ">" || !isHousekeeping(one.subject)))
        .map((one) => ({ ...one, id: (number.current += 1), at: one.stored_at ?? Date.now() }));
      setSkipped((old) => events.reduce((sum, one) => sum + (one.skipped ?? 0), old));
      setLines((old) => [...fresh.reverse(), ...old].slice(0, KEPT));
    }, { account, subject });
  }, [account, subject]);
  // Held lines stay as they are while new ones gather behind them.
  const shown = useRef([]);
  if (!held) shown.current = lines;
  const gathered = (lines[0]?.id ?? 0) - (shown.current[0]?.id ?? 0);
  if (accounts.error && !accounts.data) return html`
    <${Trouble} error=${accounts.error} retry=${accounts.reload} what="The list of accounts" />`;
  return html`<form class="tools" onSubmit=${(event) => { event.preventDefault(); refine({ subject: typed }); }}>
      <select class="s" aria-label="Account" value=${account}
        onChange=${(event) => refine({ account: event.target.value, stream: null })}>
        ${names.map((one) => html`<option value=${one.name}>as ${one.display_name || one.name}</option>`)}</select>
      <input class="s mono w230" type="text" aria-label="Subject" value=${typed} spellcheck=${false}
        onInput=${(event) => setTyped(event.target.value)} />
      <button class="btn s">Watch</button>
      <button type="button" class="btn s" aria-pressed=${held} onClick=${() => hold(!held)}>
        <${Icon} name=${held ? "play" : "pause"} />${held ? "Continue" : "Hold"}</button>
      ${gathered > 0 && html`<span class="small mid">${whole(gathered)} new</span>`}
      <span class="grow"></span>
      <span class="small mid">
        ${skipped > 0 ? `${plural(skipped, "message")} not shown: at most 50 a second are`
          : `At most 50 a second are shown${subject === ">" ? ", without answers and acknowledgements" : ""}`}
            </span></form>
    <div class="scroll live" tabindex="0" role="region" aria-label="Live messages">${shown.current.length
      ? html`<table class="tight" aria-label="Live messages">
        <thead><tr><th>Time</th><th>Subject</th><th class="r">Size</th><th class="p1">Content</th></tr></thead>
        <tbody>${shown.current.map((one) =>
          html`<tr key=${one.id}><td class="mono small mid"><${Clock} at=${one.at} as="exact" /></td>
            <td class="w230"><span class="cut"><${Subject} value=${one.subject} /></span></td>
          <td class="r">${bytes(one.size)}</td>
          <td class="pv p1"><span class="cut">${preview(one)}</span></td></tr>`)}</tbody></table>`
      : html`<${Void} title="Waiting for messages">They appear here as they are published
        to <span class="mono">${subject}</span>, and are not kept.
        ${session.value.user.may_read_payload ? "" : " Your role shows subjects and sizes, not contents."}<//>`}
          </div>`;
}
