// What needs a person, each with the way to it.

import { html } from "../vendor/preact.js";
import { since, span } from "./format.js";
import { Mark } from "./marks.js";
import { to } from "./route.js";

function place(alert) {
  if (alert.consumer) return to`consumers/${alert.account}/${alert.stream}/${alert.consumer}`;
  if (alert.stream) return to`streams/${alert.account}/${alert.stream}`;
  return ["operation", "plaintext"].includes(alert.id) ? to`settings` : to`cluster`;
}

export const AlertList = ({ items }) => html`<ul class="items">${items.map((alert) => html`<li key=${alert.id}>
  <span class=${alert.level === "info" ? "dim" : `${alert.level}-t`}><${Mark} kind=${alert.level} /></span>
  <div><a href=${place(alert)}><b class=${alert.stream ? "mono" : ""}>${alert.title}</b></a><p>${alert.text}</p></div>
  ${alert.since_at && html`<span class="when">${span(since(alert.since_at))}</span>`}</li>`)}</ul>`;
