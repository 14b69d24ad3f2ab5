// The file browser of a bucket.
import { request } from "../../api.js";
import { chosenFiles, droppedFiles } from "../../file-input.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { ErrorNotice, Notice, Spinner } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { go, to } from "../../router.js";
import { sanitizeName, t } from "../../texts.js";
import { isOpen, upload, useUploads } from "../../uploads.js";
import { mayWrite } from "../../user.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../view.js";
import { Actions } from "./browser/actions.js";
import { useBackToClose } from "./browser/back.js";
import { existingKeys, PRESENT_MAX, Replace } from "./browser/conflict.js";
import { downloadArchive, fitsOneArchive } from "./browser/content.js";
import { useFolder } from "./browser/folder.js";
import { Grid } from "./browser/grid.js";
import { List } from "./browser/list.js";
import { MoveDialog } from "./browser/move.js";
import { DeleteDialog } from "./delete-files.js";
import { nameOf } from "./name.js";
import { Preview } from "./preview.js";
import { ShareDialog } from "./sharing.js";
import { HistoryDialog } from "./versions/history.js";

const VIEW_KEY = "files view";
const ORDERS = ["name", "size", "modified"].flatMap((sort) => [
  { sort, descending: false },
  { sort, descending: true },
]);

export function Tab({ bucket, query, reload }) {
  const at = query.get("at") ?? "";
  const [typed, setTyped] = useState("");
  const search = typed.trim();
  const [order, setOrder] = useState(ORDERS[0]);
  const [view, setView] = useState(localStorage.getItem(VIEW_KEY) ?? "list");
  useLayoutEffect(() => localStorage.setItem(VIEW_KEY, view), [view]);
  const folder = useFolder(bucket.id, at, { search, ...order });
  const [chosen, setChosen] = useState(new Set());
  const [dialog, setDialog] = useState({});
  const [conflict, setConflict] = useState(null);
  const [checking, setChecking] = useState(false);
  const [packing, setPacking] = useState(false);
  const [expanded, setExpanded] = useState(false);
  useBackToClose(dialog.name, () => setDialog({}));
  useLayoutEffect(() => {
    setTyped("");
    setDialog({});
  }, [at]);
  useLayoutEffect(() => setChosen(new Set()), [at, search]);
  const renew = () => {
    folder.reload();
    reload();
  };
  const add = (found) =>
    withToast(async () => {
      const files = found.map(({ path, file }) => ({ key: at + path, file }));
      setChecking(files.length > PRESENT_MAX);
      const there = await existingKeys(bucket.id, files).finally(() => setChecking(false));
      if (there.size) setConflict({ files, there });
      else upload(bucket.id, files);
    });
  const archive = async (top, keys) => {
    setPacking(true);
    await withToast(async () => {
      if (keys && !fitsOneArchive(top, keys)) throw new Error(t("browser.selection_too_long"));
      await downloadArchive(bucket.id, top, keys);
    });
    setPacking(false);
  };
  /** Open a dialog for one entry, or else for the selection. */
  const open = (name, entry) => setDialog({ name, entry, keys: entry ? [entry.key] : [...chosen] });
  const changed = (isSelectionUsed = true) => {
    if (isSelectionUsed) setChosen(new Set());
    renew();
  };
  const { entries } = folder;
  const shared = { bucket, at, entries, chosen, setChosen, open };
  return html`
    <${DropZone} drop=${add}>
      <div class="stack files-tools ${expanded ? "" : "collapsed"}">
        <div class="files-head">
          ${at && html`<${Path} bucket=${bucket} at=${at} />`}
          <div class="row">
            ${
              mayWrite(bucket, at) &&
              html`<${UploadButtons} add=${add} />
            <button class="button" onClick=${() => open("folder")}><${Icon} name="folder" />${t("files.new_folder")}</button>`
            }
            <button class="button" onClick=${() => open("share", { key: at })}><${Icon} name="share" />${t("links.share_folder")}</button>
            ${entries?.length > 0 && !search && html`<button class="button" disabled=${packing} onClick=${() => archive(at)}><${Icon} name="down" />${t("files.zip")}</button>`}
          </div>
        </div>
        <${ViewOptions} ...${{ typed, setTyped, order, setOrder, view, setView }} />
        <button class="button entry-actions more-tools" aria-label=${t("browser.tools")} aria-expanded=${String(expanded)}
          onClick=${() => setExpanded(!expanded)}><${Icon} name="more" /></button>
      </div>
      ${chosen.size > 0 && html`<${Selection} ...${shared} packing=${packing} download=${() => archive(at, [...chosen])} />`}
      <${ErrorNotice} error=${folder.error} reload=${folder.reload} />
      ${checking && html`<${Spinner} text=${t("files.checking")} />`}
      <${Status} folder=${folder} search=${search} packing=${packing} />
      ${entries?.length > 0 && (view === "grid" ? html`<${Grid} key=${at} ...${shared} />` : html`<${List} ...${shared} order=${order} setOrder=${setOrder} />`)}
      ${entries?.length === 0 && !folder.reading && !folder.stopped && html`<${Empty} bucket=${bucket} at=${at} search=${search} />`}
      ${
        entries &&
        folder.total > entries.length &&
        html`<div class="row middle"><span class="soft">${t("browser.shown", { n: entries.length, total: folder.total })}</span>
        <button class="button" disabled=${!folder.hasMore} onClick=${folder.more}>${t("files.more")}</button></div>`
      }
    <//>
    <${UploadWatcher} bucket=${bucket.id} changed=${renew} />
    <${Dialogs} key=${dialog.name} ...${{ ...dialog, bucket, at, folder, open, archive, changed }} close=${() => setDialog((now) => (now.name === dialog.name ? {} : now))} />
    ${conflict && html`<${Replace} ...${conflict} bucket=${bucket} close=${() => setConflict(null)} />`}`;
}

