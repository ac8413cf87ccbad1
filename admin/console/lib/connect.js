// The connection card: how an application reaches an account.

import { html, useState } from "../vendor/preact.js";
import { at, call, isOperator, useData, useList } from "./api.js";
import { Code, Copy, Loaded, Tabs } from "./parts.js";
import { Secret } from "./secret.js";

const Value = ({ value, what }) =>
  html`<dd class="secret"><code>${value}</code><${Copy} text=${value} what=${what} /></dd>`;

const inShell = (text) => (/^[\w.-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`);
const inString = (text) => JSON.stringify(text).slice(1, -1);

/** Fetches the password of the card's user; null if it cannot be had. */
const revealer = (account, { user }) => (user?.revealable && isOperator.value
  ? async () => (await call("POST", at`accounts/${account}/credentials/${user.name}/actions/reveal`)).password
  : null);

/** `code` has a placeholder for the password, which `quote` makes fit there. */
function Snippet({ code, quote, reveal, what }) {
  const fill = (text) => code.replace(/(?<=[ ":])PASSWORD\b/, () => text);
  return reveal
    ? html`<${Secret} key=${code} block reveal=${reveal} what=${what} masked=${fill}
      write=${(password) => fill(quote(password))} />`
    : html`<${Code} text=${code} what=${what} />`;
}

function Proof({ user, reveal }) {
  if (user.kind === "nkey") return html`<dt>Log-in</dt><dd class="mid">with the key of <code>${user.name}</code></dd>`;
  const why = user.kind !== "managed" ? "as in the configuration"
    : user.revealable ? "operators can reveal it" : "was shown once; rotate it for a new one";
  return html`<dt>Username</dt><${Value} value=${user.name} what="username" /><dt>Password</dt>
    ${reveal ? html`<dd><${Secret} key=${user.name} reveal=${reveal} what="password" /></dd>`
      : html`<dd class="mid">${why}</dd>`}`;
}

const withLogin = (url, { user }) =>
  (user?.kind === "managed" ? url.replace("://", `://${user.name}:PASSWORD@`) : url);

/** The command that takes the next message of a pull consumer. */
export function ReadIt({ account, stream, consumer }) {
  const way = useData(at`accounts/${account}/connection`, {}, 0).data;
  if (!way) return null;
  const code = way.examples[0].code.replace(/sub '.*'$/, () => `consumer next ${inShell(stream)} ${inShell(consumer)}`);
  return html`<section class="cell wraps"><div class="cell-h"><h2>Read a message</h2></div>
    <${Snippet} code=${code} quote=${inShell} reveal=${revealer(account, way)} what="command" /></section>`;
}

/** Without `account` the reader picks one. */
export function Connect({ account }) {
  const accounts = useList("accounts", {}, 100, 0);
  const [picked, pick] = useState(null);
  const names = (accounts.data?.items ?? []).filter((one) => !one.is_system);
  const busiest = names.reduce((best, one) => (one.connections > (best?.connections ?? -1) ? one : best), null);
  const name = account ?? picked ?? busiest?.name;
  const [user, pickUser] = useState(null);
  const load = useData(name ? at`accounts/${name}/connection` : null, { user }, 0);
  const reveal = load.data && revealer(name, load.data);
  return html`<section class="cell"><div class="cell-h"><h2>Connect</h2>
      ${!account && names.length > 1 && html`<label class="row small mid">as <select class="s" value=${name}
        onChange=${(event) => pick(event.target.value)}>
        ${names.map((one) => html`<option value=${one.name}>${one.display_name || one.name}</option>`)}</select>
          </label>`}
      ${account && load.data?.users.length > 1 && html`<label class="row small mid">as <select class="s"
        value=${user ?? load.data.user.name} onChange=${(event) => pickUser(event.target.value)}>
        ${load.data.users.map((one) => html`<option value=${one.name}>${one.name}</option>`)}</select></label>`}</div>
    <${Loaded} load=${load} what="The addresses">${(way) => html`
      <${Tabs} label="Connection details" tabs=${[
        ["parameters", "Parameters", html`<dl class="kv">
          <dt>Host</dt><${Value} value=${way.host} what="host" />
          <dt>Port</dt><${Value} value=${String(way.port)} what="port" />
          ${way.auth_required && way.user && html`<${Proof} user=${way.user} reveal=${reveal} />`}
          ${way.auth_required && !way.user && html`<dt>Log-in</dt><dd class="mid">needs a credential</dd>`}
          ${!way.auth_required && html`<dt>Log-in</dt><dd class="mid">none needed</dd>`}
          ${way.websocket_urls.length > 0
            && html`<dt>WebSocket</dt><${Value} value=${way.websocket_urls[0]} what="WebSocket address" />`}</dl>`],
        ["url", "Client URL", html`${way.urls.map((url) => html`<${Snippet} code=${withLogin(url, way)}
          quote=${encodeURIComponent} reveal=${reveal} what="client URL" />`)}`],
        ["examples", "Examples", html`<${Tabs} label="Language" small tabs=${way.examples.map((one) => [
          one.id, one.title, html`<${Snippet} code=${one.code} quote=${one.id === "cli" ? inShell : inString}
            reveal=${reveal} what="example" />`])} />`],
      ]} />`}<//></section>`;
}
