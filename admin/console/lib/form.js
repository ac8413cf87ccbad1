// Forms that change an object: a draft that the server checks while one types, and its fields.

import { html, useEffect, useId, useRef, useState } from "../vendor/preact.js";
import { Problem, call } from "./api.js";
import { Icon, Mark, Subject } from "./marks.js";
import { Choice, Note } from "./parts.js";
import { shown } from "./review.js";
import { fault, overlaps } from "./subject.js";

const PAUSE = 350;

/**
 * A draft of the configuration at `address`, which starts from `base`. While it is `sound`, a
 * question that needs no server, the server says after each pause what it would make of it:
 * `outlook` is that dry run. `asKnown` turns a draft into what JetStream knows.
 */
export function useDraft({ address, base, etag, sound, asKnown = (draft) => draft }) {
  const [draft, setDraft] = useState(base);
  const [start, setStart] = useState({ base, etag });
  const [outlook, setOutlook] = useState(null);
  const [problem, setProblem] = useState(null);
  const [busy, setBusy] = useState(false);
  const condition = start.etag ? { match: start.etag } : { fresh: true };
  const text = JSON.stringify(draft);
  const ready = sound(draft);
  const question = `${address} ${start.etag} ${text}`;
  const [answered, setAnswered] = useState(null);
  useEffect(() => {
    if (!ready) {
      setOutlook(null);
      return undefined;
    }
    const stop = new AbortController();
    const timer = setTimeout(async () => {
      try {
        setOutlook(await call("PUT", address,
          { query: { dry_run: true }, body: asKnown(draft), signal: stop.signal, ...condition }));
        setAnswered(question);
        setProblem(null);
      } catch (error) {
        if (!(error instanceof Problem)) return;
        setOutlook(null);
        setProblem(error);
      }
    }, PAUSE);
    return () => {
      clearTimeout(timer);
      stop.abort();
    };
  }, [address, text, ready, start]);
  return {
    draft,
    outlook,
    /** Whether `outlook` is that of the draft as it is now. */
    checked: answered === question,
    problem,
    busy,
    base: start.base,
    set: (change) => setDraft((old) => ({ ...old, ...change })),
    /** What a field was before, if it is not so any more. */
    was: (field) => (start.etag && JSON.stringify(draft[field]) !== JSON.stringify(start.base[field])
      ? shown(field, start.base[field]) : undefined),
    /** What the server says of one field, by its JSON pointer. */
    complaint: (field) => (outlook?.errors ?? problem?.errors
      ?? []).find((one) => one.pointer.split("/")[1] === field)?.message,
    /** Complaints about no field of the form. */
    others: (fields) => {
      const rest = (outlook?.errors ?? problem?.errors
        ?? []).filter((one) => !fields.includes(one.pointer.split("/")[1]));
      return rest.length ? rest.map((one) => one.message) : problem && !problem.errors.length ? [problem.message]
        : [];
    },
    /** Begins from what somebody else saved meanwhile and keeps one's own changes. */
    rebase: (next, tag) => {
      const mine = Object.entries(draft).filter(([key, value]) =>
        JSON.stringify(value) !== JSON.stringify(start.base[key]));
      setStart({ base: next, etag: tag });
      setDraft({ ...next, ...Object.fromEntries(mine) });
    },
    save: async () => {
      setBusy(true);
      try {
        return await call("PUT", address, { body: asKnown(draft), ...condition });
      } finally {
        setBusy(false);
      }
    },
  };
}

/** A draft that is checked only when it is reviewed: one's own edits on top of `base`, which may change meanwhile. */
export function useEdits(base, isNew) {
  const [edits, setEdits] = useState({});
  const changed = Object.keys(edits).filter((field) => (edits[field] ?? null) !== (base[field] ?? null));
  return {
    draft: { ...base, ...edits },
    changed,
    set: (change) => setEdits((old) => ({ ...old, ...change })),
    reset: () => setEdits({}),
    was: (field) => (!isNew && changed.includes(field) ? shown(field, base[field]) : undefined),
    complaint: () => undefined,
  };
}

