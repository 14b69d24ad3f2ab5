// Text to be taken elsewhere. On http:// browsers have no clipboard for pages: there the old way
// is taken, and the text can always be selected by hand.
import { t } from "../texts.js";
import { html, useState } from "../view.js";
import { Icon } from "./icon.js";
import { toast } from "./toasts.js";

export async function copy(text) {
  if (navigator.clipboard) await navigator.clipboard.writeText(text);
  else copyBySelection(text);
  toast(t("copied"));
}

function copyBySelection(text) {
  const area = document.createElement("textarea");
  area.value = text;
  area.className = "hidden-text";
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  if (!done) throw new Error(t("copy_failed"));
}

/** A value to copy; a `secret` one is hidden until asked for. */
export function Copyable({ text, label, secret }) {
  const [shown, setShown] = useState(!secret);
  return html`
    <div class="secret">
      <code>${shown ? text : "•".repeat(16)}</code>
      ${secret && html`<button type="button" class="button icon small" aria-pressed=${shown} aria-label=${t("show", { what: label })}
        title=${t("show", { what: label })} onClick=${() => setShown(!shown)}><${Icon} name="eye" /></button>`}
      <button type="button" class="button icon small" aria-label=${t("copy", { what: label })} title=${t("copy", { what: label })}
        onClick=${() => copy(text).catch((error) => toast(error.message, "bad"))}><${Icon} name="copy" /></button>
    </div>`;
}
