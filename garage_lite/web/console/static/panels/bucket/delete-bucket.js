// Deletes an empty bucket after the user has confirmed by typing its name.
import { change } from "../../api.js";
import { DialogButton, Field, Password } from "../../parts/dialog.js";
import { Card } from "../../parts/status.js";
import { toast } from "../../parts/toasts.js";
import { go } from "../../router.js";
import { bytes, t } from "../../texts.js";
import { html } from "../../view.js";
import { nameOf } from "./name.js";

export const NameField = ({ bucket }) => html`<${Field} label=${t("remove.type", { name: nameOf(bucket) })}
  name="again" required autocomplete="off" autocapitalize="none" />`;

export function checkName(bucket, { again }) {
  if (again.trim().toLowerCase() !== nameOf(bucket).toLowerCase()) throw new Error(t("remove.other_name"));
}

function hint(bucket) {
  if (bucket.objects) return t("emptying.has_files", { n: bucket.objects });
  if (bucket.unfinishedMultipartUploads) return t("emptying.has_uploads");
  if (!bucket.versioning) return t("remove.hint");
  return bucket.bytes ? t("emptying.has_versions", { size: bytes(bucket.bytes) }) : t("emptying.may_have_markers");
}

export function DeleteBucket({ bucket }) {
  const name = nameOf(bucket);
  const submit = async (typed) => {
    checkName(bucket, typed);
    await change("DeleteBucket", undefined, { id: bucket.id }, typed.password);
    toast(t("remove.done", { name }));
    go("buckets");
  };
  return html`
    <${Card} title=${t("remove.title")} hint=${hint(bucket)}>
      <div class="actions"><${DialogButton} label=${t("remove.title")} kind="danger" disabled=${bucket.objects > 0}
        title=${t("remove.sure", { name })} action=${t("delete")} danger submit=${submit}>
        <${NameField} bucket=${bucket} /><${Password} autofocus=${false} /><//></div>
    <//>`;
}
