// Follows the restores of files from one destination.
import { change, read, useQuery } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { readAll } from "../../../parts/list.js";
import { to } from "../../../router.js";
import { sanitizeName, t } from "../../../texts.js";
import { html, useEffect, useRef } from "../../../view.js";
import { Report, Tally, useBucketJob } from "../../bucket/bucket-job.js";
import { nameOf } from "../../bucket/name.js";
import { progressOf } from "./summary.js";

/** The restores that were running when the page was opened, except the one with the id `except`. */
export function RunningRestores({ destination, except }) {
  const { data = [] } = useQuery(
    async (signal) => {
      const [jobs, buckets] = await Promise.all([
        read("ListBackupRestores"),
        readAll("ListBuckets", signal),
      ]);
      const names = new Map(buckets.map((bucket) => [bucket.id, sanitizeName(nameOf(bucket))]));
      return jobs
        .filter((job) => job.destination === destination && job.state === "running")
        .filter((job) => names.has(job.bucketId))
        .map((job) => ({ ...job, title: names.get(job.bucketId) }));
    },
    [destination],
  );
  return data
    .filter(({ id }) => id !== except)
    .map((job) => html`<${RestoreJob} key=${job.id} started=${job} />`);
}

function shownProgress({ isPaused, waitingFor, bytes, totalBytes, secondsLeft }) {
  const progress = progressOf({ progress: { phase: "restore", bytes, totalBytes, secondsLeft } });
  const warning = isPaused
    ? t("retrieve.paused")
    : waitingFor && t("restore.waiting", { why: waitingFor });
  return { ...progress, warning };
}

export function RestoreJob({ started, isNew }) {
  const { bucketId, destination, title } = started;
  const followed = useBucketJob("ListBackupRestores", "CancelBackupRestore", bucketId, () => {});
  const { job, running, problems, cancel, attempt, setStarted } = followed;
  const element = useRef(null);
  useEffect(() => {
    setStarted(started);
    if (isNew) element.current.scrollIntoView();
  }, []);
  const toggle = () =>
    attempt(() =>
      change(job.isPaused ? "ResumeBackup" : "PauseBackup", undefined, { destination }),
    );
  const label = t(job?.isPaused ? "destination.resume" : "destination.pause");
  const pause = html`<${AsyncButton} class="button small" run=${toggle}>${label}<//>`;
  const notSent = job?.notSent?.objects ?? 0;
  return html`<section class="card stack" ref=${element}>
    <h2>${t("retrieve.job")}</h2>
    ${problems}
    ${
      job &&
      html`<${Report} job=${job} title=${title} texts="rewind" cancel=${cancel} unlisted=${notSent}
      progress=${shownProgress(job)} actions=${running && pause}>
      <${Tally} text="rewind.restored" tally=${job.restored} />
      ${job.kept.objects > 0 && html`<${Tally} text="retrieve.kept" tally=${job.kept} />`}
      ${notSent > 0 && html`<${Tally} text="retrieve.not_sent_count" tally=${job.notSent} />`}
      <p>${t("rewind.unchanged", { n: job.unchanged })}</p>
      ${job.namesFile && html`<p class="soft small-text">${t("retrieve.names_file", { path: job.namesFile })}</p>`}
    <//>`
    }
    <p><a href=${to("buckets", bucketId)}>${t("retrieve.open")}</a></p>
  </section>`;
}
