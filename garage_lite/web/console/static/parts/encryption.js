// The card that turns default encryption on or off, for one bucket or for new buckets.
import { t } from "../texts.js";
import { html } from "../view.js";
import { Check } from "./dialog.js";
import { Card, Notice } from "./status.js";
import { withToast } from "./toasts.js";

/** `scope` is "bucket" or "new_buckets". `set(enabled)` stores the choice and reloads `enabled`. */
export function EncryptionCard({ scope, enabled, set }) {
  const toggle = async ({ target }) => {
    if (!(await withToast(() => set(target.checked), t("saved")))) target.checked = enabled;
  };
  return html`<${Card} title=${t("encryption.title")}>
    <${Check} strong label=${t(`encryption.${scope}`)} hint=${t(`encryption.${scope}_hint`)}
      checked=${enabled} onChange=${toggle} />
    ${enabled && html`<${Notice} kind="warn">${t("encryption.key_warning")}<//>`}
    <p><a href="/manual/encryption" target="_blank">${t("encryption.manual")}</a></p><//>`;
}
