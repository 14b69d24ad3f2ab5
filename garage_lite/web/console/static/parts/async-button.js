// A button that is disabled while its asynchronous action runs.
import { html, useState } from "../view.js";

/** `run()` must not throw; wrap it in `withToast`. */
export function AsyncButton({ run, children, ...attributes }) {
  const [busy, setBusy] = useState(false);
  const press = () => {
    setBusy(true);
    run().finally(() => setBusy(false));
  };
  return html`<button type="button" ...${attributes} disabled=${busy} onClick=${press}>${children}</button>`;
}
