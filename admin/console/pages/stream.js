// One stream: trouble first, then what moves, and at the right what is fixed.

import { html, useState } from "../vendor/preact.js";
import { at, call, isOperator, mayChange, useData, useList } from "../lib/api.js";
import { backUp } from "../lib/backup.js";
import { Chart, total } from "../lib/chart.js";
import { ago, bytes, percent, plural, rate, since, span, whole } from "../lib/format.js";
import { Barb, Icon, Mark, Meter, Rate, Replicas, Subject } from "../lib/marks.js";
import { Choice, Clock, Copy, Fact, Facts, Head, Loaded, More, Note, Pairs, ask, attempt, toast,
  useTitle } from "../lib/parts.js";
import { Table } from "../lib/table.js";
import { go, to } from "../lib/route.js";
import { CaughtUp, Lag, State, WaitingForAck, consumerPath } from "../lib/consumer-words.js";
import { SubjectTree } from "../lib/subject-tree.js";
import { facts, limited } from "../lib/stream-words.js";

export default function Stream({ account, stream }) {
  useTitle(stream);
  const load = useData(at`accounts/${account}/streams/${stream}`);
  const path = html`<a href=${to`streams`}>Streams</a><span>/</span>
    <a href=${to`accounts/${account}`}>${account}</a>`;
  if (!load.data) return html`<${Head} path=${path} name=${stream} />
    <${Loaded} load=${load} what=${`The stream ${stream}`} />`;
  return html`<${Detail} load=${load} path=${path} />`;
}

function Detail({ load, path }) {
  const stream = load.data;
  const { account, name, config, state } = stream;
  const address = at`accounts/${account}/streams/${name}`;
  const editable = mayChange.value && !config.sealed;
  return html`
    <${Head} path=${path} name=${name} acts=${html`
        <a class="btn" href=${to`messages?account=${account}&stream=${name}`}><${Icon} name="message" />Messages</a>
        ${isOperator.value && config.storage === "file"
          && html`<button class="btn" onClick=${() => backUp(stream)}><${Icon} name="down" />Back up</button>`}
        ${editable && html`<a class="btn" href=${to`streams/${account}/${name}/edit`}><${Icon} name="edit" />Edit</a>
          <${More} items=${[
            ["copy", "Create one like it", () => go(to`streams/new?like=${`${account}/${name}`}`)],
            ["lock", "Seal for ever", () => seal(stream, address, load.reload)],
          ]} />`}`}>
      <p class="row wrap under">
        ${(config.subjects ?? []).slice(0, 8).map((subject) => html`<${Subject} value=${subject} box />`)}
        ${config.subjects?.length > 8 && html`<span class="dim">and ${config.subjects.length - 8} more</span>`}
        ${config.description && html`<span>${config.description}</span>`}
        ${config.metadata?.["io.app.linked-app"]
          && html`<span class="dim">App <b class="mid">${config.metadata["io.app.linked-app"]}</b></span>`}</p>
    <//>
    <${Loaded} load=${load}>${() => html`
      ${stream.issues.map((issue) =>
        html`<div class="above" key=${issue.code}>
          <${Note} kind=${issue.level} tone=${`${issue.level} still`}>${issue.message}<//></div>`)}
      <${Numbers} stream=${stream} />
      <div class="sheet cols gapped">
        <div class="stack">
          <${Flow} stream=${stream} />
          <${Consumers} stream=${stream} />
          ${state.num_subjects > 0
            && html`<${SubjectTree} address=${`${address}/subjects`} messages=${state.messages} />`}
        </div>
        <div class="stack">
          <${Places} stream=${stream} address=${address} reload=${load.reload} />
          <section class="cell"><div class="cell-h"><h2>Configuration</h2>
            <${Copy} text=${JSON.stringify(config, null, 2)} label="JSON" quiet /></div>
            <${Pairs} of=${[...facts(config), ["Created", html`<${Clock} at=${stream.created_at} as="date" />`]]} />
            </section>
          ${stream.advice.length > 0
            && html`<section class="cell"><div class="cell-h"><h2>Advice</h2></div><ul class="items flat">
            ${stream.advice.map((one) =>
              html`<li key=${one.code}><span class="dim"><${Mark} kind="info" /></span><p>${one.message}</p></li>`)}
                </ul></section>`}
          ${mayChange.value && html`<${Remove} stream=${stream} address=${address} reload=${load.reload} />`}
        </div>
      </div>`}<//>`;
}

