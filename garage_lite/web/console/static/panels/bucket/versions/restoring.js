// Starts the job that restores rows of the bin, and shows its progress and its report.
import { errorText } from "../../../api.js";
import { isClean, useFolderJob } from "../../../folder-jobs.js";
import { Dialog } from "../../../parts/dialog.js";
import { doneText, FolderJob } from "../../../parts/folder-job.js";
import { Spinner } from "../../../parts/status.js";
import { toast } from "../../../parts/toasts.js";
import { t } from "../../../texts.js";
import { html, useEffect, useState } from "../../../view.js";
import { rowOf } from "./rows.js";

function fieldsOf(keys, everything) {
  const named = (everything?.except ?? keys).map(rowOf);
  const paths = named.map(({ path }) => path);
  const fields = { kind: "restore", deletions: named.map(({ deletion }) => deletion) };
  if (!everything) return { ...fields, keys: paths };
  const { folder, search, deletion } = everything;
  return { ...fields, deletion, everything: { folder, search, except: paths } };
}

/**
 * `keys` and `everything` are the value of a selection, and `rows` those that are loaded.
 * `ended(back)` gets the ones that were restored whole. After `close()`, the job goes on.
 */
export function RestoreDialog({ bucket, keys, everything, rows, ended, close }) {
  const [asked] = useState(() =>
    rows.filter(({ key }) => (everything ? !everything.except.includes(key) : keys.includes(key))),
  );
  const { job, start } = useFolderJob((done) => {
    ended(isClean(done) ? asked : []);
    if (!isClean(done)) return;
    const missing = done.wasInterrupted
      ? 0
      : asked.reduce((sum, { files }) => sum + files, 0) - done.files;
    if (done.files || missing <= 0) toast(doneText(done));
    if (missing > 0) toast(t("bin.no_longer", { n: missing }), "bad");
    close();
  });
  useEffect(() => {
    start(bucket.id, fieldsOf(keys, everything)).catch((error) => {
      toast(errorText(error), "bad");
      close();
    });
  }, []);
  return html`<${Dialog} title=${t("bin.restoring")} close=${close}>
    ${job ? html`<${FolderJob} job=${job} close=${close} />` : html`<${Spinner} />`}<//>`;
}
