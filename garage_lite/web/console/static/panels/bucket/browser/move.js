// The dialog that renames, moves or copies files and folders. The node checks the request and does
// the work. If its preview has something to say, the dialog shows that and asks once more.
import { hasBin } from "../../../api.js";
import { isClean, previewJob, useFolderJob } from "../../../folder-jobs.js";
import { Dialog, Field, Form, Password } from "../../../parts/dialog.js";
import { FolderJob, Problems } from "../../../parts/folder-job.js";
import { sanitizeName, t } from "../../../texts.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../../view.js";
import { typedFolder } from "./folder-names.js";
import { FolderPicker } from "./folder-picker.js";
import { baseName, isFolder, parentOf } from "./folder.js";
import { consentTo, isBlocked, MovePreview, needsConsent } from "./move-preview.js";
import { toastDone } from "./outcome.js";

/** Check a typed path, and return it without spaces around its parts and without outer slashes. */
function typedPath(text) {
  const parts = text
    .split("/")
    .map((part) => part.trim())
    .filter(Boolean);
  if (parts.some((part) => part === "." || part === "..")) throw new Error(t("browser.dots"));
  return parts.join("/");
}

/** Return the request's fields for the destination. `oldName` is set if there is only one key. */
async function destination(typed, place, oldName) {
  const { folder } = await typedFolder(
    place.bucket,
    place.folder,
    typedPath(typed.subfolder ?? ""),
  );
  const fields = { bucket: place.bucket, to: folder, replace: "replace" in typed };
  if (oldName === null || typed.name === sanitizeName(oldName)) return fields;
  const name = typedPath(typed.name);
  if (!name) throw new Error(t("browser.name_missing"));
  if (name.includes("/")) throw new Error(t("browser.name_slash"));
  return { ...fields, name };
}

/** Say how many files the request would replace for good, if any. */
async function lossText(source, fields) {
  if (!fields.replace || (await hasBin(fields.bucket))) return null;
  const { reasons, complete } = await previewJob(source, { ...fields, replace: false });
  const text = complete ? "files.replace_for_good" : "files.replace_at_least";
  return (reasons.exists || !complete) && t(text, { n: reasons.exists ?? 0 });
}

/**
 * `mode` is "rename", "move" or "copy". See dialogs.js for `keys` and `everything`. `droppedOn` is
 * the folder to which they were dragged, if they were.
 */
export function MoveDialog({ bucket, at, keys, everything, mode, droppedOn, close, changed }) {
  const [place, setPlace] = useState({
    bucket: bucket.id,
    folder: mode === "rename" ? parentOf(keys[0]) : (droppedOn ?? at),
  });
  const [shown, setShown] = useState(null);
  const form = useRef(null);
  const { job, start } = useFolderJob((ended) => {
    changed(ended.files > 0 || isClean(ended));
    if (!isClean(ended)) return;
    toastDone(ended);
    close();
  });
  useEffect(() => setShown(null), [place]);
  useEffect(() => void (shown && form.current?.base.scrollIntoView(false)), [shown]);
  // The drop has chosen the destination, so the dialog begins with what the node says about it.
  useEffect(() => void (droppedOn !== undefined && form.current.base.requestSubmit()), []);
  const kind = mode === "copy" ? "copy" : "move";
  const single = keys.length === 1 ? keys[0] : null;
  const isFile = single && !isFolder(single);
  const oldName = single && baseName(single).replace(/\/$/, "");

  const { found, isConflict, loss } = shown ?? {};

  const submit = async (typed) => {
    const keepBoth = isConflict || shown?.keepBoth;
    setShown(null);
    const where = await destination(typed, place, oldName);
    const fields = { kind, keys, everything, keepBoth, withUndo: kind === "move", ...where };
    const asked = JSON.stringify(fields);
    const now = shown?.asked === asked ? found : await previewJob(bucket.id, fields);
    const offersBoth = "exists" in now.reasons && !keepBoth && !everything?.search;
    const lost = now !== found && (await lossText(bucket.id, fields));
    const consent = { ...consentTo(now, typed.access), password: typed.password };
    if (now !== found && (needsConsent(now) || lost))
      setShown({ asked, found: now, keepBoth, isConflict: offersBoth, loss: lost });
    else await start(bucket.id, { ...fields, ...consent });
  };

  const title = single
    ? t(`browser.${mode}_one`, { name: sanitizeName(oldName) })
    : t(`browser.${mode}_many`, { n: everything?.count ?? keys.length });
  if (job)
    return html`<${Dialog} title=${title} close=${close}><${FolderJob} job=${job} start=${start} close=${close} /><//>`;
  const leavesVersions = kind === "move" && place.bucket !== bucket.id && bucket.versioning;
  const action = found?.failed && !isBlocked(found) ? `folders.${kind}_others` : `browser.${mode}`;
  return html`<${Dialog} title=${title} close=${close}>
    <${Form} ref=${form} submit=${submit} close=${close} action=${t(isConflict ? "files.keep_both" : action)}
      disabled=${found && !isConflict && isBlocked(found)} danger=${loss}
      onInput=${({ target }) => ["access", "password"].includes(target.name) || setShown(null)}>
      ${
        mode !== "rename" &&
        html`<${FolderPicker} bucket=${bucket} place=${place} setPlace=${setPlace} />
        <${Field} label=${t("browser.subfolder")} name="subfolder" autocomplete="off" />`
      }
      ${single && html`<${NameField} name=${sanitizeName(oldName)} isFile=${isFile} focus=${mode === "rename"} />`}
      ${
        mode !== "rename" &&
        html`<label class="check"><input type="checkbox" name="replace" />${t("browser.replace")}</label>`
      }
      ${everything?.search && html`<p class="hint">${t("folders.keep_paths")}</p>`}
      ${leavesVersions && !found && html`<p class="hint">${t("folders.versions_behind")}</p>`}
      ${loss && html`<p>${loss}</p><${Password} />`}
      ${isConflict && html`<${Conflicts} found=${found} skip=${() => setShown({ ...shown, isConflict: false })} />`}
      ${found && !isConflict && html`<${MovePreview} found=${found} verb=${kind} />`}<//><//>`;
}

const Conflicts = ({ found, skip }) => html`<${Problems} ...${found} />
  <p class="hint">${t("folders.keep_both_hint")}</p>
  <div><button type="button" class="button" onClick=${skip}>${t("files.skip_them")}</button></div>`;

function NameField({ name, isFile, focus }) {
  const input = useRef(null);
  useLayoutEffect(() => {
    const field = input.current;
    const dot = isFile ? name.lastIndexOf(".") : -1;
    field.value = name;
    // WebKit puts the caret at the start when the dialog focuses the field, after the event.
    const selectStem = () => field.setSelectionRange(0, dot > 0 ? dot : name.length);
    if (focus) field.addEventListener("focus", () => queueMicrotask(selectStem), { once: true });
  }, []);
  return html`<${Field} label=${t("files.name")} name="name">${(attributes) => html`
    <input ...${attributes} ref=${input} autofocus=${focus} autocomplete="off" />`}<//>`;
}
