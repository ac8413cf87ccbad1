// The door: log in, or create the first admin.

import { html, useEffect, useState } from "../vendor/preact.js";
import { Problem, call, loadSession, session } from "../lib/api.js";
import { span } from "../lib/format.js";
import { Field } from "../lib/form.js";
import { Logo, Wind } from "../lib/marks.js";
import { Note, useTitle } from "../lib/parts.js";

/** The set-up token of a link like /#setup=TOKEN; it leaves the address at once. */
function tokenFromAddress() {
  const token = new URLSearchParams(location.hash.slice(1)).get("setup") ?? "";
  if (token) history.replaceState(null, "", location.pathname + location.search);
  return token;
}

export default function Login() {
  const { state, ended, server_name: server, version, plaintext } = session.value;
  const first = state === "setup";
  const [lockedOut, setLockedOut] = useState(false);
  const byToken = first || lockedOut;
  const [title, action] = first ? ["Create the first admin", "Create admin and log in"]
    : lockedOut ? ["Set a new password", "Set password and log in"] : ["Log in", "Log in"];
  useTitle(title);
  const [token, setToken] = useState(tokenFromAddress);
  const [username, setUsername] = useState("");
  const [password, setPassword] = useState("");
  const [problem, setProblem] = useState(null);
  const [wait, setWait] = useState(0);
  const [busy, setBusy] = useState(false);
  useEffect(() => {
    if (!wait) return undefined;
    const timer = setTimeout(() => setWait(wait - 1), 1000);
    return () => clearTimeout(timer);
  }, [wait]);
  const submit = async (event) => {
    event.preventDefault();
    setBusy(true);
    try {
      await (byToken
        ? call("POST", "setup", { body: { token: token.trim(), username, password } })
        : call("POST", "session", { body: { username, password } }));
      await loadSession();
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      setProblem(error);
      setWait(error.retryAfter ?? 0);
      // Somebody else may have done the set-up meanwhile.
      if (first && error.status === 409) await loadSession();
    } finally {
      setBusy(false);
    }
  };
  const turn = () => {
    setLockedOut(!lockedOut);
    setProblem(null);
    setWait(0);
  };
  const type = (set) => (event) => set(event.target.value);
  return html`<main class="gate">
    <section>
      <span class="brand"><${Logo} />Gust</span>
      <form class="mid-col" onSubmit=${submit}>
        <div><h1 tabindex="-1">${title}</h1>
          ${lockedOut && html`<p class="mid under">An admin can do that in Settings. Without one,
            run <code>gust admin reset-password</code> on the server for a token.</p>`}
          ${first && html`<p class="mid under">Nobody can log in yet. The set-up token proves that you have access to
            the server.</p>`}</div>
        ${plaintext && html`<${Note} kind="warn">This page came over the network without TLS. What you type can be
          read on the way.<//>`}
        ${ended && !problem && html`
          <${Note} kind="info" tone="">Your session is over. After logging in you are back where you were.<//>`}
        ${problem && html`<div role="alert">
          <${Note} kind="bad" title=${problem.title}>
            ${wait > 0 ? `The next attempt is possible in ${span(wait)}.` : problem.message}<//></div>`}
        ${byToken && html`<${Field} label=${first ? "Set-up token" : "Token"}
          hint=${first && "In the server’s log, as part of a link to this page."}>
          ${(is) => html`
          <input type="text" class="mono" autocomplete="off" spellcheck=${false} required value=${token} ...${is}
            onInput=${type(setToken)} />`}<//>`}
        <${Field} label="Username" hint=${lockedOut && "A new name becomes an admin."}>
          ${(is) => html`<input type="text" class="mono" autocomplete="username" spellcheck=${false}
            autocapitalize="off" required autofocus value=${username} ...${is} onInput=${type(setUsername)} />`}<//>
        <${Field} label="Password" hint=${byToken && "10 characters or more. A sentence works well."}>${(is) => html`
          <input type="password" autocomplete=${byToken ? "new-password" : "current-password"} required
            minlength=${byToken ? 10 : undefined} value=${password} ...${is} onInput=${type(setPassword)} />`}<//>
        <div class="row wrap"><button class="btn pri" disabled=${busy || wait > 0}>${action}</button>
          ${!first && html`<button type="button" class="btn quiet" onClick=${turn}>
            ${lockedOut ? "Back" : "Locked out?"}</button>`}</div>
      </form>
      <p class="small mid">${server} · Gust ${version}</p>
    </section>
    <${Wind} /></main>`;
}
