// What a change will do, before it is done.

import { html } from "../vendor/preact.js";
import { call } from "./api.js";
import { ask, attempt } from "./parts.js";
import { bytes, exactly, plural, whole } from "./format.js";
import { Mark } from "./marks.js";

const NANOS = new Set(["max_age", "duplicate_window", "ack_wait", "inactive_threshold", "idle_heartbeat",
  "max_expires",
  "subject_delete_marker_ttl"]);
const SIZES = new Set(["max_bytes", "max_msg_size", "max_storage", "max_memory", "max_payload"]);

/** A value of a configuration as it is best compared. */
export function shown(path, value) {
  const field = path.split("/").at(-1).split(".").at(-1);
  if (field.endsWith("_port") && value) return String(value);
  if (field.startsWith("max_") && value == null) return "no limit";
  if (value === null || value === undefined || value === "") return "nothing";
  if (typeof value === "number" && /^(max_|subject_delete)/.test(field) && value <= 0) return "no limit";
  if (typeof value === "number" && NANOS.has(field)) return exactly(value / 1e9);
  if (typeof value === "number" && SIZES.has(field)) return bytes(value);
  if (typeof value === "number") return whole(value);
  if (typeof value === "boolean") return value ? "yes" : "no";
  if (Array.isArray(value) && value.every((one) => typeof one === "string")) return value.join(", ") || "none";
  return typeof value === "string" ? value : JSON.stringify(value);
}

const EFFECTS = { live: "At once", destructive: "At once, deletes data", restart: "After a restart" };

export const Changes = ({ changes }) => html`<div class="impact scroll" tabindex="0"><table aria-label="Changes">
  <thead><tr><th>Setting</th><th>Now</th><th>Then</th><th>Takes effect</th></tr></thead>
  <tbody>${changes.map((change) => html`<tr key=${change.path}><td class="mono">${change.path.replace(/^\//, "")}</td>
    <td class="fold-line"><span class="del mono">${shown(change.path, change.from)}</span></td>
    <td class="fold-line"><span class="add mono">${shown(change.path, change.to)}</span></td>
    <td class=${change.effect === "destructive" ? "bad-t" : ""}>
      ${EFFECTS[change.effect] ?? change.effect}</td></tr>`)}</tbody></table></div>`;

export const Warnings = ({ warnings }) => html`<ul class="items flat">${warnings.map((warning) => html`
  <li key=${warning.code}><span class="warn-t"><${Mark} kind="warn" /></span><p>${warning.message}</p></li>`)}</ul>`;

/** What is lost or touched, in numbers; nothing for a change without victims. */
export function losses({ messages, bytes: size, consumers, connections }) {
  return [
    messages > 0 && `${plural(messages, "message")} (${bytes(size)})`,
    consumers > 0 && plural(consumers, "consumer"),
    connections > 0 && plural(connections, "connection"),
  ].filter(Boolean);
}

/** Has the server rehearse a request, shows what would change, and sends it on a yes. `then` gets the answer. */
export const review = ({ title, yes, method, path, then, ...request }) => attempt("Not possible", async () => {
  const { changes, warnings } = await call(method, path, { ...request, query: { dry_run: true } });
  ask({
    title, yes, keep: "Back", wide: true,
    body: html`<p>Checked by the server. Nothing has happened yet.</p>
      ${changes.length > 0 && html`<${Changes} changes=${changes} />`}
      ${warnings.length > 0 && html`<${Warnings} warnings=${warnings} />`}`,
    onYes: async () => then(await call(method, path, request)),
  });
});
