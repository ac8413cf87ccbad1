// Create or edit a consumer.

import { html, useState } from "../vendor/preact.js";
import { at, get, system, useData, useList } from "../lib/api.js";
import { exactly, plural, whole } from "../lib/format.js";
import { Check, Field, Group, MetadataSetting, NumberSetting, Pick, Refusals, SubjectInput, TIMES, TextSetting, subjectsFault,
  useDraft } from "../lib/form.js";
import { Mark, Meter, Pill, Subject } from "../lib/marks.js";
import { Editor } from "../lib/editor.js";
import { Code, Head, Loaded, NoStore, Note, Pairs, toast, useTitle } from "../lib/parts.js";
import { Changes, Warnings } from "../lib/review.js";
import { go, to } from "../lib/route.js";
import { ACKS, START, manner } from "../lib/consumer-words.js";
import { nameFault, overlaps } from "../lib/subject.js";

const NEW = { durable_name: "", description: "", deliver_policy: "all", ack_policy: "explicit", ack_wait: 30e9,
  max_deliver: -1, max_ack_pending: 1000, replay_policy: "instant", filter_subjects: [] };

export default function ConsumerForm({ account, stream, consumer, query }) {
  useTitle(consumer ? `Edit ${consumer}` : "Create consumer");
  const load = useData(consumer ? at`accounts/${account}/streams/${stream}/consumers/${consumer}` : null, {}, 0);
  const path = html`<a href=${to`consumers`}>Consumers</a>
    ${consumer && html`<span>/</span>
      <a class="mono" href=${to`consumers/${account}/${stream}/${consumer}`}>${consumer}</a>`}`;
  if (system.value?.jetstream.enabled === false) {
    return html`<${Head} path=${path} title="Create consumer" /><div class="sheet"><${NoStore} /></div>`;
  }
  if (consumer && !load.data) return html`<${Head} path=${path} title="Edit consumer" />
    <${Loaded} load=${load} what="The consumer" />`;
  const base = consumer ? several(load.data.config) : NEW;
  return html`<${Form} path=${path} first=${consumer ? [account, stream] : [query.account, query.stream]}
    edits=${load.data} base=${base} />`;
}

// One filter and several are two fields of JetStream; the form has one.
const several = ({ filter_subject: one, ...config }) =>
  ({ ...config, filter_subjects: config.filter_subjects ?? (one ? [one] : []) });
const asKnown = ({ filter_subjects: filters, ...config }) => {
  if (filters.length > 1) return { ...config, filter_subjects: filters };
  return filters.length ? { ...config, filter_subject: filters[0] } : config;
};

function Form({ path, first, edits, base }) {
  const streams = useList("streams", { sort: "name" }, 500, 0);
  const [picked, pick] = useState(first[1] ? first : null);
  const home = streams.data?.items[0];
  const [account, stream] = picked ?? (home ? [home.account, home.name] : [null, null]);
  const [name, setName] = useState(edits?.name ?? "");
  const badName = nameFault(name);
  const address = at`accounts/${account ?? ""}/streams/${stream ?? ""}/consumers/${name || "-"}`;
  const form = useDraft({
    address, base, etag: edits?.etag, asKnown,
    sound: (draft) => Boolean(stream) && !badName && !subjectsFault(draft.filter_subjects),
  });
  const { draft, outlook } = form;
  const badFilter = subjectsFault(draft.filter_subjects);
  const rename = (next) => {
    setName(next);
    form.set({ durable_name: next });
  };
  const again = async () => {
    const now = await get(address);
    return { ...now, config: several(now.config) };
  };
  const saved = (consumer) => {
    go(to`consumers/${account}/${stream}/${consumer.name}`);
    if (edits) toast(`${name} is changed`, plural(outlook.changes.length, "setting"));
    else toast(`${name} is ready`, `${plural(consumer.lag, "message")} to deliver`);
  };
  if (streams.data && !streams.data.items.length && !edits) {
    return html`<${Head} path=${path} title="Create consumer" />
      <${Note} kind="lock" tone="" title="A consumer reads a stream, and there is none yet."
        acts=${html`<a class="btn s" href=${to`streams/new`}>Create stream</a>`} />`;
  }
  return html`<${Editor} kind="consumer" form=${form} name=${name} edits=${edits} sound=${!badName && !badFilter}
    path=${path} back=${edits ? to`consumers/${account}/${stream}/${name}` : to`consumers`} again=${again}
    saved=${saved}
    fields=${html`<${Fields} form=${form} edits=${edits} streams=${streams.data?.items ?? []}
      place=${[account, stream]}
      pick=${pick} name=${name} rename=${rename} badName=${badName} badFilter=${badFilter} />`}
    review=${() => html`<${Review} edits=${edits} draft=${draft} outlook=${outlook} stream=${stream} name=${name} />`}
    aside=${stream && html`<${Matches} account=${account} stream=${stream} filters=${draft.filter_subjects} />`} />`;
}

