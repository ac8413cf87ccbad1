// What pages are built of: heads, notes, facts, choices, copies, dialogs, toasts.

import { html, signal, useEffect, useId, useRef, useState } from "../vendor/preact.js";
import { Problem, system } from "./api.js";
import { Icon, Mark, Pill } from "./marks.js";
import { moment } from "./format.js";
import { to } from "./route.js";

// ── Time and place ──

/** Whether clocks show local time instead of UTC. */
export const localTime = signal(false);

export const Clock = ({ at, as = "clock" }) =>
  at ? html`<time datetime=${new Date(at).toISOString()}>${moment(at, localTime.value)[as]}</time>` : "–";

export const zone = () => (localTime.value ? "local" : "UTC");

/** The words of the browser's tab. */
export function useTitle(title) {
  useEffect(() => { document.title = `${title} · Gust`; }, [title]);
}

/** Path, title, sentence and actions at the top of a page. */
export const Head = ({ path, title, name, say, acts, children }) => html`
  <div class="head">
    <div>
      ${path && html`<nav class="crumb" aria-label="Path">${path}</nav>`}
      <h1 class=${name ? "mono" : ""} tabindex="-1">${name ?? title}</h1>
      ${say && html`<p>${say}</p>`}${children}
    </div>
    ${acts && html`<div class="acts">${acts}</div>`}
  </div>`;

// ── States ──

/** For a state that lasts, above what it concerns. */
export const Note = ({ kind = "info", tone = kind, title, acts, children }) => html`
  <div class=${`note ${tone}`} role="status">
    <${Mark} kind=${kind} />
    <div>${title && html`<b>${title}</b>`}${children && html`<p>${children}</p>`}</div>
    ${acts && html`<div class="acts">${acts}</div>`}
  </div>`;

/** In place of content that is not there, with the next thing to do. */
export const Void = ({ title, acts, above, children }) => html`
  <div class="cell"><div class="void">
    ${above}<h2>${title}</h2><p>${children}</p>${acts && html`<div class="row">${acts}</div>`}
  </div></div>`;

/** In the place of streams and consumers where the server keeps none. */
export const NoStore = () => html`
  <${Void} title="This server stores no messages"
    acts=${html`<a class="btn" href=${to`messages?tab=live`}>Watch live messages</a>`}>
    JetStream is off${system.value.jetstream.why_off ? `: ${system.value.jetstream.why_off}` : ""}. Messages
    still reach everyone who listens when they are published.<//>`;

/** Data that did not arrive and was never there. */
export const Trouble = ({ error, retry, what }) => html`
  <${Void} title=${error.status === 404 ? `${what} is not here` : `${what} did not arrive`}
    above=${html`<${Pill} kind="bad">${error.title}<//>`}
    acts=${html`
      ${retry && html`<button class="btn pri" onClick=${retry}><${Icon} name="retry" />Try again</button>`}
      ${error.request && html`<${Copy} text=${error.request} quiet label=${`Request ${error.request}`} />`}`}>
    ${error.message}
  <//>`;

/**
 * The notes above data that is not quite current: old because the server stopped answering, or
 * without some servers.
 */
export function Freshness({ load }) {
  const { data, error, at, reload } = load;
  const again = html`<button class="btn s" onClick=${reload}><${Icon} name="retry" />Ask again</button>`;
  if (error && data) {
    return html`<div class="above"><${Note} kind="pause" tone="" title="This is not current." acts=${again}>
      It is from <${Clock} at=${at} /> ${zone()}. ${error.message}<//></div>`;
  }
  if (data?.partial?.length) {
    return html`<div class="above">
      <${Note} kind="warn" title=${`${data.partial.join(", ")} did not answer.`} acts=${again}>
      What only they know is missing here. Everything else is current.<//></div>`;
  }
  return null;
}

/** Shows data, or why there is none yet; `children` is called with the data. A `whole` names absent servers itself. */
export function Loaded({ load, what, whole, children }) {
  if (load.data) return html`${(!whole || load.error) && html`<${Freshness} load=${load} />`}${children(load.data)}`;
  if (load.error) return html`
    <div class="sheet"><${Trouble} error=${load.error} retry=${load.reload} what=${what} /></div>`;
  return html`<div class="sheet" aria-busy="true"><div class="cell bones" role="status">
    <span class="sr">Loading</span>
    ${[40, 72, 64, 80, 30].map((width) => html`<span class="bone" style=${{ width: `${width}%` }}></span>`)}
  </div></div>`;
}

