// Toasts: short messages in a corner that screen readers announce and that disappear by themselves.
import { errorText } from "../api.js";
import { emit, useEvent } from "../events.js";
import { t } from "../texts.js";
import { html, useState } from "../view.js";
import { Icon } from "./icon.js";

const SECONDS = 6;
let last = 0;

/** Show a toast. One of `kind` "bad" stays until the user closes it or leaves the page. */
export const toast = (text, kind = "good") => void emit("toast", { id: ++last, text, kind });

/**
 * Run `action`, then show `done` on success or the error on failure. Return whether it succeeded.
 */
export async function withToast(action, done) {
  try {
    await action();
    if (done) toast(done);
    return true;
  } catch (error) {
    toast(errorText(error), "bad");
    return false;
  }
}

/** Wait for a request that changes something, then call `reload`. Otherwise like `withToast`. */
export const reloadAfter = (request, reload, done) => withToast(() => request.then(() => reload()), done);

export function Toasts() {
  const [shown, setShown] = useState([]);
  const drop = (id) => setShown((now) => now.filter((one) => one.id !== id));
  useEvent("toast", ({ detail: one }) => {
    setShown((now) => [...now.slice(-3), one]);
    if (one.kind !== "bad") setTimeout(drop, SECONDS * 1000, one.id);
  });
  useEvent("hashchange", () => setShown((now) => now.filter((one) => one.kind !== "bad")));
  return html`<div class="toasts" role="status" aria-live="polite">${shown.map((one) => html`
    <div key=${one.id} class="toast ${one.kind}"><span>${one.text}</span>
      <button class="button quiet icon small" aria-label=${t("close")} onClick=${() => drop(one.id)}><${Icon} name="close" /></button>
    </div>`)}</div>`;
}