function Numbers({ stream }) {
  const { config, state } = stream;
  const deleted = state.num_deleted ?? 0;
  return html`<${Facts} label="State">
    <${Fact} label="Messages" value=${whole(state.messages)}
      note=${state.messages ? `newest ${whole(state.last_seq)}` : "none yet"} />
    <${Fact} label="Size" value=${bytes(state.bytes)}
      unit=${limited(config.max_bytes) && `of ${bytes(config.max_bytes)}`}
      note=${limited(config.max_bytes) ? html`<${Meter} value=${(state.bytes / config.max_bytes) * 100} wide />`
        : "no limit"} />
    <${Fact} label=${html`In <${Barb} perSecond=${stream.in_msgs_per_s} />`} value=${rate(stream.in_msgs_per_s)}
      unit="/s"
      note=${state.messages > 0 && `newest ${ago(state.last_ts)}`} />
    <${Fact} label="Oldest message" value=${state.messages ? span(since(state.first_ts)) : "–"}
      note=${limited(config.max_age) ? `kept for ${span(config.max_age / 1e9)}` : "no age limit"} />
    <${Fact} label="Subjects" value=${whole(state.num_subjects ?? 0)} note="stored" />
    <${Fact} label="Deleted inside" value=${whole(deleted)}
      note=${deleted ? percent((deleted / (state.last_seq - state.first_seq + 1)) * 100) : "no gaps"} />
  <//>`;
}

const RANGES = [["1h", "1 h"], ["6h", "6 h"]];

function Flow({ stream }) {
  const [range, setRange] = useState("1h");
  const answer = useData("metrics/query",
    { range, stream: `${stream.account}/${stream.name}`, ids: "in_msgs_per_s" }, 15000).data ?? { t: [], series: [] };
  return html`<${Chart} title="Messages stored" side="per second" unit="/s" times=${answer.t}
    series=${[{ name: "Stored", values: total(answer, "in_msgs_per_s") }]}
    controls=${html`<${Choice} label="Time range" small options=${RANGES} value=${range} onPick=${setRange} />`} />`;
}

const CONSUMERS = [
  { title: "Consumer", cls: "name", cell: (c) => html`<a href=${consumerPath(c)}>${c.name}</a>` },
  { title: "Filter", cls: "p2 off",
    cell: (c) => (c.filters.length ? html`<${Subject} value=${c.filters[0]} />`
      : html`<span class="dim">everything</span>`) },
  { title: "Lag", cls: "r", cell: (c) => html`<${Lag} of=${c} />` },
  { title: "Waiting for ack", label: "Waiting", cls: "r k", cell: (c) => html`<${WaitingForAck} of=${c} />` },
  { title: "Out /s", cls: "r", cell: (c) => html`<${Rate} perSecond=${c.out_msgs_per_s} />` },
  { title: "Caught up in", cls: "r p3 off", cell: (c) => html`<${CaughtUp} of=${c} />` },
  { title: "State", cls: "ind bare", cell: (c) => html`<${State} of=${c} />` },
];

function Consumers({ stream }) {
  const { account, name } = stream;
  const load = useList("consumers", { account, stream: name }, 20);
  const create = mayChange.value
    && html`<a class="small" href=${to`consumers/new?account=${account}&stream=${name}`}>Create consumer</a>`;
  return html`<section class="cell flush">
    <div class="cell-h"><h2>Consumers</h2><span class="dim small">${whole(stream.consumers)}</span>${create}</div>
    ${load.data && !load.data.items.length
      ? html`<p class="pad mid">Nobody reads this stream through a consumer yet. A consumer remembers for an
        application what it has read.</p>`
      : html`<div class="scroll"><${Loaded} load=${load} what="The list of consumers">${(list) => html`
          <${Table} columns=${CONSUMERS} rows=${list.items} rowKey=${(c) => c.name} label="Consumers" />
          ${list.total > list.items.length
            && html`<div class="foot"><span>${list.items.length} of ${whole(list.total)}</span>
            <a href=${to`consumers?account=${account}&stream=${name}`}>All</a></div>`}`}<//></div>`}</section>`;
}

const standing = (replica) => (replica.leader ? "leader" : replica.current ? "current" : "behind");

const stepDown = (stream, address, reload) => attempt("The leader stays", async () => {
  await call("POST", `${address}/actions/stepdown`);
  reload();
  toast(`${stream.name} has another leader`);
});

