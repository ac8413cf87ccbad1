// Every change, who made it, and what it was before.

import { html, useState } from "../vendor/preact.js";
import { useList } from "../lib/api.js";
import { csv, download } from "../lib/download.js";
import { Icon } from "../lib/marks.js";
import { Clock, Head, Void, useTitle, zone } from "../lib/parts.js";
import { shown as valueOf } from "../lib/review.js";
import { Filter, Listing, NoMatch } from "../lib/table.js";
import { refine } from "../lib/route.js";

function Change({ entry }) {
  // Of something new every field would be a change.
  const [first, ...more] = (entry.changes ?? []).filter((one) => one.from !== null);
  if (!first) return null;
  return html`<span class="cut">
    <span class="mid">${first.path.replace(/^\//, "")}</span> <span class="del mono small">
      ${valueOf(first.path, first.from)}</span> →
    <span class="add mono small">${valueOf(first.path, first.to)}</span>
    ${more.length > 0 && html` <span class="dim small"
      title=${more.map((one) => one.path.replace(/^\//, "")).join(", ")}>and ${more.length} more</span>`}</span>`;
}

const COLUMNS = [
  { title: "When", cls: "mid bare", cell: (e) => html`<${Clock} at=${e.at} as="date" />, <${Clock} at=${e.at} />` },
  { title: "Who", cls: "bare", cell: (e) => e.who },
  { title: "Through", cls: "mid off", cell: (e) => ({ console: "Console", api: "API" })[e.through] ?? e.through },
  { title: "What", cls: "wide bare", cell: (e) => e.text },
  { title: "Before → after", cls: "p2 off w350", cell: (e) => html`<${Change} entry=${e} />` },
];

export default function Audit({ query }) {
  useTitle("Audit");
  const [shown, setShown] = useState(100);
  const { q = "" } = query;
  const load = useList("audit", { q }, shown, 10000);
  const list = load.data;
  const save = () => download("gust-audit.csv",
    csv([["at", "who", "through", "account", "object", "text", "node"],
      ...list.items.map((e) => [e.at, e.who, e.through, e.account, e.object, e.text, e.node])]), "text/csv");
  const tools = html`
    <${Filter} label="Filter changes" hint="Who, what or object" value=${q}
      onInput=${(text) => refine({ q: text })} />
    <span class="grow"></span><span class="small mid">Times in ${zone()}</span>`;
  const none = q
    ? html`<${NoMatch} what="change" text=${q} clear=${() => refine({ q: null })}>
        The filter looks at people, objects and words.<//>`
    : html`<${Void} title="Nothing was changed yet">
        Creating a stream, pausing a consumer or adding a user leaves a line here.<//>`;
  return html`
    <${Head} title="Audit" say="Every change made here or through the admin API."
      acts=${list?.items.length > 0
        && html`<button class="btn" onClick=${save}><${Icon} name="down" />Export</button>`} />
    <${Listing} load=${load} label="Changes" columns=${COLUMNS} rowKey=${(e) => `${e.node} ${e.id}`}
      tools=${tools} narrowed=${q}
      none=${none} onMore=${() => setShown(shown + 200)} />`;
}
