// Deletes into the bin or moves without a dialog, if the node's preview has no warning.
//
// Each function returns whether it has dealt with the subject (see commands.js). If not, nothing
// has changed, and the caller opens the dialog that asks the user.
import { previewJob } from "../../../folder-jobs.js";
import { seesVersions } from "../../../user.js";
import { isFolder } from "./folder.js";
import { needsConsent } from "./move-preview.js";
import { runJob } from "./outcome.js";

/** A slip of the finger should not start a long job. */
const DELETED_FILES_MAX = 100;

/** With `toBin`, the node refuses if the bucket has lost its bin since the page last looked. */
export async function deleteDirectly(bucket, { keys, everything }) {
  const canRestore = keys.every((key) => seesVersions(bucket, key));
  if (bucket.versioning !== "Enabled" || !canRestore || everything) return false;
  const fields = { kind: "delete", keys, toBin: true, withUndo: true };
  const found = await previewJob(bucket.id, fields);
  const isSmall = found.complete && found.files <= DELETED_FILES_MAX;
  const hasWarning = found.failed > 0 || found.devices.length > 0 || found.stays.length > 0;
  if (!isSmall || hasWarning) return false;
  const isGone = found.files === 0 && !keys.some(isFolder);
  if (!isGone) await runJob(bucket.id, fields);
  return true;
}

export async function moveDirectly(bucket, { keys, everything, droppedOn }) {
  const fields = {
    kind: "move",
    keys,
    everything,
    bucket: bucket.id,
    to: droppedOn,
    withUndo: true,
  };
  const found = await previewJob(bucket.id, fields);
  if (needsConsent(found)) return false;
  await runJob(bucket.id, fields);
  return true;
}
