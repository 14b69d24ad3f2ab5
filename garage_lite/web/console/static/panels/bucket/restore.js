// Restores a bucket or a prefix to an earlier time: a preview, a confirmation, then the progress.
import { change } from "../../api.js";
import { Field, Form, Password, withFields } from "../../parts/dialog.js";
import { Scope } from "../../parts/options.js";
import { Card } from "../../parts/status.js";
import { sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";
import { Report, Tally, useBucketJob, withZone, zoneHint } from "./bucket-job.js";

export function Restore({ bucket, reload }) {
  const refusal = bucket.versioning === "Suspended" ? t("rewind.suspended") : t("rewind.off");
  return html`
    <${Card} title=${t("rewind.title")} hint=${t("rewind.hint")}>
      ${bucket.versioning === "Enabled" ? html`<${RestoreForm} bucketId=${bucket.id} reload=${reload} />` : html`<p>${refusal}</p>`}
    <//>`;
}

function RestoreForm({ bucketId, reload }) {
  const { job, running, problems, cancel, attempt, setStarted, edited } = useBucketJob("ListBucketRestores", "CancelBucketRestore", bucketId, reload);
  const start = async (to, prefix, confirm, password) =>
    setStarted(await change("RestoreBucket", { bucketId, to: new Date(to).toISOString(), prefix, confirm }, undefined, password));
  const submit = (fields) => attempt(() => start(fields["rewind-to"], fields.prefix ?? "", false));
  const changes = job && job.restored.objects + job.deleted.objects;
  return html`
    <form class="stack" onSubmit=${withFields(submit)} onInput=${edited}>
      <${Field} label=${t("rewind.to")} hint=${zoneHint()} name="rewind-to" type="datetime-local" step="1" required />
      <${Scope} />
      <div class="actions"><button class="button" disabled=${running}>${t("rewind.preview")}</button></div>
    </form>
    ${problems}
    ${job && html`<${Report} job=${job} title=${scopeText(job)} texts="rewind" cancel=${cancel}>
      <${Tally} text=${job.preview ? "rewind.to_restore" : "rewind.restored"} tally=${job.restored} />
      <${Tally} text=${job.preview ? "rewind.to_delete" : "rewind.deleted"} tally=${job.deleted} />
      <p>${t("rewind.unchanged", { n: job.unchanged })}</p><//>`}
    ${job?.preview && job.state === "finished" && (changes ? html`<${Form} action=${t("rewind.confirm")} danger
      submit=${({ password }) => start(job.to, job.prefix, true, password)}><${Password} autofocus=${false} /><//>` : html`<p>${t("rewind.nothing")}</p>`)}`;
}

const scopeText = ({ to, prefix }) => prefix
  ? t("rewind.prefix_at", { when: withZone(to), prefix: sanitizeName(prefix) }) : t("rewind.bucket_at", { when: withZone(to) });
