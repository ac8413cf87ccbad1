// All that needs a person now.

import { html } from "../vendor/preact.js";
import { AlertList } from "../lib/alert-list.js";
import { address, useData } from "../lib/api.js";
import { plural } from "../lib/format.js";
import { Calm, Icon } from "../lib/marks.js";
import { Head, Loaded, Void, useTitle } from "../lib/parts.js";

export default function Alerts() {
  useTitle("Alerts");
  const load = useData("alerts");
  const count = load.data?.items.length;
  return html`<${Head} title=${count ? plural(count, "alert") : "Alerts"}
      say="The console watches nodes, streams and consumers. To be called, give Prometheus the rules file."
      acts=${html`<a class="btn" href=${address("alerts/rules.yaml").href} download="gust-alerts.yaml">
        <${Icon} name="down" />Rules file</a>`} />
    <${Loaded} load=${load} what="The list of alerts">${({ items }) => html`<div class="sheet">${count
      ? html`<section class="cell"><${AlertList} items=${items} /></section>`
      : html`<${Void} above=${html`<${Calm} />`} title="Nothing needs attention">
        A node that is away, a stream near its limit or a stuck consumer would stand here.<//>`}</div>`}<//>`;
}
