// Undo from the page of a device or a person, where no alert names the bucket and the time.
import { useQuery } from "../../../api.js";
import { Choice, readAll } from "../../../parts/list.js";
import { QueryResult } from "../../../parts/status.js";
import { sanitizeName, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { bucketOptions } from "../name.js";
import { RestoreDialog, keepsVersions } from "./dialog.js";
import { UndoSteps } from "./undo.js";

/** `by` is the author. `places` are the {bucketId, folder} that it has access to, if they are known. */
export function UndoButton({ by, name, places = [] }) {
  const [isOpen, setOpen] = useState(false);
  const close = () => setOpen(false);
  return html`<div><button class="button" onClick=${() => setOpen(true)}>${t("undo.open")}</button></div>
    ${isOpen && html`<${UndoDialog} name=${sanitizeName(name)} ...${{ by, places, close }} />`}`;
}

/** Return the folders of a bucket that the user may restore. */
function restorableFolders({ member }) {
  if (!member) return [""];
  return member.folders.filter((each) => each.write && each.versions).map((each) => each.folder);
}

/** Return the folder in which changes without a recorded author count as this author's. */
function folderIn(bucket, places) {
  const own = places.filter(({ bucketId }) => bucketId === bucket.id).map(({ folder }) => folder);
  const allowed = restorableFolders(bucket);
  const isAllowed = (folder) => allowed.some((each) => folder.startsWith(each));
  return own.sort().find(isAllowed) ?? allowed[0];
}

/** Every bucket is offered, because the author may have lost its access since the damage. */
function UndoDialog({ by, name, places, close }) {
  const result = useQuery(async (signal) => {
    const all = await readAll("ListBucketsInfo", signal);
    return all.filter((bucket) => keepsVersions(bucket) && restorableFolders(bucket).length > 0);
  }, []);
  const [picked, setPicked] = useState(null);
  const buckets = result.data ?? [];
  const reached = buckets.filter(({ id }) => places.some(({ bucketId }) => bucketId === id));
  const likely = reached.length ? reached : buckets;
  const bucketId = picked ?? (likely.length === 1 ? likely[0].id : "");
  const choice = () => html`
    <${Choice} label=${t("undo.place")} name="bucket" value=${bucketId} setValue=${setPicked}
      before=${bucketId ? [] : [{ value: "", text: t("undo.choose_place") }]} options=${bucketOptions(buckets)}
      hint=${!bucketId && t("undo.needs_bin")} />`;
  const none = () => html`<p>${t("undo.needs_bin")}</p>`;
  const steps = (loaded) => html`
    <${UndoSteps} ...${loaded} author=${{ by, name, folder: folderIn(loaded.bucket, places) }} />`;
  return html`<${RestoreDialog} title=${t("undo.title", { name })} ...${{ bucketId, steps, close }}>
    <${QueryResult} result=${result}>${buckets.length ? choice : none}<//><//>`;
}
