// What a restore and a purge have in common: both run as a preview first, and report alike.
import { change, read } from "../../api.js";
import { Job, useJobs } from "../../parts/job.js";
import { ErrorNotice } from "../../parts/status.js";
import { bytes, hasText, locale, sanitizeName, serverText, t } from "../../texts.js";
import { html, useEffect, useState } from "../../view.js";

export const withZone = (when) => new Date(when).toLocaleString(locale(), { dateStyle: "medium", timeStyle: "long" });
export const zoneHint = () => t("rewind.zone", { zone: Intl.DateTimeFormat().resolvedOptions().timeZone });

/** Follows the job that this page started or, without one, the latest one that is no preview. */
export function useBucketJob(listing, canceling, bucketId, reload) {
  const [started, setStarted] = useState(null);
  const [error, setError] = useState(null);
  const pick = (jobs) => jobs?.find(({ id, preview }) => (started ? id === started.id : !preview));
  const jobs = useJobs(() => read(listing, { bucketId }), [bucketId, started?.id], (data) => pick(data)?.state === "running");
  const job = pick(jobs.data);
  const running = job?.state === "running";
  useEffect(() => {
    if (job && !running && !job.preview) reload();
  }, [running, jobs.data]);
  const attempt = (work) => {
    setError(null);
    return work().catch(setError);
  };
  const cancel = running && { label: t("rewind.stop"), run: () => attempt(() => change(canceling, { bucketId, id: job.id })) };
  // A preview no longer describes the form once the form has been edited.
  const edited = () => started?.preview && !running && setStarted(null);
  const problems = html`<${ErrorNotice} error=${error ?? jobs.error} />
    ${started && jobs.data && !job && html`<p class="notice warn">${t("rewind.lost")}</p>`}`;
  return { job, running, problems, cancel, attempt, setStarted, edited };
}

/** `lead` begins the report. `texts` is the prefix of the keys of the texts that differ: "rewind" or "purge". `children` report `unlisted` of the failures. */
export function Report({ job, lead, texts, cancel, actions, progress, unlisted = 0, isIncomplete = job.failed > 0, children }) {
  const { state, failed, preview } = job;
  const states = {
    running: t(`${texts}.running`, { n: job.scanned || job.examined }),
    finished: preview ? t("rewind.previewed") : isIncomplete ? t(`${texts}.incomplete`) : t(`${texts}.finished`),
    canceled: t("rewind.canceled"),
    failed: t("rewind.failed", { why: job.error }),
  };
  const warning = ({ code, message }) => {
    const key = [`${texts}.warn_${code}`, `rewind.warn_${code}`].find(hasText);
    return key ? t(key, { times: job.generations?.map(withZone).join(" · ") }) : serverText(message);
  };
  const failures = job.failures.map(({ key, reason }) => `${key}: ${reason}`);
  return html`${lead}
    ${job.warnings.map((each) => html`<p key=${each.message} class="notice warn">${warning(each)}</p>`)}
    <${Job} status=${states[state]} progress=${state === "running" && (progress ?? { label: t(`${texts}.title`) })} actions=${actions} cancel=${cancel}>${children}
      ${failed > unlisted && html`<${Keys} title=${t(`${texts}.failures`, { n: failed - unlisted })} names=${failures} total=${failed - unlisted} />`}<//>`;
}

/** The number and size of some objects in the text with the key `text`, and the first of their names. */
export const Tally = ({ text, tally: { objects, bytes: size, examples }, shown }) => html`
  <${Keys} title=${t(text, { n: objects, size: bytes(size) })} names=${examples.slice(0, shown)} total=${objects} />`;

const Keys = ({ title, names, total }) => html`
  <div><p>${title}</p>
    ${names.length > 0 && html`<ul class="names soft small-text examples">${names.map((name) => html`<li key=${name}>${sanitizeName(name)}</li>`)}</ul>`}
    ${total > names.length && html`<p class="soft small-text">${t("uploads.more", { n: total - names.length })}</p>`}</div>`;