const KNOWN = ["durable_name", "name", "filter_subjects", "filter_subject", "ack_wait", "max_deliver",
  "max_ack_pending", "deliver_policy", "opt_start_seq", "opt_start_time", "deliver_subject"];
const FIXED = "Cannot be changed later.";

const fixed = (form, edits, field, options) =>
  options.map(([value, words]) => [value, words, edits && value !== form.base[field] && FIXED]);

const Fields = ({ form, ...more }) => html`<div class="form">
  <${Refusals} form=${form} known=${KNOWN} />
  <${Identity} form=${form} ...${more} />
  <${Delivery} form=${form} edits=${more.edits} />
  <${Advanced} form=${form} edits=${more.edits} />
</div>`;

function Identity({ form, edits, streams, place, pick, name, rename, badName, badFilter }) {
  const [left, leave] = useState(false);
  const key = (account, stream) => JSON.stringify([account, stream]);
  const here = { account: place[0], name: place[1] };
  const known = streams.some((one) => one.account === here.account && one.name === here.name);
  const choices = edits ? [here] : known || !here.name ? streams : [here, ...streams];
  const taken = !edits && form.problem?.slug === "name-in-use" && form.problem.message;
  return html`<${Group} title="Identity" say="Who reads which messages.">
    <div class="two">
      <${Field} label="Stream" locked=${edits && "A consumer stays with its stream."}>${(is) => html`
        <select ...${is} value=${key(...place)} onChange=${(event) => pick(JSON.parse(event.target.value))}>
          ${choices.map((one) => html`
            <option value=${key(one.account, one.name)}>${one.account} / ${one.name}</option>`)}
        </select>`}<//>
      <${Field} label="Name" hint=${FIXED} locked=${edits && FIXED}
        error=${(left && badName) || form.complaint("durable_name") || form.complaint("name") || taken}>
        ${(is) => html`
        <input type="text" class="mono" value=${name} placeholder="invoice-printer" spellcheck=${false}
          autocomplete="off"
          ...${is} onInput=${(event) => rename(event.target.value)} onBlur=${() => leave(true)} />`}<//>
    </div>
    <${Field} label="Filter" optional was=${form.was("filter_subjects")}
      error=${badFilter || form.complaint("filter_subjects") || form.complaint("filter_subject")}
      hint="Only these subjects. Without a filter it gets everything in the stream.">${(is) => html`
      <${SubjectInput} value=${form.draft.filter_subjects} example="everything" bad=${is["aria-invalid"]} ...${is}
        onPick=${(filter_subjects) => form.set({ filter_subjects })} />`}<//>
    <div class="two"><${TextSetting} form=${form} field="description" label="Description" optional nothing="" />
      <${MetadataSetting} form=${form} name="io.app.linked-app" label="Linked app" example="shop-backend" /></div><//>`;
}

const ACK_HINTS = {
  explicit: "Each message is confirmed by itself.",
  all: "Confirming one confirms all before it.",
  none: "A message counts as done when it is sent.",
};
const ACK_CHOICES = Object.entries(ACKS).map(([value, words]) => [value, words[0].toUpperCase() + words.slice(1)]);

