// A button whose work takes a while: until that is done it can't be pressed again.
import { html, useState } from "../view.js";

/** `act()` must not throw; see `telling`. */
export function AsyncButton({ run, children, ...attributes }) {
  const [busy, setBusy] = useState(false);
  const press = () => {
    setBusy(true);
    run().finally(() => setBusy(false));
  };
  return html`<button type="button" ...${attributes} disabled=${busy} onClick=${press}>${children}</button>`;
}
