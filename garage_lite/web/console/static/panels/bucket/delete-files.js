// The dialog that deletes files and whole folders. The node counts them and does the work.
import { useQuery } from "../../api.js";
import { isClean, previewJob, useFolderJob } from "../../folder-jobs.js";
import { Dialog, Form, Password } from "../../parts/dialog.js";
import { FolderJob, Problems } from "../../parts/folder-job.js";
import { ErrorNotice, Notice } from "../../parts/status.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";
import { Named } from "./browser/move-preview.js";
import { toastDone } from "./browser/outcome.js";

const NAMES_SHOWN = 6;
const CONSEQUENCES = { Enabled: "deleting.versioned", Suspended: "deleting.suspended" };

/** See browser/dialogs.js for `everything`, which stands in for the keys in `names`. */
export function DeleteDialog({ bucket, names, everything, close, changed }) {
  const toBin = bucket.versioning === "Enabled";
  const fields = { kind: "delete", keys: names, everything, toBin, withUndo: true };
  const preview = useQuery(() => previewJob(bucket.id, fields), []);
  const { job, start } = useFolderJob((ended) => {
    changed();
    if (!isClean(ended)) return;
    toastDone(ended);
    close();
  });
  const submit = ({ password }) => start(bucket.id, { ...fields, password });
  const title = t("deleting.title");
  if (job)
    return html`<${Dialog} title=${title} close=${close}><${FolderJob} job=${job} close=${close} /><//>`;
  const folders = names.filter((name) => name.endsWith("/")).length;
  const what = [
    everything && t("folders.selected", { n: everything.count }),
    names.length > folders && t("deleting.files", { n: names.length - folders }),
    folders && t("deleting.folders", { n: folders }),
  ];
  const listed = names
    .slice(0, NAMES_SHOWN)
    .map((name) => html`<li key=${name}>${sanitizeName(name)}</li>`);
  return html`
    <${Dialog} title=${title} close=${close}>
    <${Form} action=${t("delete")} danger disabled=${!(preview.data || preview.error)} close=${close} submit=${submit}>
      <p>${what.filter(Boolean).join(" ")} ${t(CONSEQUENCES[bucket.versioning] ?? "deleting.forever")}</p>
      ${listed.length > 0 && html`<ul class="names">${listed}</ul>`}
      ${names.length > NAMES_SHOWN && html`<p class="soft">${t("uploads.more", { n: names.length - NAMES_SHOWN })}</p>`}
      ${preview.data && html`<${Found} ...${preview.data} hasFolders=${Boolean(folders || everything)} />`}
      <${ErrorNotice} error=${preview.error} />
      ${!toBin && html`<${Password} />`}
    <//><//>`;
}

function Found({ hasFolders, complete, files, stays, ...found }) {
  const total = complete ? "folders.total" : "folders.total_at_least";
  return html`
    ${hasFolders && html`<p class="soft">${t(total, { n: files, size: bytes(found.bytes) })}</p>`}
    ${
      found.failed > 0 &&
      html`<${Notice} kind="warn">${t("folders.delete_obstacles", { n: found.failed })}<//><${Problems} ...${found} />`
    }
    <${Named} text="folders.devices" parties=${found.devices} />
    <${Named} text="folders.still_shared" parties=${stays} />`;
}
