// The choice of whether a writer may delete old versions permanently.
import { t } from "../texts.js";
import { user } from "../user.js";
import { html } from "../view.js";
import { Check } from "./dialog.js";

/** Return the field `permanentDelete` of a request, from the checkbox's value in a form. */
export const permanentDeleteFrom = (value) => Boolean(value) || !user.extendedGrants;

/**
 * `bucket` is the bucket that will be written, if it exists and is known. `anyLevel` means that
 * older nodes enforce the choice too.
 */
export function PermanentDelete({ bucket, checked = false, anyLevel = false }) {
  const isForced = !anyLevel && !user.extendedGrants;
  const hasNoBin = bucket && bucket.versioning !== "Enabled";
  const hint = hasNoBin ? "no_bin" : isForced ? "old_node" : "hint";
  return html`<${Check} label=${t("permanent.allow")} hint=${t(`permanent.${hint}`)}
    name="permanentDelete" defaultChecked=${checked || isForced} disabled=${isForced} />`;
}