// ── Values ──

/** Label, value, and a side note in a strip of facts. */
export const Fact = ({ label, value, unit, note, bad, children }) => html`
  <div class="fact"><span>${label}</span>
    <b class=${bad ? "bad-t" : ""}>${value}${unit && html` <small>${unit}</small>`}</b>
    <em>${note ?? "\u00a0"}</em>${children}</div>`;

export const Facts = ({ label, children }) => html`
  <section class="sheet" aria-label=${label}><div class="strip">${children}</div></section>`;

/** Pairs of label and value; pairs without a value are left out. */
export const Pairs = ({ of }) => html`
  <dl class="kv">${of.filter((pair) => pair && (pair[1] || pair[1] === 0))
    .map(([label, value]) => html`<dt>${label}</dt><dd>${value}</dd>`)}</dl>`;

/** Copies text, or what a function fetches; where the browser forbids that, selects it and says what to press. */
export function Copy({ text: source, label, quiet, what = "text" }) {
  const [done, setDone] = useState(false);
  const copy = async () => {
    let text = source;
    if (typeof source === "function" && !(await attempt("Not copied", async () => { text = await source(); }))) return;
    try {
      await navigator.clipboard.writeText(text);
      setDone(true);
      setTimeout(() => setDone(false), 1400);
    } catch {
      ask({ title: "Copy by hand", body: html`<p>This browser copies only over HTTPS or from this machine.
        Press Ctrl C.</p><textarea class="mono" rows="5" readonly ref=${(box) => box?.select()}>${text}</textarea>` });
    }
  };
  return label
    ? html`<button type="button" class=${`btn s${quiet ? " quiet" : ""}`} onClick=${copy}>
        <${Icon} name=${done ? "check" : "copy"} />${done ? "Copied" : label}</button>`
    : html`<button type="button" class="icon-btn" onClick=${copy} aria-label=${done ? "Copied" : `Copy ${what}`}
      title="Copy">
      <${Icon} name=${done ? "check" : "copy"} /></button>`;
}

export const Code = ({ text, what = "code", children }) => html`
  <div class="code"><pre tabindex="0">${children ?? text}</pre><${Copy} text=${text} what=${what} /></div>`;

// ── Choices ──

/** One of a few, as joined buttons. `options` are [value, words, reason why not]. */
export const Choice = ({ label, options, value, onPick, small }) => html`
  <span class=${`seg${small ? " s" : ""}`} role="group" aria-label=${label}>
    ${options.map(([option, words, why]) => html`
      <button type="button" aria-pressed=${option === value} aria-disabled=${why ? "true" : undefined} title=${why}
        onClick=${() => why || onPick(option)}>${words}</button>`)}
  </span>`;

/** Panels behind tabs. `tabs` are [id, words, content]. */
export function Tabs({ label, tabs, value, onPick, small }) {
  const id = useId();
  const [own, setOwn] = useState(tabs[0][0]);
  const now = value ?? own;
  const pick = onPick ?? setOwn;
  const step = (event) => {
    const way = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!way) return;
    const next = (tabs.findIndex(([tab]) => tab === now) + way + tabs.length) % tabs.length;
    pick(tabs[next][0]);
    event.currentTarget.children[next].focus();
  };
  return html`
    <div class=${small ? "seg s" : "subtabs"} role="tablist" aria-label=${label} onKeyDown=${step}>
      ${tabs.map(([tab, words]) =>
        html`<button type="button" role="tab" id=${`${id}-${tab}`} aria-selected=${tab === now}
        aria-controls=${`${id}-panel`} tabindex=${tab === now ? 0 : -1} onClick=${() => pick(tab)}>
        ${words}</button>`)}
    </div>
    <div role="tabpanel" id=${`${id}-panel`} aria-labelledby=${`${id}-${now}`} class="panel">
      ${tabs.find(([tab]) => tab === now)?.[2]}</div>`;
}

// ── Toasts: what became of one's own action ──

const toasts = signal([]);
let toastNumber = 0;

