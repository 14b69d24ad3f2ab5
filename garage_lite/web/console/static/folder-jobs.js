// Starts and follows the jobs that move, copy, delete or restore files on the node.
//
// `fields` has `kind`, and either `keys` or `everything`: {folder, search, except}. See
// objects/jobs.py for the others, and for what a job looks like.
import { request } from "./api.js";
import { emit, useEvent } from "./events.js";
import { withdrawUndo } from "./parts/toasts.js";
import { useEffect, useRef, useState } from "./view.js";

const RETRY_MS = 3000;
const QUIET_MS = 400;
/** The node answers each wait after half a second at most. */
const BRIEF_WAITS = 3;
let lastStart = null;
const changeTimers = new Map();
/** The ids of the jobs that an open dialog shows. The list in the corner leaves them out. */
export const inDialogs = new Set();

export const isActive = (job) => job.state === "running";

/** Whether the job did all that was asked, and there is nothing to report. */
export const isClean = (job) =>
  job.state === "finished" && !job.failed && !job.access.length && !job.leftBehind?.readers.length;

/** Return what a job would do. Throws if it can't start at all. */
export async function previewJob(bucket, fields) {
  const found = await request(`/api/objects/${bucket}/jobs/preview`, { body: fields });
  if (found.refusal) throw new Error(found.refusal);
  return found;
}

/**
 * Start a job and return it. Throws if the node refuses. `undoes` is the job that this one takes
 * back, if it does.
 */
export async function startJob(bucket, { password, undoes, ...fields }) {
  withdrawUndo();
  const { job, undo } = await request(`/api/objects/${bucket}/jobs`, { body: fields, password });
  lastStart = { id: job.id, fields, undo, undoes };
  return job;
}

/** Return {fields, undo, undoes} for the last job that this page has started, and else {}. */
export const startOf = (job) => (lastStart?.id === job.id ? lastStart : {});

/**
 * Start a job without a dialog. Return it if it ends cleanly within moments. Otherwise return null,
 * and leave it to the list in the corner. Throws if the node refuses.
 */
export async function runBriefly(bucket, fields) {
  let job = await startJob(bucket, fields);
  inDialogs.add(job.id);
  try {
    for (let waits = 0; waits < BRIEF_WAITS && isActive(job); waits++)
      job = await request(`/api/jobs/${job.id}`, { query: { wait: 1 } });
    if (isClean(job)) {
      await dismissJob(job);
      inDialogs.delete(job.id);
      return job;
    }
  } catch (error) {
    console.warn(error); // The job has started, so the list will show what becomes of it.
  }
  release(job.id);
  return null;
}

export const cancelJob = (job) => request(`/api/jobs/${job.id}/cancel`, { body: {} });

export const dismissJob = (job) => request(`/api/jobs/${job.id}`, { method: "DELETE" });

/** Tell the open lists that a bucket's files have changed, once the changes pause. */
export function announceChange(bucket, quietMs = QUIET_MS) {
  clearTimeout(changeTimers.get(bucket));
  changeTimers.set(bucket, setTimeout(emit, quietMs, `files-changed ${bucket}`));
}

/** Call `changed` after an upload to this bucket, or a job in it that no dialog shows. */
export const useJobEnd = (bucket, changed) => useEvent(`files-changed ${bucket}`, () => changed());

/**
 * Return {job, start, reset}. `start(bucket, fields)` throws if the node refuses. `job` is then kept
 * up to date, and `ended(job)` is called once. If the component goes away first, the job continues
 * in the list in the corner.
 */
export function useFolderJob(ended) {
  const [job, setJob] = useState(null);
  const latest = useRef({});
  Object.assign(latest.current, { ended });
  useEffect(
    () => () => {
      latest.current.isGone = true;
      release(latest.current.id);
    },
    [],
  );
  const follow = async (started) => {
    let now = started;
    while (isActive(now) && !latest.current.isGone) {
      setJob(now);
      try {
        now = await request(`/api/jobs/${now.id}`, { query: { wait: 1 } });
      } catch (error) {
        if (error.status === 404) now = { ...now, state: "failed", stop: "unknown" };
        else await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
      }
    }
    if (latest.current.isGone) return release(now.id);
    setJob(now);
    // The dialog has shown the outcome. If this fails, the next visit shows it again.
    latest.current.id = null;
    dismissJob(now).catch(console.warn);
    return latest.current.ended(now);
  };
  const start = async (bucket, fields) => {
    const started = await startJob(bucket, fields);
    inDialogs.add((latest.current.id = started.id));
    follow(started);
  };
  return { job, start, reset: () => setJob(null) };
}

function release(id) {
  if (inDialogs.delete(id)) emit("job-started");
}
