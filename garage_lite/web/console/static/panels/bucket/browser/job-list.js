// The list in the corner, with the jobs on files that no dialog shows.
import { request, useQuery } from "../../../api.js";
import { useEvent } from "../../../events.js";
import {
  announceChange,
  dismissJob,
  inDialogs,
  isActive,
  isClean,
  startJob,
} from "../../../folder-jobs.js";
import { FolderJob } from "../../../parts/folder-job.js";
import { POLL_SECONDS } from "../../../parts/job.js";
import { reloadAfter } from "../../../parts/toasts.js";
import { sanitizeName, t } from "../../../texts.js";
import { html, useEffect, useRef } from "../../../view.js";
import { toastDone } from "./outcome.js";

function titleOf({ kind, name, items, bucket, owner, isOwn }) {
  const what = items > 1 ? t("folders.items", { n: items }) : sanitizeName(name || bucket);
  const title = t(`folders.${kind}_title`, { name: what });
  return isOwn ? title : t("folders.of_owner", { title, name: sanitizeName(owner) });
}

/** Follow the jobs that no dialog shows, for as long as one is active. */
export function JobList() {
  const active = useRef(new Set());
  const poll = async (signal) => {
    const found = (await request("/api/jobs", { signal })).filter(({ id }) => !inDialogs.has(id));
    const ended = found.filter(
      (job) => !isActive(job) && (job.isOwn || active.current.has(job.id)),
    );
    const clean = ended.filter((job) => job.isOwn && isClean(job));
    active.current = new Set(found.filter(isActive).map(({ id }) => id));
    ended.flatMap((job) => [job.bucketId, job.toBucketId]).forEach((id) => announceChange(id));
    clean.forEach(toastDone);
    await Promise.all(clean.map(dismissJob));
    return found.filter((job) => isActive(job) || (job.isOwn && !isClean(job)));
  };
  const { data, error, reload } = useQuery(poll, []);
  useEvent("job-started", reload);
  useEffect(() => {
    // After an error, the node may be restarting.
    const timer = (error || data?.some(isActive)) && setTimeout(reload, POLL_SECONDS * 1000);
    return () => clearTimeout(timer);
  }, [data, error]);
  const jobs = data ?? [];
  const dismiss = (job) => reloadAfter(dismissJob(job), reload);
  const replacing = (job) => async (bucket, fields) => {
    await startJob(bucket, fields);
    await dismissJob(job);
    await reload();
  };
  return (
    jobs.length > 0 &&
    html`<section class="uploads jobs" aria-label=${t("folders.jobs")}>${jobs.map(
      (job) => html`<div key=${job.id} class="stack tight"><strong>${titleOf(job)}</strong>
        <${FolderJob} job=${job} start=${replacing(job)} close=${!isActive(job) && (() => dismiss(job))} /></div>`,
    )}</section>`
  );
}
