// Create or edit a stream. One page, checked by the server while one types, reviewed before it happens.

import { html, useEffect, useState } from "../vendor/preact.js";
import { at, get, listen, pulse, runtime, system, useData, useList } from "../lib/api.js";
import { bytes, exactly, listed, plural, whole } from "../lib/format.js";
import { Check, Field, Group, MetadataSetting, NumberSetting, Pick, Refusals, SIZES, SubjectInput, TIMES, TextSetting, subjectsFault,
  useDraft } from "../lib/form.js";
import { Mark, Meter, Pill, Subject } from "../lib/marks.js";
import { Editor } from "../lib/editor.js";
import { Code, Head, Loaded, NoStore, Note, Pairs, Tabs, toast, useTitle } from "../lib/parts.js";
import { Changes, Warnings, losses } from "../lib/review.js";
import { go, to } from "../lib/route.js";
import { command, keeps } from "../lib/stream-words.js";
import { isHousekeeping, nameFault, overlaps } from "../lib/subject.js";

const NEW = {
  name: "", description: "", subjects: [], retention: "limits", storage: "file", num_replicas: 1, max_age: 0,
  max_bytes: -1, max_msgs: -1,
  max_msgs_per_subject: -1, max_msg_size: -1, discard: "old", duplicate_window: 120e9, compression: "none",
  allow_direct: true,
};
const nodes = () => pulse.value?.nodes ?? 1;
// A stream with this in its metadata has the number of replicas of a managed cluster, also when that changes.
const FOLLOWS = "io.gust.replicas";

/** The part of a draft for a number of replicas; 0 is the cluster's. */
function withReplicas(draft, n) {
  const { [FOLLOWS]: _, ...metadata } = draft.metadata ?? {};
  return n ? { num_replicas: n, metadata }
    : { num_replicas: runtime.value.settings.replicas, metadata: { ...metadata, [FOLLOWS]: "default" } };
}

/** With `account` and `stream` it edits, else it creates; `?like=ACCOUNT/STREAM` begins with a copy. */
export default function StreamForm({ account, stream, query }) {
  const like = query.like?.split("/");
  const from = stream ? [account, stream] : like;
  useTitle(stream ? `Edit ${stream}` : "Create stream");
  const load = useData(from ? at`accounts/${from[0]}/streams/${from[1]}` : null, {}, 0);
  const path = html`<a href=${to`streams`}>Streams</a>
    ${stream && html`<span>/</span><a class="mono" href=${to`streams/${account}/${stream}`}>${stream}</a>`}`;
  if (system.value?.jetstream.enabled === false) return html`<${Head} path=${path} title="Create stream" />
    <div class="sheet"><${NoStore} /></div>`;
  if (from && !load.data) return html`<${Head} path=${path} title=${stream ? "Edit stream" : "Create stream"} />
    <${Loaded} load=${load} what="The stream" />`;
  if (stream) return html`<${Form} path=${path} account=${account} edits=${load.data} base=${load.data.config} />`;
  const base = like ? { ...load.data.config, name: "", subjects: [] } : { ...NEW,
    ...(runtime.value?.settings ? withReplicas(NEW, 0) : { num_replicas: nodes() >= 3 ? 3 : 1 }) };
  return html`<${Form} path=${path} account=${query.account ?? like?.[0]} base=${base} />`;
}

/** What is wrong with the subjects of a draft; one that copies others needs none. */
function subjectsOf({ subjects = [], mirror, sources }) {
  if (!subjects.length && !mirror && !sources?.length) return "Name at least one subject.";
  return subjectsFault(subjects);
}

/** Which other stream keeps some of the same messages, in words; a message can be in one only. */
function clash(subjects = [], others) {
  for (const subject of subjects) {
    for (const other of others) {
      const shared = other.subjects.find((one) => overlaps(one, subject));
      if (shared) {
        return html`Overlaps with <code>${shared}</code>, which${" "}
          <a href=${to`streams/${other.account}/${other.name}`}>${other.name}</a> already keeps. A message can be in
          one stream only.`;
      }
    }
  }
  return null;
}

