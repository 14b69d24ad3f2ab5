// Restores a bucket or a prefix to an earlier time: a preview, a confirmation, then the progress.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Field } from "../../parts/dialog.js";
import { ErrorNotice } from "../../parts/status.js";
import { bytes, currentLanguage, sanitizeName, t } from "../../texts.js";
import { html, useEffect, useState } from "../../view.js";

export const withZone = (when) => new Date(when).toLocaleString(currentLanguage(), { dateStyle: "medium", timeStyle: "long" });

export function Restore({ bucket, reload }) {
  const refusal = bucket.versioning === "Suspended" ? t("rewind.suspended") : t("rewind.off");
  return html`
    <section class="card stack"><div><h2>${t("rewind.title")}</h2><p class="hint">${t("rewind.hint")}</p></div>
      ${bucket.versioning === "Enabled" ? html`<${RestoreForm} bucketId=${bucket.id} reload=${reload} />` : html`<p>${refusal}</p>`}
    </section>`;
}

/** Follows the job that this page started or, without one, the latest one that is no preview. */
export function useJob(listing, bucketId, reload) {
  const [started, setStarted] = useState(null);
  const [error, setError] = useState(null);
  const jobs = useQuery(() => read(listing, { bucketId }), [bucketId, started?.id]);
  const job = started ? jobs.data?.find(({ id }) => id === started.id) : jobs.data?.find(({ preview }) => !preview);
  const running = job?.state === "running";
  useEffect(() => {
    if (!running) {
      if (job && !job.preview) reload();
      return undefined;
    }
    const timer = setTimeout(jobs.reload, 500);
    return () => clearTimeout(timer);
  }, [running, jobs.data, jobs.error]);
  const attempt = (work) => {
    setError(null);
    return work().catch(setError);
  };
  // A preview no longer describes the form once the form has been edited.
  const edited = () => started?.preview && !running && setStarted(null);
  return { job, running, error: error ?? jobs.error, isLost: Boolean(started && jobs.data && !job), attempt, setStarted, edited };
}

function RestoreForm({ bucketId, reload }) {
  const { job, running, error, isLost, attempt, setStarted, edited } = useJob("ListBucketRestores", bucketId, reload);
  const start = (to, prefix, confirm) =>
    attempt(async () => setStarted(await change("RestoreBucket", { bucketId, to: new Date(to).toISOString(), prefix, confirm })));
  const submit = (event) => {
    event.preventDefault();
    const fields = new FormData(event.target);
    start(fields.get("rewind-to"), fields.get("rewind-prefix"), false);
  };
  const changes = job && job.restored.objects + job.deleted.objects;
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  return html`
    <form class="stack" onSubmit=${submit} onInput=${edited}>
      <div class="grid">
        <${Field} label=${t("rewind.to")} hint=${t("rewind.zone", { zone })} name="rewind-to" type="datetime-local" step="1" required />
        <${Field} label=${t("rewind.prefix")} hint=${t("rewind.prefix_hint")} name="rewind-prefix" autocomplete="off" autocapitalize="none" />
      </div>
      <div class="actions"><button class="button" disabled=${running}>${t("rewind.preview")}</button></div>
    </form>
    <${ErrorNotice} error=${error} />
    ${isLost && html`<p class="notice warn">${t("rewind.lost")}</p>`}
    ${job && html`<${Report} job=${job} />`}
    ${running && html`<div class="actions"><${AsyncButton} class="button"
      run=${() => attempt(() => change("CancelBucketRestore", { bucketId, id: job.id }))}>${t("rewind.stop")}<//></div>`}
    ${job?.preview && job.state === "finished" && (changes ? html`<div class="actions"><${AsyncButton} class="button primary"
      run=${() => start(job.to, job.prefix, true)}>${t("rewind.confirm")}<//></div>` : html`<p>${t("rewind.nothing")}</p>`)}`;
}

function Report({ job }) {
  const { restored, deleted, failed, preview } = job;
  const when = withZone(job.to);
  const states = {
    running: t("rewind.running", { n: job.examined }),
    finished: preview ? t("rewind.previewed") : failed ? t("rewind.incomplete") : t("rewind.finished"),
    canceled: t("rewind.canceled"),
    failed: t("rewind.failed", { why: job.error }),
  };
  const warnings = { lifecycle: t("rewind.warn_lifecycle"), versioning: t("rewind.warn_versioning"), clock: t("rewind.warn_clock") };
  return html`
    <h3>${job.prefix ? t("rewind.prefix_at", { when, prefix: sanitizeName(job.prefix) }) : t("rewind.bucket_at", { when })}</h3>
    <${JobWarnings} job=${job} texts=${warnings} />
    <p role="status">${states[job.state]}</p>
    ${job.state === "running" && html`<progress class="bar" aria-label=${t("rewind.title")}></progress>`}
    <${Keys} title=${preview ? t("rewind.to_restore", counts(restored)) : t("rewind.restored", counts(restored))} names=${restored.examples} total=${restored.objects} />
    <${Keys} title=${preview ? t("rewind.to_delete", counts(deleted)) : t("rewind.deleted", counts(deleted))} names=${deleted.examples} total=${deleted.objects} />
    <p>${t("rewind.unchanged", { n: job.unchanged })}</p>
    ${failed > 0 && html`<${Keys} title=${t("rewind.failures", { n: failed })} names=${failureLines(job)} total=${failed} />`}`;
}

export const counts = (tally) => ({ n: tally.objects, size: bytes(tally.bytes) });
export const failureLines = (job) => job.failures.map(({ key, reason }) => `${key}: ${reason}`);
export const JobWarnings = ({ job, texts }) =>
  job.warnings.map(({ code, message }) => html`<p key=${code} class="notice warn">${texts[code] ?? message}</p>`);

export const Keys = ({ title, names, total }) => html`
  <div><p>${title}</p>
    ${names.length > 0 && html`<ul class="names">${names.map((name) => html`<li key=${name}>${sanitizeName(name)}</li>`)}</ul>`}
    ${total > names.length && html`<p class="soft">${t("uploads.more", { n: total - names.length })}</p>`}</div>`;
