// Copies text to the clipboard. The Clipboard API is unavailable over plain HTTP, where execCommand
// is used instead. The text can always be selected manually.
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

/** A value with a copy button. A `secret` value is masked until the user reveals it. */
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
