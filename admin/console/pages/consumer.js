// One consumer. When something is wrong, the diagnosis comes before any number.

import { html, useEffect, useState } from "../vendor/preact.js";
import { at, call, mayChange, useData } from "../lib/api.js";
import { ReadIt } from "../lib/connect.js";
import { Chart } from "../lib/chart.js";
import { ago, rate, since, span, whole } from "../lib/format.js";
import { Icon, Mark, Subject } from "../lib/marks.js";
import { Clock, Copy, Fact, Facts, Head, Loaded, More, Pairs, ask, attempt, toast, useTitle,
  zone } from "../lib/parts.js";
import { go, to } from "../lib/route.js";
import { START, STATES, manner } from "../lib/consumer-words.js";

export default function Consumer({ account, stream, consumer }) {
  useTitle(consumer);
  const address = at`accounts/${account}/streams/${stream}/consumers/${consumer}`;
  const load = useData(address, {}, 3000);
  const path = html`<a href=${to`consumers`}>Consumers</a><span>/</span>
    <a href=${to`streams/${account}/${stream}`} class="mono">${stream}</a>`;
  if (!load.data) return html`<${Head} path=${path} name=${consumer} />
    <${Loaded} load=${load} what=${`The consumer ${consumer}`} />`;
  const { config, mode, info } = load.data;
  const filters = config.filter_subjects?.length ? config.filter_subjects : config.filter_subject
    ? [config.filter_subject] : [];
  return html`
    <${Head} path=${path} name=${consumer}
      acts=${mayChange.value && html`<${Actions} of=${load.data} address=${address} reload=${load.reload} />`}>
      <p class="row wrap under">${filters.map((filter) => html`<${Subject} value=${filter} box />`)}
        ${!filters.length && html`<span>Everything in the stream.</span>`}<span>${manner(mode, config)}</span>
        ${config.description && html`<span>${config.description}</span>`}</p><//>
    <${Loaded} load=${load}>${() => html`
      <${Diagnosis} of=${load.data} address=${address} reload=${load.reload} />
      <${Numbers} of=${load.data} />
      <div class="sheet cols gapped">
        <${History} of=${load.data} />
        <div class="stack">
          ${load.data.state === "stuck" && html`<${Unacked} of=${load.data} />`}
          ${mode === "pull" && html`<${ReadIt} account=${account} stream=${stream} consumer=${consumer} />`}
          <section class="cell"><div class="cell-h"><h2>Position</h2></div><${Pairs} of=${[
            ["Delivered up to", html`${whole(info.delivered.stream_seq)} ${when(info.delivered.last_active)}`],
            ["Acknowledged up to", config.ack_policy !== "none"
              && html`${whole(info.ack_floor.stream_seq)} ${when(info.ack_floor.last_active)}`],
            ["Requests open", mode === "pull" && whole(info.num_waiting)],
            ["Leader", info.cluster?.leader && html`<span class="mono">${info.cluster.leader}</span>`],
          ]} /></section>
          <section class="cell"><div class="cell-h"><h2>Configuration</h2>
            <${Copy} text=${JSON.stringify(config, null, 2)} label="JSON" quiet /></div>
            <${Pairs} of=${[
              ["Began at", START[config.deliver_policy]],
              ["Delivers to", config.deliver_subject && html`<${Subject} value=${config.deliver_subject} />`],
              ["Queue group", config.deliver_group],
              ["Speed", config.replay_policy === "original" ? "As they once came" : "As fast as possible"],
              ["Removed after", config.inactive_threshold > 0
                && `${span(config.inactive_threshold / 1e9)} without use`],
              ["Created", html`<${Clock} at=${load.data.created_at} as="date" />`],
            ]} /></section>
        </div></div>`}<//>`;
}

const when = (at) => since(at) !== null && html`<span class="dim">· ${ago(at)}</span>`;

const Unacked = ({ of: { account, stream, unacked, info } }) => html`<section class="cell flush">
  <div class="cell-h"><h2>Waiting for ack</h2>
    <span class="small dim">${info.num_ack_pending > unacked.length ? `the oldest ${unacked.length}` : "oldest first"}</span></div>
  <table class="tight" aria-label="Waiting for ack">
    <thead><tr><th>Message</th><th>Stored</th><th class="r">Deliveries</th></tr></thead>
    <tbody>${unacked.map(({ seq, stored_at: stored, deliveries }) => html`<tr key=${seq}>
      <td class="name"><a href=${to`messages?account=${account}&stream=${stream}&seq=${seq}`}>${whole(seq)}</a></td>
      <td class="mid">${stored ? ago(stored) : "–"}</td><td class="r">${whole(deliveries)}</td></tr>`)}</tbody></table></section>`;

