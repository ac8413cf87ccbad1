// The way from a new server to the first consumed message.

import { html } from "../vendor/preact.js";
import { mayChange } from "./api.js";
import { Pill } from "./marks.js";
import { to } from "./route.js";

const STEPS = {
  runtime: ["Enable messaging", "Clients can connect, and streams have a place to live.", "Open settings",
    to`settings`],
  stream: ["Create a stream", "It keeps the messages of the subjects you name.", "Create stream", to`streams/new`],
  consumer: ["Create a consumer", "It remembers what an application has read and confirmed.", "Create consumer",
    to`consumers/new`],
};
const STATES = { done: ["done", "Done"], open: ["busy", "Next"], locked: ["lock", "Later"] };

export const FirstSteps = ({ steps }) => html`
  <section class="sheet rail" aria-label="First steps">${steps.map((step, i) => {
    const [title, text, act, address] = STEPS[step.id];
    const next = step.state === "open";
    return html`<div class=${`cell ${next ? "now" : step.state === "locked" ? "todo" : ""}`} key=${step.id}>
      <span class="n">Step ${i + 1} <${Pill} kind=${STATES[step.state][0] === "busy" ? "off" : STATES[step.state][0]}>
        ${STATES[step.state][1]}<//></span>
      <h2>${title}</h2><p>${step.reason ?? text}</p>
      ${next && mayChange.value && html`<div class="row"><a class="btn pri" href=${address}>${act}</a></div>`}</div>`;
  })}</section>`;
