// Backup and restore of a stream, with the two files that the nats tool uses.

import { html, signal } from "../vendor/preact.js";
import { Problem, address, at, call, get } from "./api.js";
import { download } from "./download.js";
import { bytes, plural } from "./format.js";
import { Field } from "./form.js";
import { Icon } from "./marks.js";
import { ask, attempt, toast } from "./parts.js";
import { go, to } from "./route.js";

// Small enough that a slow line sends one within the five seconds that a restore waits.
const PART = 256 * 1024;

export const backUp = ({ account, name, config, state }) => ask({
  title: `Back up ${name}`, keep: "Done",
  body: html`<p>A backup is two files in one folder. It holds ${plural(state.messages, "message")} and the consumers, and
      is restored on the Streams page or by <code>nats stream restore</code>.</p>
    <div class="row wrap">
      <button type="button" class="btn" onClick=${() => download("backup.json", JSON.stringify({ config, state }, null, 2),
        "application/json")}><${Icon} name="down" />backup.json</button>
      <a class="btn" download="stream.tar.s2" href=${address(at`accounts/${account}/streams/${name}/backup`).href}>
        <${Icon} name="down" />stream.tar.s2</a></div>`,
});

export const restore = () => attempt("Not possible", async () => {
  const accounts = (await get("accounts", { limit: 500 })).items.filter((one) => one.jetstream && !one.is_system);
  let [account, files] = [accounts[0]?.name, []];
  const progress = signal("Choose both: backup.json and stream.tar.s2.");
  ask({
    title: "Restore a stream", keep: "Cancel", yes: "Restore stream",
    body: html`<${Field} label="Account">${(is) => html`
        <select ...${is} onChange=${(event) => { account = event.target.value; }}>
          ${accounts.map((one) => html`<option value=${one.name}>${one.name}</option>`)}</select>`}<//>
      <${Field} label="Files of the backup" hint=${progress}>${(is) => html`<input type="file" multiple required ...${is}
        onChange=${(event) => { files = [...event.target.files]; }} />`}<//>`,
    onYes: async () => {
      const [about, data] = [".json", ".s2"].map((end) => files.find((file) => file.name.endsWith(end)));
      const body = await about?.text().then(JSON.parse).catch(() => null);
      const name = body?.config?.name;
      if (!name || !data) throw new Problem(0, { title: "This is no backup", detail: "Choose both of its files at once." });
      const path = at`accounts/${account}/streams/${name}`;
      const { id } = await call("POST", `${path}/actions/restore`, { body });
      for (let sent = 0; sent < data.size; sent += PART) {
        progress.value = `${bytes(sent)} of ${bytes(data.size)} sent.`;
        await call("PUT", `${path}/restore/${id}`, { body: data.slice(sent, sent + PART) });
      }
      await call("PUT", `${path}/restore/${id}`);
      go(to`streams/${account}/${name}`);
      toast(`${name} is restored`);
    },
  });
});
