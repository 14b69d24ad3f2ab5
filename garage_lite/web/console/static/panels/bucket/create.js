// The dialog that creates a bucket.
import { change } from "../../api.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { newKeyFor } from "../../parts/key.js";
import { go } from "../../router.js";
import { t } from "../../texts.js";
import { bucketName } from "../../typed.js";
import { user } from "../../user.js";
import { html } from "../../view.js";

export function Create({ close, done }) {
  const submit = async ({ name: typed, key }) => {
    const name = bucketName(typed);
    const bucket = await change("CreateBucket", { globalAlias: name });
    // The node gives a member's bucket its rules.
    const rule = { Status: "Enabled", AbortIncompleteMultipartUpload: { DaysAfterInitiation: 7 } };
    if (user.administrator)
      await change("UpdateBucket", { lifecycleRules: [rule] }, { id: bucket.id });
    if (!key) return go("buckets", bucket.id, "files");
    done({ id: bucket.id, name, key: await newKeyFor(bucket.id, name) });
  };
  return html`
    <${FormDialog} title=${t("buckets.create")} action=${t("create")} close=${close} submit=${submit}>
      <${Field} label=${t("buckets.name")} hint=${t("buckets.name_hint")} name="name" required autofocus
        autocapitalize="none" autocomplete="off" spellcheck=${false} />
      ${
        user.administrator &&
        html`<label class="check"><input type="checkbox" name="key" checked /><span>${t("buckets.with_key")}
        <span class="hint"> ${t("buckets.with_key_hint")}</span></span></label>`
      }
    <//>`;
}