function Delivery({ form, edits }) {
  const { draft, set } = form;
  const locked = edits && FIXED;
  const begin = (event) =>
    set({ deliver_policy: event.target.value, opt_start_seq: undefined, opt_start_time: undefined });
  const from = (event) => set({ opt_start_time: event.target.value ? `${event.target.value}:00Z` : undefined });
  const acks = draft.ack_policy !== "none";
  return html`<${Group} title="Delivery" say="Where it begins, and what happens to messages nobody confirms.">
    <div class="two">
      <${Field} label="Begin at" locked=${locked} error=${form.complaint("deliver_policy")}>${(is) => html`
        <select ...${is} value=${draft.deliver_policy} onChange=${begin}>
          ${Object.entries(START).map(([value, words]) => html`<option value=${value}>${words}</option>`)}
        </select>`}<//>
      ${draft.deliver_policy === "by_start_sequence" && html`
        <${NumberSetting} form=${form} field="opt_start_seq" label="Message number" locked=${locked} none="1"
          nothing=${null} />`}
      ${draft.deliver_policy === "by_start_time" && html`
        <${Field} label="Time, UTC" locked=${locked} error=${form.complaint("opt_start_time")}>${(is) => html`
          <input type="datetime-local" value=${draft.opt_start_time?.slice(0, 16) ?? ""} ...${is} onInput=${from} />`}
            <//>`}
    </div>
    <div class="two">
      <${Pick} label="Acknowledge" value=${draft.ack_policy} onPick=${(ack_policy) => set({ ack_policy })}
        options=${fixed(form, edits, "ack_policy", ACK_CHOICES)} hint=${ACK_HINTS[draft.ack_policy]} />
      ${acks && html`<${NumberSetting} form=${form} field="ack_wait" label="Deliver again after" units=${TIMES}
        preferred="seconds" none="30" nothing=${30e9}
        hint=${draft.ack_wait > 0 && `${exactly(draft.ack_wait / 1e9)} without an answer.`} />`}
    </div>
    ${acks && html`<div class="two">
      <${NumberSetting} form=${form} field="max_deliver" label="Give up after" optional none="never"
        hint="Deliveries of the same message." />
      <${NumberSetting} form=${form} field="max_ack_pending" label="Unanswered at most"
        hint="Then it waits for acknowledgements." />
    </div>`}<//>`;
}

const SPEEDS = [["instant", "As fast as possible"], ["original", "As they once came"]];

function Advanced({ form, edits }) {
  const { draft, set } = form;
  const push = draft.deliver_subject !== undefined && draft.deliver_subject !== null;
  const backOff = (event) => {
    const waits = event.target.value.split(/[,\s]+/).map((seconds) => Math.round(seconds * 1e9)).filter((ns) => ns > 0);
    set({ backoff: waits.length ? waits : undefined });
  };
  return html`<${Group} title="Advanced"><details><summary>Push, pull limits, back-off, removal, alerts</summary>
    <div class="unfolded">
      <${Check} on=${push} disabled=${Boolean(edits)}
        onPick=${(on) => set({ deliver_subject: on ? "" : undefined, deliver_group: undefined,
          max_waiting: undefined, max_batch: undefined, max_expires: undefined })}
        hint="Messages are sent to a subject. Without this, applications ask for them, which suits most.">Push<//>
      ${push && html`<div class="two">
        <${TextSetting} form=${form} field="deliver_subject" label="Deliver to" mono example="printers.in"
          nothing="" />
        <${TextSetting} form=${form} field="deliver_group" label="Queue group" optional mono
          locked=${edits && FIXED} />
      </div>`}
      ${!push && html`<div class="three">
        <${NumberSetting} form=${form} field="max_waiting" label="Open pulls at most" none="512" nothing=${null}
          locked=${edits && FIXED} />
        <${NumberSetting} form=${form} field="max_batch" label="Messages per pull" nothing=${null} />
        <${NumberSetting} form=${form} field="max_expires" label="A pull waits at most" units=${TIMES} nothing=${null} />
      </div>`}
      <${Field} label="Back-off" optional hint="Seconds before each new delivery, with commas between them.">
        ${(is) => html`<input type="text" placeholder="5, 30, 300" pattern="[0-9., ]*" ...${is}
          defaultValue=${draft.backoff?.map((ns) => ns / 1e9).join(", ")} onInput=${backOff} />`}<//>
      <${Check} on=${draft.headers_only} onPick=${(headers_only) => set({ headers_only })}
        hint="Messages come with their size instead of their content.">Headers only<//>
      <div class="two">
        <${MetadataSetting} form=${form} name="io.nats.monitor.unprocessed-critical" label="Alert at a lag of"
          type="number" example="never" hint="nats server check reads these two as well." />
        <${MetadataSetting} form=${form} name="io.nats.monitor.outstanding-ack-critical" type="number" example="never"
          label="Alert when so many wait for ack" />
      </div>
      <div class="two">
        <${Pick} label="Speed" value=${draft.replay_policy} onPick=${(replay_policy) => set({ replay_policy })}
          options=${fixed(form, edits, "replay_policy", SPEEDS)} />
        <${NumberSetting} form=${form} field="inactive_threshold" label="Remove when unused for" optional
          units=${TIMES}
          preferred="hours" none="never" nothing=${null} />
      </div>
    </div></details><//>`;
}

