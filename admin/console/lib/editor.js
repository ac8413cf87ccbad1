// The frame of forms that create or edit: fields, then a review, then it happens.

import { html, useState } from "../vendor/preact.js";
import { Problem } from "./api.js";
import { Head, toast } from "./parts.js";

/**
 * `form` is a `useDraft`, `sound` whether the rules that need no server hold. `again` loads what
 * somebody else saved meanwhile, as `{config, etag}`; `saved` is called with the answer.
 */
export function Editor({ form, kind, name, edits, sound, path, back, again, saved, fields, review, aside }) {
  const [reviewing, setReviewing] = useState(false);
  const { outlook, busy } = form;
  const changed = !edits || outlook?.changes.length > 0;
  const last = reviewing && outlook;
  const ready = outlook?.valid && sound && changed && !busy && (!last || form.checked);
  const refused = async (problem) => {
    if (!(problem instanceof Problem)) throw problem;
    if (problem.slug !== "etag-mismatch") {
      toast(edits ? `${name} was not changed` : `${name} was not created`, problem.message, "bad");
      return;
    }
    const now = await again();
    form.rebase(now.config, now.etag);
    toast(`${name} was changed by somebody else`, "Your changes are kept and compared with the new state.", "bad");
  };
  const submit = (event) => {
    event.preventDefault();
    if (!ready) return;
    if (last) form.save().then(saved).catch(refused);
    else {
      setReviewing(true);
      scrollTo(0, 0);
    }
  };
  const main = last ? (edits ? "Apply changes" : `Create ${kind}`) : "Review";
  const side = edits && outlook && !changed
    ? "Nothing is changed yet."
    : last ? "Takes about a second." : "Nothing happens before you have seen the result.";
  return html`
    <${Head} path=${path} title=${last ? `Review ${name}` : edits ? `Edit ${name}` : `Create ${kind}`} />
    <div class="sheet cols open">
      <form class="stack" onSubmit=${submit}>
        ${last ? review(outlook) : fields}
        <div class="savebar">
          <button class="btn pri" disabled=${!ready}>${main}</button>
          ${last
            ? html`<button type="button" class="btn quiet" onClick=${() => setReviewing(false)}>Back to the
              form</button>`
            : html`<a class="btn quiet" href=${back}>Cancel</a>`}
          <span class="small mid">${side}</span>
        </div>
      </form>
      <aside class="stack">${aside}</aside>
    </div>`;
}
