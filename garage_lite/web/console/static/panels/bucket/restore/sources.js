// Restores from a bucket's versions or from a backup, and the choice between the two.
// A request or a job that has a `destination` is about a backup.
import { change, errorText, read } from "../../../api.js";

/** The two choices of a source that are not the address of a backup. */
export const AUTOMATIC = "automatic";
export const VERSIONS = "";

const POLL_MS = 300;
const REACH_WARNINGS = ["lifecycle", "versioning", "removed", "history", "damaged"];

export const isRunning = (job) => job?.state === "running";
export const isUsable = (job) => job.state === "finished" || job.restored?.objects > 0;
export const hasWarning = (job, ...codes) => job.warnings.some(({ code }) => codes.includes(code));
export const mayLackVersions = (job) => hasWarning(job, ...REACH_WARNINGS);
export const reaches = (job) =>
  job.state === "finished" && (Boolean(job.by) || job.examined > 0) && !mayLackVersions(job);

/** Without a password, start a preview. */
export function start(request, password) {
  const ofBackup = password ? "RestoreFromBackup" : "PreviewBackupRestore";
  if (request.destination) return change(ofBackup, request, {}, password);
  return change("RestoreBucket", { ...request, confirm: Boolean(password) }, {}, password);
}

export const cancel = ({ destination, bucketId, id }) =>
  change(destination ? "CancelBackupRestore" : "CancelBucketRestore", { bucketId, id });

export const listJobs = (bucketId, ofBackups) =>
  read(ofBackups ? "ListBackupRestores" : "ListBucketRestores", { bucketId, previews: true });

/** Return the addresses of the backups that include a bucket, the connected and local ones first. */
export function backupsOf(bucketId, destinations) {
  const rank = (each) => (each.rotation?.isAway || each.lastError ? 2 : +(each.kind !== "folder"));
  const holding = destinations.filter(({ leftOut }) => !leftOut.some(({ id }) => id === bucketId));
  return holding.sort((a, b) => rank(a) - rank(b)).map(({ destination }) => destination);
}

/** A node runs few jobs at once, so each preview waits until the one before has been canceled. */
let lastPreview = Promise.resolve();

function preview(request, signal, show) {
  const run = () => runPreview(request, signal, show);
  lastPreview = lastPreview.then(run, run);
  return lastPreview;
}

async function runPreview(request, signal, show) {
  signal.throwIfAborted();
  let job = await start(request);
  while (isRunning(job) && !signal.aborted) {
    show({ ...job, request });
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    const jobs = await listJobs(job.bucketId, job.destination);
    job = jobs.find(({ id }) => id === job.id) ?? { ...job, state: "canceled" };
  }
  return isRunning(job) ? cancel(job) : job;
}

/** Preview the requests until one reaches back far enough, and return only that preview.
 * If none does, return all, beginning with the one that brings back the most. */
export async function previewAll(requests, signal, show) {
  const tried = [];
  for (const request of requests) {
    signal.throwIfAborted();
    const refused = (error) => ({ ...request, error: errorText(error), warnings: [] });
    const job = { ...(await preview(request, signal, show).catch(refused)), request };
    if (reaches(job)) return [job];
    tried.push(job);
  }
  return tried.sort((a, b) => (b.restored?.objects ?? 0) - (a.restored?.objects ?? 0));
}
