// The message after a job that has ended cleanly, and its Undo button.
import { errorText } from "../../../api.js";
import { emit } from "../../../events.js";
import { announceChange, previewJob, runBriefly, startOf } from "../../../folder-jobs.js";
import { FormDialog } from "../../../parts/dialog.js";
import { doneText } from "../../../parts/folder-job.js";
import { Notice } from "../../../parts/status.js";
import { toast, toastWithUndo } from "../../../parts/toasts.js";
import { sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";
import { parentOf } from "./folder.js";
import { consentTo, isBlocked, MovePreview, needsConsent } from "./move-preview.js";

const NAME_ENDS = { start: 28, end: 14 };

/** Return the name of a file or folder, without its middle if it is long. */
function shortName(key) {
  const letters = [...sanitizeName(key.split("/").findLast(Boolean) ?? "")];
  const cut = letters.length - NAME_ENDS.start - NAME_ENDS.end;
  if (cut > 1) letters.splice(NAME_ENDS.start, cut, "…");
  return letters.join("");
}

/** Like `doneText`, but say what went where. `fields` are those with which the job was started. */
function shortText(job, { keys, toBin, name: newName, to: folder, bucket }) {
  const what = keys?.length === 1 ? "one" : "many";
  const values = { n: job.files, name: shortName(job.name) };
  if (toBin) return t(`folders.binned_${what}`, values);
  if (job.kind !== "move" || folder === undefined) return doneText(job);
  const isInPlace = bucket === job.bucketId && parentOf(job.name) === folder;
  if (newName && isInPlace) return t("browser.renamed", { name: shortName(job.to) });
  if (folder) return t(`folders.moved_${what}_to`, { ...values, folder: shortName(folder) });
  return t(`folders.moved_${what}`, values);
}

/** Run a job without a dialog, and show its outcome. Throws if the node refuses. */
export async function runJob(bucket, fields) {
  const job = await runBriefly(bucket, fields);
  if (!job) return;
  for (const id of [job.bucketId, job.toBucketId]) announceChange(id, 0);
  toastDone(job);
}

/** Show the outcome of a job that has ended cleanly, with Undo if it can be taken back. */
export function toastDone(job) {
  const { fields, undo, undoes } = startOf(job);
  if (undoes) return toastUndone(job, undoes);
  const text = fields ? shortText(job, fields) : doneText(job);
  return undo ? offerUndo(text, job, undo) : toast(text);
}

/** A restore leaves out a file whose name has been used again. */
function toastUndone(job, original) {
  const isRestore = job.kind === "restore";
  const missing = isRestore && !job.wasInterrupted ? original.files - job.files : 0;
  if (missing > 0) toast(t("bin.no_longer", { n: missing }), "bad");
  if (job.files > 0 || missing <= 0)
    toast(t(isRestore ? "folders.put_back" : "folders.moved_back"));
}

/** If the node can't be reached or is busy, the offer stands. */
function offerUndo(text, job, undo) {
  const failed = (error) => {
    toast(errorText(error), "bad");
    if (error.status === 0 || error.status >= 500) offerUndo(text, job, undo);
  };
  toastWithUndo(text, () => takeBack(job, undo).catch(failed));
}

/**
 * Moving back asks first, as any move would, if someone gains access or something is in the way.
 * It also asks if it would take along files that someone has added since.
 */
async function takeBack(job, { bucketId, fields }) {
  const run = (consent) => runJob(bucketId, { ...fields, ...consent, undoes: job });
  if (job.kind !== "move") return run();
  const found = await previewJob(bucketId, fields);
  const isCounted = found.complete && !found.failed;
  const hasChanged = isCounted && (found.files !== job.files || found.bytes !== job.bytes);
  // That those who have gained access lose it again is the purpose of Undo.
  const asks = needsConsent({ ...found, loses: [], losesWriting: [] });
  if (!asks && !hasChanged) return run();
  const close = () => emit("undo-question", {});
  const List = () => html`<${Question} ...${{ found, hasChanged, run, close }} />`;
  return emit("undo-question", { List });
}

const Question = ({ found, hasChanged, run, close }) => html`
  <${FormDialog} title=${t("folders.undo_title")} close=${close} disabled=${isBlocked(found)}
    action=${t(found.failed && !isBlocked(found) ? "folders.move_others" : "folders.move_back")}
    submit=${({ access }) => run(consentTo(found, access))}>
    ${hasChanged && html`<${Notice} kind="warn">${t("folders.changed_since", { n: found.files })}<//>`}
    <${MovePreview} found=${found} verb="move" /><//>`;