// ── Diagnosis ──

function Diagnosis({ of, address, reload }) {
  const { diagnosis: it, account, stream, name } = of;
  const acts = mayChange.value ? it.actions : [];
  const done = (verb, body, title, more) => () => attempt(`${name} is as before`, async () => {
    await call("POST", `${address}/actions/${verb}`, { body });
    reload();
    toast(title, more);
  });
  const checks = html`<ul class="items flat checks">${it.checks.map((check) => html`<li key=${check.id}>
    <span class=${check.ok ? "ok-t" : "bad-t"}><${Mark} kind=${check.ok ? "done" : "bad"} /></span>
    ${check.ok ? html`<span>${check.title}</span>`
      : html`<b>${check.title}<span class="sr"> (not in order)</span></b>`}
        <span class="when">${check.value}</span></li>`)}</ul>`;
  const well = it.level === "ok";
  const seq = it.message?.seq;
  return html`<section class=${`sheet diag ${it.level}`} aria-label="Diagnosis">
    <div class="cell">
      ${!well && html`<div class=${`row ${it.level === "off" ? "mid" : `${it.level}-t`}`}>
        <${Mark} kind=${it.level === "off" ? STATES[of.state] : it.level} />
        <b>${it.level === "warn" && of.state !== "behind" ? "Needs a look" : of.text}
          ${it.since_at && html`, since <${Clock} at=${it.since_at} as="minute" /> ${zone()}`}</b></div>`}
      <h2>${well && html`<span class="ok-t"><${Mark} kind="ok" /></span> `}${it.title}</h2><p>${it.text}</p>
      ${(seq || acts.length > 0) && html`<div class="row wrap acts">
        ${seq && html`<a class=${well ? "btn" : "btn pri"}
          href=${to`messages?account=${account}&stream=${stream}&seq=${seq}`}>View the
          message</a>`}
        ${acts.includes("skip") && seq
          && html`<button class="btn"
            onClick=${done("skip", { seq }, `Message ${whole(seq)} is skipped`,
              `${name} goes on with the next one.`)}>Skip it</button>`}
        ${acts.includes("resume")
          && html`<button class="btn pri" onClick=${done("resume", {}, `${name} delivers again`)}>
            <${Icon} name="play" />Resume</button>`}
        ${acts.includes("reset")
          && html`<button class="btn" onClick=${() => reset(of, address, reload)}>Reset position</button>`}</div>`}
      ${acts.includes("skip") && seq
        && html`<p class="hint">Skipping marks this one message as done for <span class="mono">${name}</span>. It
          stays in the stream.</p>`}
    </div>
    <div class="cell"><div class="cell-h"><h3>What was checked</h3>
      <span class="small dim">at the leader${of.info.cluster?.leader && `, ${of.info.cluster.leader}`}</span></div>
        ${checks}</div></section>`;
}

// ── Numbers ──

function Numbers({ of }) {
  const { info, config } = of;
  const growth = of.lag_per_s > 0.05 ? `grows by ${rate(of.lag_per_s)}/s` : of.lag_per_s < -0.05
    ? `shrinks by ${rate(-of.lag_per_s)}/s` : "steady";
  const most = config.max_ack_pending;
  const pace = of.lag_per_s < -0.05 ? -of.lag_per_s : of.state === "ok" ? of.out_msgs_per_s : 0;
  const wait = pace > 0 ? of.lag / pace : Infinity;
  const eta = wait < 1 || !of.lag ? "now" : wait < Infinity ? span(wait) : of.state === "ok" ? "–" : "never";
  return html`<div class="gapped"><${Facts} label="Numbers">
    <${Fact} label="Lag" value=${whole(of.lag)} bad=${of.state === "stuck"} note=${growth} />
    <${Fact} label="Oldest waiting" value=${of.oldest_at ? span(since(of.oldest_at)) : "–"}
      note=${of.oldest_at && html`stored <${Clock} at=${of.oldest_at} />`} />
    <${Fact} label="Waiting for ack" value=${whole(info.num_ack_pending)} unit=${most > 0 && `of ${whole(most)}`}
      note=${config.ack_policy === "none" ? "needs none" : null} />
    <${Fact} label="Out" value=${rate(of.out_msgs_per_s)} unit="/s" note="delivered" />
    <${Fact} label="Redelivered" value=${whole(info.num_redelivered)} note="still unanswered" />
    <${Fact} label="Caught up in" value=${eta} note=${of.lag ? "at this pace" : "nothing waits"} />
  <//></div>`;
}

const KEPT = 400;

