// The progress and the report of a job on files, in its dialog and in the list in the corner.
import { cancelJob, isActive } from "../folder-jobs.js";
import { bytes, sanitizeName, t } from "../texts.js";
import { html } from "../view.js";
import { Job } from "./job.js";
import { Notice } from "./status.js";
import { withToast } from "./toasts.js";

/** Return one sentence on what the job has done. */
export function doneText(job) {
  const text = t(job.kind === "delete" ? "deleting.done" : `folders.${job.kind}_done`, {
    n: job.files,
    size: bytes(job.bytes),
  });
  return job.wasInterrupted && job.files < job.totalFiles ? t("folders.or_more", { text }) : text;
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
