// A bucket's quotas on size and object count.
import { change } from "../../api.js";
import { Field, withFields } from "../../parts/dialog.js";
import { fromGigabytes, toGigabytes } from "../../parts/gigabytes.js";
import { reloadAfter } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";
import { AccountQuota } from "./state.js";

export function Quotas({ bucket, reload }) {
  const { maxSize, maxObjects } = bucket.quotas;
  const submit = ({ size, objects }) => {
    const quotas = { maxSize: size ? fromGigabytes(size, maxSize) : null, maxObjects: objects ? Number(objects) : null };
    return reloadAfter(change("UpdateBucket", { quotas }, { id: bucket.id }), reload, t("saved"));
  };
  return html`
    <section class="card"><form class="stack" onSubmit=${withFields(submit)}>
      <div><h2>${t("quotas.title")}</h2><p class="hint">${t("quotas.hint")}</p></div>
      <${AccountQuota} bucket=${bucket} />
      <div class="grid">
        <${Field} label=${t("quotas.size")} name="size" type="number" min="0.001" step="any" inputmode="decimal"
          placeholder=${t("buckets.unlimited")} defaultValue=${maxSize === null ? "" : toGigabytes(maxSize)} />
        <${Field} label=${t("quotas.objects")} name="objects" type="number" min="1" step="1" inputmode="numeric"
          placeholder=${t("buckets.unlimited")} defaultValue=${maxObjects ?? ""} />
      </div>
      <div class="actions"><button class="button">${t("save")}</button></div>
    </form></section>`;
}
