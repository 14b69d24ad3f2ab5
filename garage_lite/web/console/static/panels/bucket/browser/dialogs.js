// Chooses the dialog that is open over the file browser.
import { request } from "../../../api.js";
import { Field, FormDialog } from "../../../parts/dialog.js";
import { mediaKind } from "../../../photos/kinds.js";
import { go } from "../../../router.js";
import { t } from "../../../texts.js";
import { html } from "../../../view.js";
import { DeleteDialog } from "../delete-files.js";
import { Preview } from "../preview.js";
import { ShareDialog } from "../sharing.js";
import { HistoryDialog } from "../versions/history.js";
import { Actions } from "./actions.js";
import { typedFolder } from "./folder-names.js";
import { MoveDialog } from "./move.js";
import { PhotoViewer, ResumedViewer } from "./photo-viewer.js";

/**
 * A dialog is about one `entry` or about the selection. `keys` lists its files and folders. If the
 * user selected more than is loaded, `keys` is empty and `everything` is {folder, search, except,
 * count}: all entries of the folder or search, other than the keys in `except`.
 */
export function Dialogs({ name, entry, keys, everything, isResumed, ...shared }) {
  const { bucket, close, changed } = shared;
  if (isResumed) return html`<${ResumedViewer} ...${shared} object=${entry} />`;
  if (name === "preview")
    return html`<${mediaKind(entry) ? PhotoViewer : Preview} ...${shared} object=${entry} />`;
  if (name === "actions") return html`<${Actions} ...${shared} entry=${entry} />`;
  if (name === "share")
    return html`<${ShareDialog} bucket=${bucket} object=${entry} close=${close} />`;
  if (name === "history")
    return html`<${HistoryDialog} bucket=${bucket} name=${entry.key} close=${close} changed=${changed} />`;
  if (name === "delete")
    return html`<${DeleteDialog} bucket=${bucket} names=${keys} everything=${everything} close=${close}
      changed=${changed} />`;
  if (name === "folder") return html`<${NewFolder} ...${shared} />`;
  return (
    ["rename", "move", "copy"].includes(name) &&
    html`<${MoveDialog} ...${shared} keys=${keys} everything=${everything} mode=${name} />`
  );
}

function NewFolder({ bucket, at, close }) {
  const submit = async ({ name }) => {
    const { folder, exists } = await typedFolder(bucket.id, at, name);
    if (folder === at) throw new Error(t("browser.name_missing"));
    if (!exists)
      await request(`/api/objects/${bucket.id}/content`, { method: "PUT", query: { key: folder } });
    go("buckets", bucket.id, "files", { at: folder });
  };
  return html`<${FormDialog} title=${t("files.new_folder")} action=${t("create")} close=${close} submit=${submit}>
    <${Field} label=${t("files.name")} name="name" required autofocus autocomplete="off" /><//>`;
}
