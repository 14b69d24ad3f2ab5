// Restores a bucket or a prefix to an earlier time: a preview, a confirmation, then the progress.
import { change } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Field } from "../../parts/dialog.js";
import { sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";
import { Report, Tally, useBucketJob, withZone, zoneHint } from "./bucket-job.js";

export function Restore({ bucket, reload }) {
  const refusal = bucket.versioning === "Suspended" ? t("rewind.suspended") : t("rewind.off");
  return html`
    <section class="card stack"><div><h2>${t("rewind.title")}</h2><p class="hint">${t("rewind.hint")}</p></div>
      ${bucket.versioning === "Enabled" ? html`<${RestoreForm} bucketId=${bucket.id} reload=${reload} />` : html`<p>${refusal}</p>`}
    </section>`;
}

function RestoreForm({ bucketId, reload }) {
  const { job, running, problems, cancel, attempt, setStarted, edited } = useBucketJob("ListBucketRestores", "CancelBucketRestore", bucketId, reload);
  const start = (to, prefix, confirm) =>
    attempt(async () => setStarted(await change("RestoreBucket", { bucketId, to: new Date(to).toISOString(), prefix, confirm })));
  const submit = (event) => {
    event.preventDefault();
    const fields = new FormData(event.target);
    start(fields.get("rewind-to"), fields.get("rewind-prefix"), false);
  };
  const changes = job && job.restored.objects + job.deleted.objects;
  return html`
    <form class="stack" onSubmit=${submit} onInput=${edited}>
      <div class="grid">
        <${Field} label=${t("rewind.to")} hint=${zoneHint()} name="rewind-to" type="datetime-local" step="1" required />
        <${Field} label=${t("rewind.prefix")} hint=${t("rewind.prefix_hint")} name="rewind-prefix" autocomplete="off" autocapitalize="none" />
      </div>
      <div class="actions"><button class="button" disabled=${running}>${t("rewind.preview")}</button></div>
    </form>
    ${problems}
    ${job && html`<${Report} job=${job} title=${scopeText(job)} texts="rewind" cancel=${cancel}>
      <${Tally} text=${job.preview ? "rewind.to_restore" : "rewind.restored"} tally=${job.restored} />
      <${Tally} text=${job.preview ? "rewind.to_delete" : "rewind.deleted"} tally=${job.deleted} />
      <p>${t("rewind.unchanged", { n: job.unchanged })}</p><//>`}
    ${job?.preview && job.state === "finished" && (changes ? html`<div class="actions"><${AsyncButton} class="button primary"
      run=${() => start(job.to, job.prefix, true)}>${t("rewind.confirm")}<//></div>` : html`<p>${t("rewind.nothing")}</p>`)}`;
}

const scopeText = ({ to, prefix }) => prefix
  ? t("rewind.prefix_at", { when: withZone(to), prefix: sanitizeName(prefix) }) : t("rewind.bucket_at", { when: withZone(to) });