function Form({ path, account: first, edits, base }) {
  const accounts = useList("accounts", {}, 500, 0).data?.items.filter((one) => one.jetstream && !one.is_system) ?? [];
  const [picked, pick] = useState(first);
  const account = picked ?? accounts[0]?.name;
  const [name, setName] = useState(base.name);
  const badName = nameFault(name);
  const address = at`accounts/${account ?? ""}/streams/${name || "-"}`;
  const form = useDraft({
    address, base, etag: edits?.etag,
    sound: (draft) => Boolean(account) && !badName && !subjectsOf(draft),
  });
  const { draft, outlook } = form;
  const streams = useList("streams", { account }, 500, 30000).data?.items ?? [];
  const others = streams.filter((one) => one.account === account && one.name !== name);
  const badSubjects = subjectsOf(draft);
  const taken = clash(draft.subjects, others);
  const rename = (next) => {
    setName(next);
    form.set({ name: next });
  };
  const saved = (stream) => {
    go(to`streams/${account}/${stream.name}`);
    if (edits) toast(`${name} is changed`, plural(outlook.changes.length, "setting"));
    else toast(`${name} is ready`, `It keeps what is published to ${listed(stream.config.subjects ?? [])}.`);
  };
  return html`<${Editor} kind="stream" form=${form} name=${name} edits=${edits} sound=${!badName && !badSubjects}
    path=${path} back=${edits ? to`streams/${account}/${name}` : to`streams`} again=${() => get(address)}
    saved=${saved}
    fields=${html`<${Fields} form=${form} edits=${edits} account=${account} accounts=${accounts} pick=${pick}
      name=${name} rename=${rename} badName=${badName} badSubjects=${badSubjects ?? taken} />`}
    review=${() => html`<${Review} edits=${edits} draft=${draft} name=${name} account=${account}
      outlook=${outlook} />`}
    aside=${html`<${Catch} account=${account} subjects=${draft.subjects ?? []} />
      ${account && html`<${Account} name=${account} draft=${draft} />`}`} />`;
}

const KNOWN = ["name", "subjects", "description", "num_replicas", "max_age", "max_bytes", "max_msgs", "max_msg_size",
  "duplicate_window", "storage", "retention", "max_msgs_per_subject"];
const RETENTION = [
  ["limits", "A limit is reached", "limits: everyone can read again"],
  ["interest", "All consumers have them", "interest: gone once acknowledged"],
  ["workqueue", "One worker took them", "workqueue: each message once"],
];

function Fields({ form, ...more }) {
  return html`<div class="form">
    ${!more.badSubjects && html`<${Refusals} form=${form} known=${KNOWN} />`}
    <${Identity} form=${form} ...${more} />
    <${Keeping} form=${form} edits=${more.edits} />
    <${Advanced} form=${form} />
  </div>`;
}

function Identity({ form, edits, account, accounts, pick, name, rename, badName, badSubjects }) {
  const { draft, set } = form;
  const [left, leave] = useState({});
  const taken = !edits && form.problem?.slug === "name-in-use" && form.problem.message;
  return html`<${Group} title="Identity" say="What the stream is called and which messages it keeps.">
    <div class="two">
      <${Field} label="Account" locked=${edits && "A stream stays in its account."}>${(is) => html`
        <select ...${is} value=${account} onChange=${(event) => pick(event.target.value)}>
          ${(edits ? [{ name: account }] : accounts).map((one) => html`
            <option value=${one.name}>${one.display_name || one.name}</option>`)}
        </select>`}<//>
      <${Field} label="Name" hint="Cannot be changed later." locked=${edits && "Cannot be changed."}
        error=${(left.name && badName) || form.complaint("name") || taken}>${(is) => html`
        <input type="text" class="mono" value=${name} spellcheck=${false} autocomplete="off" placeholder="ORDERS"
          ...${is}
          onInput=${(event) => rename(event.target.value)} onBlur=${() => leave({ ...left, name: true })} />`}<//>
    </div>
    <${Field} label="Subjects" was=${form.was("subjects")}
      error=${((left.subjects || draft.subjects?.length) && badSubjects) || form.complaint("subjects")}
      hint=${html`Press Enter or comma after each. <code>*</code> stands for one part, <code>></code> for all that
        follow.`}>
      ${(is) => html`<div onFocusOut=${() => leave({ ...left, subjects: true })}>
        <${SubjectInput} value=${draft.subjects ?? []} example="orders.>" bad=${is["aria-invalid"]} ...${is}
          onPick=${(subjects) => set({ subjects })} /></div>`}<//>
    <div class="two">
      <${TextSetting} form=${form} field="description" label="Description" optional nothing="" />
      <${MetadataSetting} form=${form} name="io.app.linked-app" label="Linked app" example="shop-backend" />
    </div><//>`;
}

const COPIES = {
  1: "One copy: not readable while its node is away.",
  3: "Survives the loss of one node.",
  5: "Survives the loss of two nodes.",
};