const Review = ({ edits, draft, outlook, stream, name }) => html`<div class="form">
  <section class="cell"><div class="cell-h"><h2>${edits ? "What will change" : "What will be created"}</h2>
    <${Pill} kind="ok">Checked by the server, nothing ${edits ? "changed" : "created"} yet<//></div>
    ${edits
      ? html`<${Changes} changes=${outlook.changes} />`
      : html`<${Pairs} of=${[
          ["Consumer", html`<b class="mono">${name}</b> of <b class="mono">${stream}</b>`],
          ["Gets", draft.filter_subjects?.length
            ? html`<span class="row wrap">
              ${draft.filter_subjects.map((one) => html`<${Subject} value=${one} box />`)}</span>`
                : "everything in the stream"],
          ["Begins at", START[draft.deliver_policy]],
          ["Manner", manner(draft.deliver_subject ? "push" : "pull", draft)],
        ]} />`}</section>
  ${outlook.warnings.length > 0
    && html`<section class="cell"><div class="cell-h"><h2>Good to know</h2></div>
      <${Warnings} warnings=${outlook.warnings} /></section>`}
  ${!edits && !draft.deliver_subject
    && html`<section class="cell"><div class="cell-h"><h2>Then read with</h2></div>
      <${Code} text=${`nats consumer next ${stream} ${name} --count 10`} what="command" /></section>`}</div>`;

/** How much of what is stored the filter lets through. */
function Matches({ account, stream, filters }) {
  const load = useList(at`accounts/${account}/streams/${stream}/subjects`, {}, 500, 0);
  return html`<section class="cell">
    <div class="cell-h"><h2>What it would get</h2><span class="small dim">stored now</span></div>
    <${Loaded} load=${load} what="The subjects">${({ items, total }) => {
      const hit = (subject) => !filters.length
        || filters.some((filter) => overlaps(filter, subject));
      const all = items.reduce((sum, one) => sum + one.messages, 0);
      const got = items.filter((one) => hit(one.subject)).reduce((sum, one) => sum + one.messages, 0);
      if (!items.length) return html`
        <p class="mid">The stream is empty. The consumer gets what is published from now on.</p>`;
      return html`<ul class="items flat">${items.slice(0, 12).map(({ subject, messages }) => html`<li key=${subject}>
          <span class=${hit(subject) ? "ok-t" : "dim"}><${Mark} kind=${hit(subject) ? "done" : "off"} /></span>
          <span class=${`cut${hit(subject) ? "" : " dim"}`}><${Subject} value=${subject} />
            <span class="sr">${hit(subject) ? " matches" : " does not match"}</span></span>
              <span class="when">${whole(messages)}</span></li>`)}</ul>
        <p class="small mid under">${whole(got)} of ${plural(all, "message")}
          ${total > items.length ? ` in the largest ${items.length} subjects` : ""} <${Meter}
            value=${(got / all) * 100} plain /></p>`;
    }}<//></section>`;
}