/** Lag and deliveries: a point a minute from the server, then one for each look of this page. */
function History({ of }) {
  const [seen, setSeen] = useState([]);
  useEffect(() => {
    setSeen((old) => [...old.slice(1 - KEPT), [Date.now() / 1000, of.lag, of.out_msgs_per_s]]);
  }, [of]);
  const { data } = useData("metrics/query",
    { range: "1h", stream: `${of.account}/${of.stream}`, consumer: of.name, ids: "lag,out_msgs_per_s" }, 60000);
  const kept = data?.t.map((t, i) => [t, ...data.series.map((one) => one.v[i])]) ?? [];
  const points = [...kept.filter(([t]) => t < seen[0]?.[0]), ...seen];
  const [t, lag, out] = [0, 1, 2].map((i) => points.map((point) => point[i]));
  return html`<div class="stack">
    <${Chart} title="Lag" side="messages not yet delivered, last hour" height=${150}
      none="The line begins now." format=${whole}
      times=${t} series=${[{ name: "Lag", values: lag }]} />
    <${Chart} title="Delivered" side="per second" height=${130} none="The line begins now." unit="/s" times=${t}
      series=${[{ name: "Out", values: out }]} />
  </div>`;
}

// ── Actions ──

const PAUSES = [[900, "15 minutes"], [3600, "an hour"], [28800, "8 hours"], [604800, "a week"]];

function Actions({ of, address, reload }) {
  const { account, stream, name } = of;
  const post = (verb, body, title, more) => attempt(`${name} is as before`, async () => {
    await call("POST", `${address}/actions/${verb}`, { body });
    reload();
    toast(title, more);
  });
  const pause = () => {
    let seconds = 3600;
    ask({
      title: `Pause ${name}?`,
      body: html`<p>It delivers nothing meanwhile and remembers its position. Messages wait in the stream.</p>
        <div class="f"><label for="pause-for">For</label>
          <select id="pause-for" onChange=${(event) => { seconds = Number(event.target.value); }}>
          ${PAUSES.map(([value, words]) =>
            html`<option value=${value} selected=${value === seconds}>${words}</option>`)}</select></div>`,
      keep: "Keep it running", yes: "Pause",
      onYes: async () => {
        await call("POST", `${address}/actions/pause`, { body: { for_s: seconds } });
        reload();
        toast(`${name} is paused`, `for ${PAUSES.find(([value]) => value === seconds)[1]}`);
      },
    });
  };
  return html`
    ${of.state === "paused"
      ? html`<button class="btn" onClick=${() => post("resume", {}, `${name} delivers again`)}>
        <${Icon} name="play" />Resume</button>`
      : html`<button class="btn" onClick=${pause}><${Icon} name="pause" />Pause</button>`}
    <a class="btn" href=${to`consumers/${account}/${stream}/${name}/edit`}><${Icon} name="edit" />Edit</a>
    <${More} items=${[["retry", "Reset position", () => reset(of, address, reload)],
      ...(of.info.priority_groups ?? []).filter((one) => one.pinned_client_id).map(({ group }) =>
        ["play", `Unpin the worker of ${group}`, () => post("unpin", { group }, `The next worker of ${group} takes over`)]),
      ["trash", "Delete", () => remove(of, address)]]} />`;
}

function reset(of, address, reload) {
  let seq = null;
  ask({
    title: `Reset the position of ${of.name}?`,
    body: html`<p>It delivers again from the message you name, or from the first that was never acknowledged.</p>
      <div class="f"><label for="reset-seq">From message number <small>optional</small></label>
        <input id="reset-seq" type="number" min="1" class="mono" placeholder=${of.info.ack_floor.stream_seq + 1}
          onInput=${(event) => { seq = Number(event.target.value) || null; }} /></div>`,
    impact: [["Waiting for ack now", whole(of.info.num_ack_pending)]], word: of.name, keep: "Keep the position",
    yes: "Reset position", danger: true,
    onYes: async () => {
      await call("POST", `${address}/actions/reset`, { body: seq ? { seq } : {} });
      reload();
      toast(`${of.name} begins again`, seq && `from message ${whole(seq)}`);
    },
  });
}

function remove(of, address) {
  ask({
    title: `Delete the consumer ${of.name}?`,
    body: "Its position is forgotten. The messages stay in the stream.",
    impact: [["Not yet delivered", whole(of.lag)], ["Waiting for ack", whole(of.info.num_ack_pending)]],
    word: of.name, keep: "Keep it", yes: "Delete consumer", danger: true,
    onYes: async () => {
      await call("DELETE", address, { query: { confirm: of.name } });
      go(to`streams/${of.account}/${of.stream}`);
      toast(`${of.name} is deleted`);
    },
  });
}
