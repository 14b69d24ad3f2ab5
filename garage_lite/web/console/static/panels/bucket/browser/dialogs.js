// Chooses the dialog that is open over the file browser.
import { request } from "../../../api.js";
import { Field, FormDialog } from "../../../parts/dialog.js";
import { toast } from "../../../parts/toasts.js";
import { mediaKind } from "../../../photos/kinds.js";
import { sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";
import { DeleteDialog } from "../delete-files.js";
import { Preview } from "../preview.js";
import { GoBack } from "../restore/dialog.js";
import { ShareDialog } from "../sharing.js";
import { HistoryDialog } from "../versions/history.js";
import { typedFolder } from "./folder-names.js";
import { MoveDialog } from "./move.js";
import { PhotoViewer, ResumedViewer } from "./photo-viewer.js";

/**
 * A dialog is about one `entry` or about the selection. `keys` lists its files and folders. If the
 * user selected more than is loaded, `keys` is empty and `everything` is {folder, search, except,
 * count}: all entries of the folder or search, other than the keys in `except`.
 */
export function Dialogs({ name, entry, keys, everything, resumption, ...shared }) {
  const Viewer = resumption ? ResumedViewer : entry && mediaKind(entry) ? PhotoViewer : Preview;
  const ofEntry = { preview: Viewer, share: ShareDialog, folder: NewFolder };
  if (name in ofEntry) return html`<${ofEntry[name]} ...${shared} object=${entry} />`;
  if (name === "history") return html`<${HistoryDialog} ...${shared} name=${entry.key} />`;
  if (name === "rewind")
    return html`<${GoBack} bucketId=${shared.bucket.id} scope=${{ prefix: entry.key }} close=${shared.close} />`;
  if (name === "delete")
    return html`<${DeleteDialog} ...${shared} names=${keys} everything=${everything} />`;
  return html`<${MoveDialog} ...${shared} keys=${keys} everything=${everything} mode=${name} />`;
}

/** The list stays on the screen, so that files can be moved into the new folder. */
function NewFolder({ bucket, at, changed, close }) {
  const submit = async ({ name }) => {
    const { folder, exists } = await typedFolder(bucket.id, at, name);
    if (folder === at) throw new Error(t("browser.name_missing"));
    const shown = sanitizeName(folder.slice(at.length, -1));
    if (exists) throw new Error(t("browser.folder_exists", { name: shown }));
    await request(`/api/objects/${bucket.id}/content`, { method: "PUT", query: { key: folder } });
    toast(t("browser.folder_made", { name: shown }));
    changed(false);
  };
  return html`<${FormDialog} title=${t("files.new_folder")} action=${t("create")} close=${close} submit=${submit}>
    <${Field} label=${t("files.name")} name="name" required autofocus autocomplete="off" /><//>`;
}
