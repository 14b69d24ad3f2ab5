// Toasts: short messages that screen readers announce, and that disappear by themselves.
import { errorText } from "../api.js";
import { emit, useEvent } from "../events.js";
import { t } from "../texts.js";
import { html, useEffect, useRef, useState } from "../view.js";
import { Icon } from "./icon.js";

const SECONDS = 6;
const UNDO_SECONDS = 12;
const SHOWN_MAX = 4;
let last = 0;

/** Show a toast. One of `kind` "bad" stays until the user closes it or leaves the page. */
export const toast = (text, kind = "good") => void emit("toast", { id: ++last, text, kind });

/** Show a toast with a button that calls `undo()`, as Ctrl+Z does. It replaces an earlier one. */
export const toastWithUndo = (text, undo) =>
  void emit("toast", { id: ++last, text, kind: "good", undo });

/** Call this when the user begins something else, so that Ctrl+Z never takes back an earlier change. */
export const withdrawUndo = () => emit("undo-withdrawn");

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
export const reloadAfter = (request, reload, done) =>
  withToast(() => request.then(() => reload()), done);

export function Toasts() {
  const [shown, setShown] = useState([]);
  const keep = (stays) => setShown((now) => now.filter(stays));
  useEvent("toast", ({ detail: added }) =>
    setShown((now) =>
      [...now.filter(({ undo }) => !(undo && added.undo)), added].slice(-SHOWN_MAX),
    ),
  );
  useEvent("hashchange", () => keep(({ kind }) => kind !== "bad"));
  useEvent("undo-withdrawn", () => keep(({ undo }) => !undo));
  const item = (one) =>
    html`<${Toast} key=${one.id} ...${one} close=${() => keep(({ id }) => id !== one.id)} />`;
  return html`<div class="toasts" role="status" aria-live="polite">${shown.map(item)}</div>`;
}

function Toast({ text, kind, undo, close }) {
  const element = useRef(null);
  useEffect(() => {
    if (kind === "bad") return undefined;
    const isAboutToUndo = () => undo && element.current.matches(":hover, :focus-within");
    const timer = setInterval(
      () => isAboutToUndo() || close(),
      (undo ? UNDO_SECONDS : SECONDS) * 1000,
    );
    return () => clearInterval(timer);
  }, []);
  const undoOnce = () => {
    close();
    undo();
  };
  useEvent("keydown", (event) => {
    const isUndoKey = (event.ctrlKey || event.metaKey) && !event.shiftKey && event.key === "z";
    const isElsewhere = event.target.closest?.("dialog, textarea, input:not([type=checkbox])");
    if (!undo || !isUndoKey || isElsewhere) return;
    event.preventDefault();
    undoOnce();
  });
  return html`<div ref=${element} class="toast ${kind}"><span>${text}</span>
    ${undo && html`<button class="toast-undo" onClick=${undoOnce}>${t("shell.undo")}</button>`}
    <button aria-label=${t("close")} onClick=${close}><${Icon} name="close" /></button></div>`;
}