function Keeping({ form, edits }) {
  const { draft, set, base } = form;
  const stores = [["file", "File"], ["memory", "Memory"]].map(([value, words]) =>
    [value, words, edits && value !== base.storage && "The storage cannot be changed later"]);
  const there = nodes() === 1 ? "is one" : `are ${nodes()}`;
  const copies = [1, 3, 5].map((n) =>
    [n, String(n), n > nodes() && n !== base.num_replicas && `Needs ${n} nodes, there ${there}`]);
  return html`<${Group} title="Retention and storage" say="How long messages stay, and where.">
    <div class="f"><span class="lab" id="retention">Keep messages until</span>
      <div class="opts" role="radiogroup" aria-labelledby="retention">${RETENTION.map(([value, words, more]) => html`
        <label><input type="radio" name="retention" value=${value} checked=${draft.retention === value}
          onChange=${() => set({ retention: value })} />${words}<small>${more}</small></label>`)}</div>
      ${form.complaint("retention") && html`
        <span class="err" role="alert"><${Mark} kind="bad" />${form.complaint("retention")}</span>`}</div>
    <div class="two">
      <${Pick} label="Storage" value=${draft.storage} options=${stores} onPick=${(storage) => set({ storage })}
        error=${form.complaint("storage")}
        hint=${draft.storage === "memory" ? "Gone after a restart of all its nodes." : "Survives restarts."} />
      <${Pick} label="Replicas" value=${draft.metadata?.[FOLLOWS] ? 0 : draft.num_replicas}
        options=${runtime.value?.settings ? [[0, "Cluster default"], ...copies] : copies}
        onPick=${(n) => set(withReplicas(draft, n))}
        error=${form.complaint("num_replicas")} hint=${COPIES[draft.num_replicas]} />
    </div>
    <div class="two">
      <${NumberSetting} form=${form} field="max_age" label="Age limit" optional units=${TIMES} preferred="hours"
        nothing=${0}
        hint=${draft.max_age > 0 ? `${exactly(draft.max_age / 1e9)}.` : "Messages do not grow too old."} />
      <${NumberSetting} form=${form} field="max_bytes" label="Size limit" optional units=${SIZES} preferred="MiB"
        hint=${draft.max_bytes > 0 ? `${bytes(draft.max_bytes)}.` : "Grows as long as the account may."} />
    </div>
    <div class="two">
      <${NumberSetting} form=${form} field="max_msgs" label="Message limit" optional />
      <${Pick} label="When a limit is reached" value=${draft.discard} onPick=${(discard) => set({ discard })}
        options=${[["old", "Drop the oldest"], ["new", "Refuse the new"]]} />
    </div><//>`;
}

function Advanced({ form }) {
  const { draft, set, base } = form;
  const wrong = ["max_msg_size", "duplicate_window", "max_msgs_per_subject"].some(form.complaint);
  return html`<${Group} title="Advanced"><details open=${wrong}>
    <summary>Message size, duplicates, compression, protection</summary>
    <div class="unfolded">
      <div class="two">
        <${NumberSetting} form=${form} field="max_msg_size" label="Largest message" optional units=${SIZES}
          preferred="KiB"
          none="as the server allows" />
        <${NumberSetting} form=${form} field="duplicate_window" label="Ignore duplicates for" units=${TIMES}
          preferred="seconds" none="not at all" nothing=${0}
          hint=${html`Compares the <code>Nats-Msg-Id</code> header.`} />
      </div>
      <div class="two">
        <${NumberSetting} form=${form} field="max_msgs_per_subject" label="Messages for each subject" optional
          hint="With 1, only the newest of each subject stays." />
        <${Pick} label="Compression" value=${draft.compression ?? "none"}
          onPick=${(compression) => set({ compression })}
          options=${[["none", "None"], ["s2", "S2"]]} />
      </div>
      <${Check} on=${draft.allow_direct} onPick=${(on) => set({ allow_direct: on })}
        hint="Any replica may answer reads of single messages.">Allow direct get<//>
      <${Check} on=${draft.deny_delete} disabled=${base.deny_delete} onPick=${(on) => set({ deny_delete: on })}
        hint="Cannot be undone later.">Forbid deleting single messages<//>
      <${Check} on=${draft.deny_purge} disabled=${base.deny_purge} onPick=${(on) => set({ deny_purge: on })}
        hint="Cannot be undone later.">Forbid purging<//>
    </div></details><//>`;
}

