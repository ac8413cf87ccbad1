// Identity and limits of an account that is made in the console.

import { html } from "../vendor/preact.js";
import { at, call, mayChange } from "./api.js";
import { announce } from "./credentials.js";
import { bytes, whole } from "./format.js";
import { Group, NumberSetting, SIZES, TextSetting, useEdits } from "./form.js";
import { attempt, toast } from "./parts.js";
import { review } from "./review.js";
import { go, to } from "./route.js";

// Field, label, what is used of it, and its unit if it is a size.
const LIMITS = [
  ["max_streams", "Streams", (a) => `${whole(a.streams)} in use`],
  ["max_consumers", "Consumers per stream", (a) => `${whole(a.consumers)} in all`],
  ["max_storage", "Storage", (a) => `${bytes(a.storage)} in use`, "GiB"],
  ["max_connections", "Connections", (a) => `${whole(a.connections)} open`],
  ["max_subscriptions", "Subscriptions per client", (a) => `${whole(a.subscriptions)} in all`],
  ["max_memory", "Memory", (a) => `${bytes(a.memory)} in use`, "MiB"],
  ["max_leafnodes", "Leafnodes"],
  ["max_payload", "Largest message", null, "MiB"],
];
const FIELDS = ["display_name", "description", ...LIMITS.map(([field]) => field)];

/** Without `account` it creates one, with its first credential. */
export function AccountForm({ account, reload }) {
  const form = useEdits(account ?? {}, !account);
  const { name } = form.draft;
  const created = async () => {
    await attempt(`${name} has no credential yet`, async () =>
      announce(await call("PUT", at`accounts/${name}/credentials/${`${name}-client`}`, { fresh: true })));
    go(to`accounts/${name}`);
  };
  const changed = async () => {
    await reload();
    form.reset();
    toast(`${name} is changed`);
  };
  const submit = (event) => {
    event.preventDefault();
    const body = Object.fromEntries(FIELDS.map((field) => [field, form.draft[field]]));
    review({ method: "PUT", path: at`accounts/${name}`, body, ...(account
      ? { title: `Change ${name}?`, yes: "Apply", match: account.etag, then: changed }
      : { title: `Create the account ${name}?`, yes: "Create account", fresh: true, then: created }) });
  };
  return html`<form class="stack" onSubmit=${submit}>
    <${Group} title="Identity" disabled=${!mayChange.value}>
      <div class="two"><${TextSetting} form=${form} field="name" label="Name" mono example="checkout"
          hint="Letters, digits, - and _. Cannot be changed later." locked=${account && "Fixed since creation."} />
        <${TextSetting} form=${form} field="display_name" label="Display name" optional nothing="" /></div>
      <${TextSetting} form=${form} field="description" label="Description" optional nothing="" /><//>
    <${Group} title="Limits" say="Empty means no limit. Nothing stored is removed when you lower one."
      disabled=${!mayChange.value}><div class="three">${LIMITS.map(([field, label, used, unit]) => html`
      <${NumberSetting} key=${`${field} ${account?.[field]}`} form=${form} field=${field} label=${label} nothing=${null}
        units=${unit && SIZES} preferred=${unit} hint=${account && used?.(account)} />`)}</div><//>
    ${mayChange.value && html`<div class="savebar">
      <button class="btn pri" disabled=${!name || !form.changed.length}>${account ? "Review changes" : "Review"}</button>
      ${account ? !form.changed.length && html`<span class="small mid">No changes yet.</span>`
        : html`<a class="btn quiet" href=${to`accounts`}>Cancel</a>`}</div>`}
  </form>`;
}
