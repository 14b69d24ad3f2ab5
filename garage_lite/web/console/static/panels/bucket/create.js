// The dialog that creates a bucket with a bin.
import { change } from "../../api.js";
import { Field, FormDialog, VERBATIM } from "../../parts/dialog.js";
import { go } from "../../router.js";
import { t } from "../../texts.js";
import { bucketName } from "../../typed.js";
import { html } from "../../view.js";

export function Create({ close }) {
  const submit = async ({ name }) => {
    const { id } = await change("CreateBucket", { globalAlias: bucketName(name), withBin: true });
    go("buckets", id, "files");
  };
  return html`
    <${FormDialog} title=${t("buckets.create")} action=${t("create")} close=${close} submit=${submit}>
      <${Field} label=${t("buckets.name")} hint=${t("buckets.name_hint")} name="name" required autofocus
        ...${VERBATIM} />
      <p class="hint">${t("buckets.with_bin")}</p>
    <//>`;
}
