// The progress and the report of a job on files, in its dialog and in the list in the corner.
import { request, useQuery } from "../api.js";
import { useEvent } from "../events.js";
import {
  announceChange,
  cancelJob,
  dismissJob,
  inDialogs,
  isActive,
  isClean,
  previewJob,
  runBriefly,
  startJob,
  startOf,
} from "../folder-jobs.js";
import { bytes, sanitizeName, t } from "../texts.js";
import { html, useEffect, useRef } from "../view.js";
import { Job, POLL_SECONDS } from "./job.js";
import { Notice } from "./status.js";
import { reloadAfter, toast, toastWithUndo, withToast } from "./toasts.js";

/** Return one sentence on what the job has done. */
export function doneText(job) {
  const text = t(job.kind === "delete" ? "deleting.done" : `folders.${job.kind}_done`, {
    n: job.files,
    size: bytes(job.bytes),
  });
  return job.wasInterrupted && job.files < job.totalFiles ? t("folders.or_more", { text }) : text;
}

const lastName = (key) => sanitizeName(key.split("/").findLast(Boolean) ?? "");

/** Like `doneText`, but say what went where. `fields` are those with which the job was started. */
function shortText(job, { keys, toBin, name: newName, to: folder, bucket }) {
  const what = keys?.length === 1 ? "one" : "many";
  const values = { n: job.files, name: lastName(job.name) };
  if (toBin) return t(`folders.binned_${what}`, values);
  if (job.kind !== "move" || folder === undefined) return doneText(job);
  const isInPlace = bucket === job.bucketId && job.name.replace(/[^/]*\/?$/, "") === folder;
  if (newName && isInPlace) return t("browser.renamed", { name: lastName(job.to) });
  if (folder) return t(`folders.moved_${what}_to`, { ...values, folder: lastName(folder) });
  return t(`folders.moved_${what}`, values);
}

/** Show the outcome of a job that has ended cleanly, with Undo if it can be taken back. */
export function toastDone(job) {
  const { fields, undo, undoes } = startOf(job);
  if (undoes) return toastUndone(job, undoes);
  const text = fields ? shortText(job, fields) : doneText(job);
  if (!undo) return toast(text);
  return toastWithUndo(text, () => takeBack(job, undo));
}

async function takeBack(job, { bucketId, fields }) {
  if (job.kind === "move" && !isAsMoved(job, await previewJob(bucketId, fields)))
    throw new Error(t("folders.changed_since"));
  await runJob(bucketId, { ...fields, undoes: job });
}

/**
 * Whether moving back would take only what a job has moved, and no file that someone has added
 * since. If there are too many files to count, it is enough that nobody would gain access.
 */
function isAsMoved(job, { complete, failed, files, bytes: size, gains }) {
  if (failed > 0) return true; // The job then changes nothing, and its report says why.
  return complete ? files === job.files && size === job.bytes : gains.length === 0;
}

/** A restore leaves out a file whose name has been used again. */
function toastUndone(job, original) {
  const isRestore = job.kind === "restore";
  const missing = isRestore && !job.wasInterrupted ? original.files - job.files : 0;
  if (missing > 0) toast(t("bin.no_longer", { n: missing }), "bad");
  if (job.files > 0 || missing <= 0)
    toast(t(isRestore ? "folders.put_back" : "folders.moved_back"));
}

/** Run a job without a dialog, and show its outcome. Throws if the node refuses. */
export async function runJob(bucket, fields) {
  const job = await runBriefly(bucket, fields);
  if (!job) return;
  for (const id of [job.bucketId, job.toBucketId]) announceChange(id, 0);
  toastDone(job);
}

/** Return the names of accounts, keys and links as one list. Some may only be counted. */
export function partiesText(parties) {
  const texts = parties.map(({ kind, name, count }) => {
    if (count) return t(`folders.other_${kind}`, { n: count });
    const n = parties.filter((each) => each.kind === "link" && each.name === name).length;
    const values = { n, name: sanitizeName(name || "/") };
    return t(kind === "link" && n > 1 ? "folders.party_links" : `folders.party_${kind}`, values);
  });
  return [...new Set(texts)].join(", ");
}