/** Goes by itself after six seconds, unless it tells of a failure. */
export function toast(title, more, kind = "done") {
  const id = (toastNumber += 1);
  toasts.value = [...toasts.value, { id, title, more, kind }];
  if (kind !== "bad") setTimeout(() => dismiss(id), 6000);
}

const dismiss = (id) => { toasts.value = toasts.value.filter((one) => one.id !== id); };

export const Toasts = () => html`
  <div class="toasts" role="status" aria-live="polite">
    ${toasts.value.map(({ id, title, more, kind }) => html`
      <div class="toast" key=${id}>
        <span class=${`pill ${kind === "done" ? "ok" : kind}`}><${Mark} kind=${kind} /></span>
        <p>${title}${more && html`<small>${more}</small>`}</p>
        <button class="icon-btn" aria-label="Dismiss" onClick=${() => dismiss(id)}>
          <${Icon} name="x" /></button></div>`)}
  </div>`;

/** Does something, and says in a toast why it did not work. Answers whether it did. */
export async function attempt(what, act) {
  try {
    await act();
    return true;
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    toast(`${what}: ${error.title.toLowerCase()}`, error.message, "bad");
    return false;
  }
}

// ── Dialogs: decisions only ──

const dialog = signal(null);

/**
 * Opens a dialog. With `word` the button waits until that name is typed. `onYes` may be slow or
 * fail: the dialog stays and says why.
 */
export function ask(question) {
  dialog.value = { keep: "Close", ...question };
}

export const Dialogs = () => dialog.value && html`<${Dialog} key=${dialog.value} ...${dialog.value} />`;

function Dialog({ title, body, impact, word, yes, keep, onYes, danger, wide }) {
  const box = useRef(null);
  const id = useId();
  const [typed, setTyped] = useState("");
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState(null);
  useEffect(() => {
    const before = document.activeElement;
    box.current.showModal();
    return () => before?.focus?.();
  }, []);
  const close = () => { dialog.value = null; };
  const submit = async (event) => {
    event.preventDefault();
    if (!onYes || (word && typed !== word)) return;
    setBusy(true);
    setError(null);
    try {
      await onYes();
      close();
    } catch (problem) {
      if (!(problem instanceof Problem)) throw problem;
      setError(problem);
      setBusy(false);
    }
  };
  return html`
    <dialog ref=${box} aria-labelledby=${id} class=${wide ? "wide" : ""} onClose=${close}>
      <form class="dlg" onSubmit=${submit}>
        <h2 id=${id}>${title}</h2>${typeof body === "string" ? html`<p>${body}</p>` : body}
        ${impact?.length > 0 && html`<div class="impact"><table class="tight"><tbody>
          ${impact.map(([what, much]) => html`<tr><td>${what}</td><td class="r">${much}</td></tr>`)}</tbody></table>
            </div>`}
        ${word && html`<div class="f">
          <label for=${`${id}-word`}><span>Type <code>${word}</code> to confirm</span></label>
          <input type="text" id=${`${id}-word`} class="mono" autocomplete="off" spellcheck=${false} autofocus
            value=${typed} onInput=${(event) => setTyped(event.target.value)} /></div>`}
        ${error && html`<${Note} kind="bad" title=${error.title}>${error.message}<//>`}
        <div class="acts"><button type="button" class="btn" onClick=${close}>${keep}</button>
          ${yes && html`<button class=${`btn ${danger ? "kill" : "pri"}`}
            disabled=${busy || (word && typed !== word)}>
            ${busy ? "Working" : yes}</button>`}</div>
      </form>
    </dialog>`;
}

// ── Menu ──

/** Rare actions behind three dots. `items` are [icon, words, act]. */
export function More({ items }) {
  const id = useId().replace(/\W/g, "");
  const place = (event) => {
    if (event.newState !== "open") return;
    const button = event.target.previousElementSibling.getBoundingClientRect();
    event.target.style.top = `${button.bottom + 4}px`;
    event.target.style.right = `${innerWidth - button.right}px`;
  };
  return html`<button class="btn more" popovertarget=${id} aria-label="More actions" title="More actions">
    <${Icon} name="more" /></button>
    <div class="menu" id=${id} popover="auto" onToggle=${place}
      onClick=${(event) => event.currentTarget.hidePopover()}>
      ${items.map(([icon, words, act]) => html`<button onClick=${act}><${Icon} name=${icon} />${words}</button>`)}
      </div>`;
}