const Places = ({ stream, address, reload }) => html`
  <section class="cell flush"><div class="cell-h"><h2>Replicas</h2>
    <span class="small dim">
      ${stream.replicas.length > 1 ? `survives the loss of ${Math.floor((stream.replicas.length - 1) / 2)}`
        : "the only copy"}</span>
    ${stream.replicas.length > 1 && mayChange.value
      && html`<button class="btn s" onClick=${() => stepDown(stream, address, reload)}>Step down</button>`}</div>
  <table aria-label="Replicas"><thead><tr><th>Node</th><th class="r">Behind</th></tr></thead>
    <tbody>${stream.replicas.toSorted((a, b) => b.leader - a.leader).map((one) => html`
    <tr key=${one.name}><td>
      <span class="row"><${Replicas} states=${[standing(one)]} /><span class="mono">${one.name}</span>
      ${one.leader && html`<span class="tag">leader</span>`}</span></td>
        <td class="r">${one.leader ? html`<span class="dim">–</span>` : whole(one.lag)}</td></tr>`)}</tbody></table>
  ${stream.mirror && html`
    <p class="pad">Copies <b class="mono">${stream.mirror.name}</b>, ${whole(stream.mirror.lag)} behind.</p>`}
  ${(stream.sources ?? []).map((one) =>
    html`<p class="pad" key=${one.name}>Collects
      from <b class="mono">${one.name}</b>, ${whole(one.lag)} behind.</p>`)}</section>`;

const loss = (stream) => [
  ["Messages", whole(stream.state.messages)],
  ["Size", bytes(stream.state.bytes)],
  ["Consumers", whole(stream.consumers)],
];

function seal(stream, address, reload) {
  ask({
    title: `Seal ${stream.name}?`,
    body: "It can be read for ever, but nothing is added or removed any more. This cannot be undone.",
    word: stream.name, yes: "Seal stream", keep: "Keep it open", danger: true,
    onYes: async () => {
      await call("POST", `${address}/actions/seal`, { query: { confirm: stream.name }, body: {} });
      reload();
      toast(`${stream.name} is sealed`);
    },
  });
}

function remove(stream, address) {
  ask({
    title: `Delete the stream ${stream.name}?`,
    body: "Its messages cannot be brought back. What is published to its subjects is no longer kept.",
    impact: loss(stream), word: stream.name, yes: "Delete stream", keep: "Keep it", danger: true,
    onYes: async () => {
      await call("DELETE", address, { query: { confirm: stream.name } });
      go(to`streams`);
      toast(`${stream.name} is deleted`,
        `${plural(stream.state.messages, "message")} and ${plural(stream.consumers, "consumer")} are gone.`);
    },
  });
}

function purge(stream, address, reload) {
  let subject = "";
  ask({
    title: `Purge ${stream.name}?`,
    body: html`<p>Removes stored messages. The stream, its settings and its consumers stay.</p>
      <div class="f"><label for="purge-subject">Only this subject <small>optional</small></label>
        <input type="text" class="mono" id="purge-subject" spellcheck=${false}
          onInput=${(event) => { subject = event.target.value.trim(); }} />
        <span class="hint">Leave empty to remove all ${whole(stream.state.messages)} messages.</span></div>`,
    word: stream.name, yes: "Purge messages", keep: "Keep them", danger: true,
    onYes: async () => {
      const { purged } = await call("POST", `${address}/actions/purge`,
        { query: { confirm: stream.name }, body: subject ? { subject } : {} });
      reload();
      toast(`${plural(purged, "message")} removed`, `from ${stream.name}`);
    },
  });
}

const Remove = ({ stream, address, reload }) =>
  html`<section class="cell"><div class="cell-h"><h2>Delete data</h2></div><ul class="items acting">
  ${!stream.config.deny_purge && !stream.config.sealed
    && html`<li><div><b>Purge</b><p>Removes messages and keeps the stream and its consumers.</p></div>
    <button class="btn danger s" onClick=${() => purge(stream, address, reload)}>Purge</button></li>`}
  <li><div><b>Delete stream</b>
    <p>Removes ${plural(stream.state.messages, "message")} and ${plural(stream.consumers, "consumer")}.</p></div>
    <button class="btn danger s" onClick=${() => remove(stream, address)}>Delete</button></li></ul></section>`;