function Dialogs({ name, entry, keys, ...shared }) {
  const { bucket, close, changed } = shared;
  if (name === "preview") return html`<${Preview} ...${shared} object=${entry} />`;
  if (name === "actions") return html`<${Actions} ...${shared} entry=${entry} />`;
  if (name === "share")
    return html`<${ShareDialog} bucket=${bucket} object=${entry} close=${close} />`;
  if (name === "history")
    return html`<${HistoryDialog} bucket=${bucket} name=${entry.key} close=${close} changed=${changed} />`;
  if (name === "delete")
    return html`<${DeleteDialog} bucket=${bucket} names=${keys} close=${close} changed=${changed} />`;
  if (name === "folder") return html`<${NewFolder} ...${shared} />`;
  return (
    ["rename", "move", "copy"].includes(name) &&
    html`<${MoveDialog} ...${shared} keys=${keys} mode=${name} />`
  );
}

function ViewOptions({ typed, setTyped, order, setOrder, view, setView }) {
  const orderName = ({ sort, descending }) => `${sort}_${descending ? "descending" : "ascending"}`;
  return html`<div class="files-view">
    <label class="search"><span class="hidden-text">${t("browser.search")}</span><${Icon} name="search" />
      <input type="search" maxlength="200" placeholder=${t("browser.search")} value=${typed} onInput=${(event) => setTyped(event.target.value)} /></label>
    <select aria-label=${t("browser.sort")} value=${orderName(order)} onChange=${(event) => setOrder(ORDERS[event.target.selectedIndex])}>
      ${ORDERS.map(orderName).map((name) => html`<option key=${name} value=${name}>${t(`browser.${name}`)}</option>`)}</select>
    <div class="segments" role="group" aria-label=${t("browser.view")}>${["list", "grid"].map(
      (name) => html`
      <button key=${name} aria-pressed=${view === name ? "true" : "false"} onClick=${() => setView(name)}>${t(`browser.${name}`)}</button>`,
    )}</div></div>`;
}

const Selection = ({ bucket, at, chosen, setChosen, open, packing, download }) => html`
  <div class="chosen"><span role="status">${t("files.chosen", { n: chosen.size })}</span><div class="row">
    <button class="button small" disabled=${packing} onClick=${download}><${Icon} name="down" />${t("download")}</button>
    <button class="button small" disabled=${!mayWrite(bucket, at)} onClick=${() => open("move")}><${Icon} name="move" />${t("browser.move")}</button>
    <button class="button small" onClick=${() => open("copy")}><${Icon} name="copy" />${t("browser.copy")}</button>
    <button class="button small danger" disabled=${!mayWrite(bucket, at)} onClick=${() => open("delete")}><${Icon} name="trash" />${t("delete")}</button>
    <button class="button small quiet" onClick=${() => setChosen(new Set())}>${t("files.choose_none")}</button></div></div>`;

/** Say so whenever the list is not the whole result. */
function Status({ folder, search, packing }) {
  if (packing) return html`<${Spinner} text=${t("browser.packing")} />`;
  if (folder.reading && folder.read)
    return html`<${Spinner} text=${t(search ? "browser.searching" : "browser.sorting", { n: folder.read })} />`;
  if (!folder.entries?.length && !folder.error && folder.reading !== false)
    return html`<${Spinner} />`;
  const further = html`<button class="button small" onClick=${folder.searchFurther}>${t("browser.search_further")}</button>`;
  return (
    folder.stopped &&
    !folder.reading &&
    html`<${Notice} kind="warn" action=${further}>${t("browser.search_stopped", { n: folder.read })}<//>`
  );
}