/** One key of the draft's metadata. */
export function MetadataSetting({ form, name, type = "text", example, ...more }) {
  const { [name]: value = "", ...rest } = form.draft.metadata ?? {};
  const set = (text) => form.set({ metadata: text ? { ...rest, [name]: text } : rest });
  return html`<${Field} optional ...${more}>${(is) => html`<input type=${type} value=${value} placeholder=${example}
    ...${is} onInput=${(event) => set(event.target.value)} />`}<//>`;
}

/**
 * Label, control, and one line of help that gives way to an error. `children` is called with the
 * attributes of the control.
 */
export function Field({ label, optional, hint, error, was, locked, children }) {
  const id = useId();
  const below = error || hint ? `${id}-help` : undefined;
  return html`<div class="f">
    <label for=${id}>${label} ${optional && html`<small>optional</small>`}
      ${was !== undefined && html`<small class="was">was ${was}</small>`}
      ${locked && html`<span class="pill"><${Mark} kind="lock" /><span class="small">fixed</span></span>`}</label>
    ${children({ id, "aria-describedby": below, "aria-invalid": error ? "true" : undefined,
      disabled: Boolean(locked) })}
    ${error
      ? html`<span class="err" id=${below} role="alert"><${Mark} kind="bad" /><span>${error}</span></span>`
      : (hint || locked) && html`<span class="hint" id=${below}>${locked || hint}</span>`}</div>`;
}

/** A field of joined buttons. */
export const Pick = ({ label, hint, error, ...choice }) => html`<div class="f"><span class="lab">${label}</span>
  <${Choice} label=${label} ...${choice} />${error
    ? html`<span class="err" role="alert"><${Mark} kind="bad" /><span>${error}</span></span>`
    : hint && html`<span class="hint">${hint}</span>`}</div>`;

export const Check = ({ on, onPick, hint, disabled, children }) => html`
  <label class="check"><input type="checkbox" checked=${Boolean(on)} disabled=${disabled}
    onChange=${(event) => onPick(event.target.checked)} />
    <span>${children}${hint && html`<small>${hint}</small>`}</span></label>`;

export const TIMES = [["seconds", 1e9], ["minutes", 60e9], ["hours", 3600e9], ["days", 86400e9]];
export const SIZES = [["bytes", 1], ["KiB", 1024], ["MiB", 1024 ** 2], ["GiB", 1024 ** 3]];

/** A number with its unit; `value` is in the smallest, null or below 1 means none. */
export function Amount({ value, units, preferred, none = "no limit", onPick, ...rest }) {
  const fitting = value > 0 ? units.findLast(([, size]) => value % size === 0) : null;
  const [unit, setUnit] = useState((fitting ?? units.find(([name]) => name === preferred) ?? units[0])[0]);
  const size = units.find(([name]) => name === unit)[1];
  const [typed, setTyped] = useState(value > 0 ? String(value / size) : "");
  const tell = (text, by) => onPick(text.trim() === "" ? null : Math.round(Number(text) * by));
  return html`<div class="unit"><input type="number" min="0" step="any" placeholder=${none} value=${typed} ...${rest}
      onInput=${(event) => { setTyped(event.target.value); tell(event.target.value, size); }} />
    <select aria-label="Unit" value=${unit} disabled=${rest.disabled} onChange=${(event) => {
      const next = units.find(([name]) => name === event.target.value);
      setUnit(next[0]);
      tell(typed, next[1]);
    }}>${units.map(([name]) => html`<option value=${name}>${name}</option>`)}</select></div>`;
}

/** The text that stands in `field` of the draft; an empty one is `nothing`. */
export const TextSetting = ({ form, field, mono, example, nothing, ...more }) => html`
  <${Field} error=${form.complaint(field)} ...${more}>${(is) => html`
    <input type="text" class=${mono ? "mono" : ""} value=${form.draft[field] ?? ""} placeholder=${example}
      spellcheck=${!mono} ...${is} onInput=${(event) => form.set({ [field]: event.target.value || nothing })} />`}
        <//>`;

