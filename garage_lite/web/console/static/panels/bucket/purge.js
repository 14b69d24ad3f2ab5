// Removes what a stolen key wrote after a given time: a preview, the password, then the progress.
import { change } from "../../api.js";
import { Field, FormDialog, Password, withFields } from "../../parts/dialog.js";
import { Choice } from "../../parts/list.js";
import { Card } from "../../parts/status.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { Report, Tally, useBucketJob, withZone, zoneHint } from "./bucket-job.js";

export function Purge({ bucket, reload }) {
  return bucket.versioning === "Enabled" && html`
    <${Card} title=${t("purge.title")} hint=${t("purge.hint")}>
      <${PurgeForm} bucketId=${bucket.id} reload=${reload} />
    <//>`;
}

function PurgeForm({ bucketId, reload }) {
  const { job, running, problems, cancel, attempt, setStarted, edited } = useBucketJob("ListBucketPurges", "CancelBucketPurge", bucketId, reload);
  const [confirming, setConfirming] = useState(false);
  const preview = (after, accessKeyId) =>
    attempt(async () => setStarted(await change("PreviewBucketPurge", { bucketId, after: new Date(after).toISOString(), accessKeyId })));
  const submit = (fields) => preview(fields["purge-after"], null);
  const purge = ({ password }) =>
    change("PurgeBucketWrites", { bucketId, after: job.after, accessKeyId: job.accessKeyId }, undefined, password).then(setStarted);
  const previewed = job?.preview && job.state === "finished";
  const total = job && job.versions.objects + job.deleteMarkers.objects + job.uploads.objects;
  return html`
    <form class="stack" onSubmit=${withFields(submit)} onInput=${edited}>
      <${Field} label=${t("purge.after")} hint=${zoneHint()} name="purge-after" type="datetime-local" step="1" required />
      <div class="actions"><button class="button" disabled=${running}>${t("purge.preview")}</button></div>
    </form>
    ${problems}
    ${previewed && job.writers.length > 0 && html`<${Writers} job=${job} choose=${(key) => preview(job.after, key || null)} />`}
    ${job && html`<${Report} job=${job} lead=${html`<h3>${scopeText(job)}</h3>`} texts="purge" cancel=${cancel}>
      <${Tally} text="purge.versions" tally=${job.versions} />
      <${Tally} text="purge.markers" tally=${job.deleteMarkers} />
      <${Tally} text="purge.uploads" tally=${job.uploads} /><//>`}
    ${previewed && (total ? job.accessKeyId && html`<div class="actions"><button class="button primary danger"
      onClick=${() => setConfirming(true)}>${t("purge.start")}</button></div>` : html`<p>${t("purge.nothing")}</p>`)}
    ${confirming && html`<${FormDialog} title=${t("purge.title")} close=${() => setConfirming(false)} submit=${purge} action=${t("purge.confirm")} danger>
      <p>${job && scopeText(job)}</p><p>${t("purge.sure")}</p><${Password} /><//>`}`;
}

const scopeText = (job) => job.accessKeyId
  ? t("purge.by_key", { key: job.accessKeyId, when: withZone(job.after) }) : t("purge.by_all", { when: withZone(job.after) });

function Writers({ job, choose }) {
  const label = (one) => t("purge.writer", {
    name: one.name === null ? t("purge.deleted_key") : sanitizeName(one.name), key: one.accessKeyId, n: one.writes, size: bytes(one.bytes),
  });
  const chosen = job.accessKeyId && job.writers.find((one) => one.accessKeyId === job.accessKeyId);
  return html`
    <${Choice} label=${t("purge.key")} name="purge-key" value=${job.accessKeyId ?? ""} setValue=${choose} before=${[{ value: "", text: t("purge.choose_key") }]}
      options=${job.writers.filter((one) => one.accessKeyId).map((one) => ({ value: one.accessKeyId, text: label(one) }))} />
    ${chosen && chosen.name !== null && html`<p class="notice warn">${t("purge.still_valid")}</p>`}
    ${job.writers.some((one) => !one.accessKeyId) && html`<p class="notice">${t("purge.unrecorded")}</p>`}`;
}