/**
 * Call `changed` whenever more uploads to this bucket have finished. Renders nothing.
 *
 * This is a separate component because every user of `useUploads` renders again on each progress
 * update, which would be too slow for a long file list.
 */
function UploadWatcher({ bucket, changed }) {
  const done = useUploads().filter(
    (item) => item.bucket === bucket && item.state === "done",
  ).length;
  const before = useRef(done);
  const latest = useRef(changed); // the folder or search may change before the timer fires
  latest.current = changed;
  useEffect(() => {
    if (done === before.current) return undefined;
    const timer = setTimeout(() => {
      before.current = done;
      latest.current();
    }, 400);
    return () => clearTimeout(timer);
  }, [done]);
  return null;
}

function Path({ bucket, at }) {
  const names = at.split("/").filter(Boolean);
  const steps = names.map((name, index) => ({
    name,
    at: `${names.slice(0, index + 1).join("/")}/`,
  }));
  return html`<nav class="path" aria-label=${t("files.path")}>
    <a href=${to("buckets", bucket.id, "files")}>${nameOf(bucket)}</a>
    ${steps.map((step) => html`<span key=${step.at}><span aria-hidden="true"> / </span><a href=${to("buckets", bucket.id, "files", { at: step.at })}>${sanitizeName(step.name)}</a></span>`)}</nav>`;
}

function UploadButtons({ add }) {
  const files = useRef(null);
  const folder = useRef(null);
  const chosen = (event) => {
    const found = chosenFiles(event.target);
    event.target.value = "";
    if (found.length) add(found);
  };
  return html`
    <input ref=${files} type="file" multiple hidden data-testid="files" onChange=${chosen} />
    <input ref=${folder} type="file" webkitdirectory hidden data-testid="folder" onChange=${chosen} />
    <button class="button primary" onClick=${() => files.current.click()}><${Icon} name="up" />${t("files.upload")}</button>
    <button class="button" onClick=${() => folder.current.click()}><${Icon} name="up" />${t("files.upload_folder")}</button>`;
}

function DropZone({ drop, children }) {
  const [over, setOver] = useState(false);
  const dropped = async (event) => {
    event.preventDefault();
    setOver(false);
    const found = await droppedFiles(event.dataTransfer);
    if (found.length) drop(found);
  };
  const moved = (event) => {
    event.preventDefault();
    setOver(event.type === "dragover");
  };
  const left = (event) => event.currentTarget.contains(event.relatedTarget) || setOver(false);
  return html`<div class="drop stack ${over ? "over" : ""}" onDragOver=${moved} onDragLeave=${left} onDrop=${dropped}>
    ${children}${over && html`<div class="drop-hint"><${Icon} name="up" />${t("files.drop")}</div>`}</div>`;
}

function Empty({ bucket, at, search }) {
  const uploads = useUploads().filter(
    (item) => item.bucket === bucket.id && item.key.startsWith(at),
  );
  // A file that has arrived since the folder was listed appears with the next listing.
  const done = uploads.filter(({ state }) => state === "done").length;
  const doneBefore = useRef(done);
  if (!search && (uploads.some(isOpen) || done > doneBefore.current)) {
    return html`<div class="card empty"><${Icon} name="up" /><h2>${t("browser.arriving")}</h2></div>`;
  }
  return html`<div class="card empty"><${Icon} name=${search ? "search" : "up"} />
    <h2>${t(search ? "browser.no_matches" : bucket.versioning ? "versions.no_files" : "files.none")}</h2>
    <p>${(search || mayWrite(bucket, at)) && t(search ? "browser.search_hint" : "files.none_hint")} ${bucket.versioning && t("versions.no_files_hint")}</p></div>`;
}

function NewFolder({ bucket, at, close }) {
  const submit = async ({ name }) => {
    const folder = `${at}${name.replace(/\/+$/, "")}/`;
    await request(`/api/objects/${bucket.id}/content`, { method: "PUT", query: { key: folder } });
    go("buckets", bucket.id, "files", { at: folder });
  };
  return html`<${FormDialog} title=${t("files.new_folder")} action=${t("create")} close=${close} submit=${submit}>
    <${Field} label=${t("files.name")} name="name" required autofocus autocomplete="off" /><//>`;
}