function Review({ edits, draft, name, account, outlook }) {
  const lost = losses(outlook.impact);
  const config = Object.fromEntries(Object.entries({ ...draft, name }).filter(([, value]) => value !== ""
    && value !== null));
  const manifest = {
    apiVersion: "jetstream.nats.io/v1beta2",
    kind: "Stream",
    metadata: { name: name.toLowerCase().replace(/[^a-z0-9]+/g, "-") },
    spec: {
      name,
      subjects: draft.subjects,
      retention: draft.retention,
      storage: draft.storage,
      replicas: draft.num_replicas,
      discard: draft.discard,
      ...(draft.max_age > 0 && { maxAge: `${draft.max_age / 1e9}s` }),
      ...(draft.max_bytes > 0 && { maxBytes: draft.max_bytes }),
      ...(draft.max_msgs > 0 && { maxMsgs: draft.max_msgs }),
    },
  };
  return html`<div class="form">
    <section class="cell"><div class="cell-h"><h2>${edits ? "What will change" : "What will be created"}</h2>
        <${Pill} kind="ok">Checked by the server, nothing ${edits ? "changed" : "created"} yet<//></div>
      ${edits
        ? html`<${Changes} changes=${outlook.changes} />`
        : html`<${Pairs} of=${[
            ["Stream", html`<b class="mono">${name}</b> in <b>${account}</b>`],
            ["Catches", html`<span class="row wrap">
              ${(draft.subjects ?? []).map((subject) => html`<${Subject} value=${subject} box />`)}</span>`],
            ["Keeps", keeps(draft)],
            ["Lives on", `${plural(draft.num_replicas, "node")}, in ${draft.storage === "memory" ? "memory"
              : "files"}${draft.max_bytes > 0 ? `, up to ${bytes(draft.max_bytes * draft.num_replicas)} in all`
                : ""}`],
          ]} />`}
      ${lost.length > 0 && html`
        <div class="gapped"><${Note} kind="bad" title="This deletes data.">About ${listed(lost)} will be gone. They cannot
          be brought back.<//></div>`}</section>
    ${outlook.warnings.length > 0
      && html`<section class="cell"><div class="cell-h"><h2>Good to know</h2></div>
        <${Warnings} warnings=${outlook.warnings} /></section>`}
    ${!edits && html`<section class="cell"><div class="cell-h"><h2>The same by other means</h2></div>
      <${Tabs} label="Format" small tabs=${[
        ["cli", "CLI", html`<${Code} text=${command(config)} what="command" />`],
        ["json", "JSON", html`<${Code} text=${JSON.stringify(config, null, 2)} what="JSON" />`],
        ["k8s", "Kubernetes", html`<${Code} text=${yaml(manifest)} what="manifest" />`],
      ]} /></section>`}</div>`;
}

/** Enough YAML for a manifest: nested maps, lists and scalars, strings as JSON where they need it. */
function yaml(value, indent = "") {
  return Object.entries(value).map(([key, one]) => {
    if (Array.isArray(one)) return `${indent}${key}: [${one.map((item) => JSON.stringify(item)).join(", ")}]`;
    if (typeof one === "object") return `${indent}${key}:\n${yaml(one, `${indent}  `)}`;
    return `${indent}${key}: ${typeof one === "string" && !/^[A-Za-z][\w./-]*$/.test(one) ? JSON.stringify(one)
      : one}`;
  }).join("\n");
}

const MOST_SEEN = 12;

/** Subjects that pass by right now, and which of them the stream would keep. */
function Catch({ account, subjects }) {
  const [seen, setSeen] = useState([]);
  useEffect(() => {
    setSeen([]);
    if (!account) return undefined;
    return listen("tail", ["message"], (events) => {
      const subjects = events.map((one) => one.subject).filter((one) => one && !isHousekeeping(one));
      setSeen((old) => [...new Set([...subjects, ...old])].slice(0, MOST_SEEN));
    }, { account, subject: ">" });
  }, [account]);
  const caught = seen.filter((subject) => subjects.some((one) => overlaps(one, subject)));
  return html`<section class="cell">
    <div class="cell-h"><h2>What it would catch</h2><span class="small dim">live</span></div>
    ${seen.length === 0
      ? html`<p class="mid">Nothing is published in this account right now. Subjects appear here as soon as messages
        pass by.</p>`
      : html`<ul class="items flat">${seen.map((subject) => {
          const kept = caught.includes(subject);
          return html`<li key=${subject}>
            <span class=${kept ? "ok-t" : "dim"}><${Mark} kind=${kept ? "done" : "off"} /></span>
            <span class=${`cut${kept ? "" : " dim"}`}><${Subject} value=${subject} />
              <span class="sr">${kept ? " is kept" : " passes by"}</span></span></li>`;
        })}</ul><p class="small mid under">${caught.length} of ${seen.length} subjects seen. Ticked ones are kept,
          the others pass by.</p>`}</section>`;
}

function Account({ name, draft }) {
  const { data } = useData(at`accounts/${name}`, {}, 30000);
  if (!data) return null;
  const use = (used, limit, words) =>
    (limit == null ? `${words(used)}, no limit` : `${words(used)} of ${words(limit)}`);
  const disk = draft.storage !== "memory";
  const [used, limit] = disk ? [data.storage, data.max_storage] : [data.memory, data.max_memory];
  return html`<section class="cell"><div class="cell-h"><h2>Account ${data.display_name || name}</h2></div>
    <${Pairs} of=${[
    ["Streams", use(data.streams, data.max_streams, whole)],
    [disk ? "Storage" : "Memory",
      html`${use(used, limit, bytes)} ${limit > 0 && html`<${Meter} value=${(used / limit) * 100} />`}`],
    ["Consumers", use(data.consumers, data.max_consumers, whole)],
  ]} /></section>`;
}