/**
 * The number that stands in `field` of the draft, with a unit if there are `units`. `nothing` is
 * what JetStream calls "no limit" there (null: the field is left out), and `none` the words for it.
 */
export function NumberSetting({ form, field, units, preferred, none = "no limit", nothing = -1, ...more }) {
  const value = form.draft[field];
  const pick = (next) => form.set({ [field]: next > 0 ? next : (nothing ?? undefined) });
  return html`<${Field} was=${form.was(field)} error=${form.complaint(field)} ...${more}>${(is) => (units
    ? html`<${Amount} value=${value} units=${units} preferred=${preferred} none=${none} onPick=${pick} ...${is} />`
    : html`<input type="number" min="1" placeholder=${none} value=${value > 0 ? value : ""} ...${is}
        onInput=${(event) => pick(Number(event.target.value))} />`)}<//>`;
}

/** What the server says against the draft without naming a field of the form. */
export const Refusals = ({ form, known }) => {
  const others = form.others(known);
  return others.length > 0 && html`<div class="cell">
    <${Note} kind="bad" title="The server would refuse this.">${others.join(" ")}<//></div>`;
};

/** What is wrong with a list of subjects, alone and together. */
export function subjectsFault(subjects) {
  for (const [i, subject] of subjects.entries()) {
    const wrong = fault(subject);
    if (wrong) return wrong;
    const twin = subjects.slice(0, i).find((other) => overlaps(other, subject));
    if (twin) return `${subject} overlaps with ${twin} above. One of them is enough.`;
  }
  return null;
}

/** One chip for each subject, made by Enter, comma or leaving the field. */
export function SubjectInput({ value, onPick, example, bad, ...rest }) {
  const [typed, setTyped] = useState("");
  const input = useRef(null);
  const take = (text) => {
    const fresh = text.split(/[,\s]+/).filter((one) => one && !value.includes(one));
    if (fresh.length) onPick([...value, ...fresh]);
    setTyped("");
  };
  const onKey = (event) => {
    if ((event.key === "Enter" || event.key === "," || event.key === " ") && typed) {
      event.preventDefault();
      take(typed);
    } else if (event.key === "Enter") event.preventDefault();
    else if (event.key === "Backspace" && !typed && value.length) onPick(value.slice(0, -1));
  };
  return html`<div class="inp chips-in" data-bad=${bad ? "" : undefined}
    onClick=${(event) => event.target === event.currentTarget && input.current.focus()}>
    ${value.map((subject) =>
      html`<span key=${subject} class=${`subj box${fault(subject) ? " bad" : ""}`}><${Subject} value=${subject} />
      <button type="button" aria-label=${`Remove ${subject}`} disabled=${rest.disabled}
        onClick=${() => { onPick(value.filter((one) => one !== subject)); input.current.focus(); }}>×</button>
          </span>`)}
    <input type="text" ref=${input} value=${typed} placeholder=${value.length ? "add another" : example}
      spellcheck=${false} autocomplete="off" autocapitalize="off" ...${rest}
      onInput=${(event) => setTyped(event.target.value)} onKeyDown=${onKey}
      onBlur=${() => typed && take(typed)} /></div>`;
}

/** A group of fields, named at the left. */
export const Group = ({ title, say, disabled, children }) => html`
  <fieldset class="fs plain" disabled=${disabled}>
    <header><h2>${title}</h2>${say && html`<p>${say}</p>`}</header>${children}</fieldset>`;

export const Add = ({ children }) => html`<${Icon} name="plus" />${children}`;

/** The password of a credential; `onPick` gets undefined while the server is to generate it. */
export const OwnPassword = ({ onPick }) => html`
  <${Field} label="Password" optional hint="Generated, unless you type your own: 12 characters or more.">
    ${(is) => html`<input type="password" minlength="12" autocomplete="new-password" placeholder="generated" ...${is}
      onInput=${(event) => onPick(event.target.value || undefined)} />`}<//>`;
