// The card that turns default encryption on or off, for one bucket or for new buckets.
import { t } from "../texts.js";
import { html } from "../view.js";
import { Notice } from "./status.js";
import { withToast } from "./toasts.js";

/** `scope` is "bucket" or "new_buckets". `set(enabled)` stores the choice and reloads `enabled`. */
export function EncryptionCard({ scope, enabled, set }) {
  const toggle = async ({ target }) => {
    if (!(await withToast(() => set(target.checked), t("saved")))) target.checked = enabled;
  };
  return html`<section class="card stack"><h2>${t("encryption.title")}</h2>
    <label class="check"><input type="checkbox" checked=${enabled} onChange=${toggle} />
      <span><strong>${t(`encryption.${scope}`)}</strong><br /><span class="hint">${t(`encryption.${scope}_hint`)}</span></span></label>
    ${enabled && html`<${Notice} kind="warn">${t("encryption.key_warning")}<//>`}
    <p><a href="/manual/encryption" target="_blank">${t("encryption.manual")}</a></p></section>`;
}
