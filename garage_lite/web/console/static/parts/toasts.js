// Short words about what was just done, in a corner, read out and gone after a while.
import { errorText } from "../api.js";
import { t } from "../texts.js";
import { html, useEffect, useState } from "../view.js";
import { Icon } from "./icon.js";

const SECONDS = 6;
const listeners = new Set();
let last = 0;

/** Tell of something that went well, or (`kind` "bad") did not; the latter stays until closed. */
export function toast(text, kind = "good") {
  const one = { id: ++last, text, kind };
  for (const listener of listeners) listener(one);
}

/** Do it, and tell: `done` when it went well, the reason when not. Returns whether it did. */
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

export function Toasts() {
  const [shown, setShown] = useState([]);
  const drop = (id) => setShown((now) => now.filter((one) => one.id !== id));
  useEffect(() => {
    const show = (one) => {
      setShown((now) => [...now.slice(-3), one]);
      if (one.kind !== "bad") setTimeout(drop, SECONDS * 1000, one.id);
    };
    listeners.add(show);
    return () => listeners.delete(show);
  }, []);
  return html`<div class="toasts" role="status" aria-live="polite">${shown.map((one) => html`
    <div key=${one.id} class="toast ${one.kind}"><span>${one.text}</span>
      <button class="button quiet icon small" aria-label=${t("close")} onClick=${() => drop(one.id)}><${Icon} name="close" /></button>
    </div>`)}</div>`;
}
