// Secrets: twelve dots until somebody asks, which the server notes in the audit list.

import { html, useState } from "../vendor/preact.js";
import { Icon } from "./marks.js";
import { Copy, attempt } from "./parts.js";

const DOTS = "•".repeat(12);

/**
 * Text with a secret in it. `reveal` fetches the secret; `write` makes the text from it, and `masked`
 * from the dots. Copying does not show it.
 */
export function Secret({ reveal, what, block, write = (secret) => secret, masked = write }) {
  const [text, setText] = useState(null);
  const fetchText = async () => write(await reveal());
  const toggle = () => (text ? setText(null) : attempt("Not revealed", async () => setText(await fetchText())));
  const buttons = html`<button type="button" class="icon-btn eye" onClick=${toggle} aria-pressed=${Boolean(text)}
      aria-label=${`Reveal ${what}`} title="Reveal"><${Icon} name="eye" /></button>
    <${Copy} text=${text ?? fetchText} what=${what} />`;
  return block
    ? html`<div class="code hiding"><pre tabindex="0">${text ?? masked(DOTS)}</pre>${buttons}</div>`
    : html`<span class="secret" data-open=${text ? "" : undefined}>
      <code>${text ?? masked(DOTS)}</code>${buttons}</span>`;
}