const problemText = ({ reason, message }) => t(`browser.problem_${reason}`, { message });

/** The files that a job did not handle, or would not: each reason once, with examples. */
export const Problems = ({ reasons, problems }) =>
  html`<ul class="names">${Object.entries(reasons).map(([reason, count]) => {
    const examples = problems.filter((each) => each.reason === reason);
    const more = count > examples.length ? [t("uploads.more", { n: count - examples.length })] : [];
    const names = [...examples.map(({ key }) => sanitizeName(key)), ...more];
    return html`<li key=${reason}><div><strong>${names.join(", ")}</strong>
    <p class="soft">${problemText(examples[0])}</p></div></li>`;
  })}</ul>`;

/** Who can still read the versions that a move leaves behind, and until when. */
export function LeftBehind({ leftBehind }) {
  if (!leftBehind) return null;
  const { readers, days } = leftBehind;
  const sentences = [
    t("folders.left"),
    readers.length > 0 && t("folders.left_readers", { names: partiesText(readers) }),
    t("folders.left_later"),
    days ? t("folders.left_days", { n: days }) : t("folders.left_always"),
    t("folders.left_remove"),
  ];
  return html`<${Notice} kind="warn">${sentences.filter(Boolean).join(" ")}<//>`;
}

function progressOf(job) {
  const { phase, files, totalFiles, totalBytes, waiting } = job;
  const warning = waiting && t("folders.waiting", { why: waiting });
  const label = t("folders.progress");
  if (phase === "checking")
    return { label, warning, text: t("folders.checking", { n: totalFiles }) };
  if (phase === "settling") return { label, warning, text: t("folders.settling") };
  const sizes = { size: bytes(job.bytes), total: bytes(totalBytes) };
  const text = t("folders.counts", { files, n: totalFiles, ...sizes });
  return { label, warning, text, share: files / Math.max(totalFiles, 1) };
}

function Report({ job }) {
  const isRefused = ["obstacles", "undecided"].includes(job.stop);
  const failed = t(`folders.${job.kind}_failed`, { n: job.failed });
  const fates = [...new Set(job.access.map(({ fate }) => fate))];
  const named = (fate) => partiesText(job.access.filter((each) => each.fate === fate));
  return html`
    ${!isRefused && html`<p role="status">${doneText(job)}</p>`}
    ${job.stop && html`<${Notice} kind="warn">${t(`folders.stop_${job.stop}`, { message: job.message })}<//>`}
    ${job.failed > 0 && !isRefused && html`<${Notice} kind="warn">${failed}<//>`}
    ${job.failed > 0 && html`<${Problems} ...${job} />`}
    ${fates.map((fate) => html`<p key=${fate}>${t(`folders.access_${fate}`, { names: named(fate) })}</p>`)}
    <${LeftBehind} ...${job} />`;
}

/** `close()` leaves an active job running. `start(bucket, fields)` continues a stopped move. */
export function FolderJob({ job, close, start }) {
  const isRunning = isActive(job);
  const canStop = isRunning && !job.stop && job.phase !== "settling";
  const stop = () => withToast(() => cancelJob(job));
  const resume = () => withToast(() => start(job.bucketId, job.rest));
  return html`
    ${isRunning ? html`<${Job} progress=${progressOf(job)} />` : html`<${Report} job=${job} />`}
    ${isRunning && close && html`<p class="hint">${t("folders.continues")}</p>`}
    <div class="actions">
      ${isRunning && html`<button class="button" disabled=${!canStop} onClick=${stop}>${t("browser.stop")}</button>`}
      ${job.rest && html`<button class="button" onClick=${resume}>${t("folders.continue")}</button>`}
      ${close && html`<button class="button primary" onClick=${close}>${t("close")}</button>`}</div>`;
}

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
