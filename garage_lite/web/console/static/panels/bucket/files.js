// The file browser of a bucket.
import { request } from "../../api.js";
import { chosenFiles, droppedFiles } from "../../file-input.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { ErrorNotice, Spinner } from "../../parts/status.js";
import { toast, withToast } from "../../parts/toasts.js";
import { go, to } from "../../router.js";
import { bytes, dateTime, sanitizeName, t } from "../../texts.js";
import { upload, useUploads } from "../../uploads.js";
import { html, useCallback, useEffect, useRef, useState } from "../../view.js";
import { DeleteDialog } from "./delete-files.js";
import { nameOf } from "./name.js";
import { Preview } from "./preview.js";

const PRESENT_MAX = 100;

/** List a folder page by page. Returns {folders, objects, next, error, more, reload}. */
function useFolder(bucket, prefix) {
  const [state, setState] = useState({});
  const latestRequest = useRef(0);
  /** Load `pages` more pages and append them to `before`. */
  const load = useCallback(async (pages, before = { folders: [], objects: [], pages: 0 }) => {
    const requestId = ++latestRequest.current;
    let shown = before;
    try {
      do {
        const page = await request(`/api/objects/${bucket}`, { query: { prefix, after: shown.next } });
        if (requestId !== latestRequest.current) return;
        shown = {
          folders: [...shown.folders, ...page.folders], objects: [...shown.objects, ...page.objects],
          next: page.next, pages: shown.pages + 1,
        };
      } while (shown.next && shown.pages < before.pages + pages);
      setState(shown);
    } catch (error) {
      if (requestId === latestRequest.current) setState((now) => ({ ...now, error }));
    }
  }, [bucket, prefix]);
  useEffect(() => {
    setState({});
    load(1);
  }, [load]);
  return { ...state, reload: () => load(state.pages ?? 1), more: () => load(1, state) };
}

export function Tab({ bucket, query, reload }) {
  const at = query.get("at") ?? "";
  const [search, setSearch] = useState("");
  const folder = useFolder(bucket.id, at + search);
  const [chosen, setChosen] = useState(new Set());
  const [open, setOpen] = useState(null);
  const [dialog, setDialog] = useState(null);
  const [conflict, setConflict] = useState(null);
  useEffect(() => {
    setChosen(new Set());
    setSearch("");
  }, [at]);
  const renew = () => {
    folder.reload();
    reload();
  };
  const add = (found) => withToast(async () => {
    const files = found.map(({ path, file }) => ({ key: at + path, file }));
    const there = await existingKeys(bucket.id, files);
    if (there.size) setConflict({ files, there });
    else upload(bucket.id, files);
  });
  const objects = (folder.objects ?? []).filter(({ key }) => key !== at);
  const folders = folder.folders ?? [];
  return html`
    <${DropZone} drop=${add}>
      <div class="files-head">
        ${at && html`<${Path} bucket=${bucket} at=${at} />`}
        <div class="row">
          <${UploadButtons} add=${add} />
          <button class="button" onClick=${() => setDialog("folder")}><${Icon} name="folder" />${t("files.new_folder")}</button>
          ${(folders.length > 0 || objects.length > 0) && html`<a class="button" href=${zipOf(bucket.id, at)} download><${Icon} name="down" />${t("files.zip")}</a>`}
        </div>
        <label class="search"><span class="hidden-text">${t("files.search")}</span><${Icon} name="search" />
          <input type="search" placeholder=${t("files.search")} value=${search} onInput=${(event) => setSearch(event.target.value)} /></label>
      </div>
      ${chosen.size > 0 && html`<div class="chosen" role="status"><span>${t("files.chosen", { n: chosen.size })}</span><div class="row">
        <button class="button small" onClick=${() => setChosen(new Set())}>${t("files.choose_none")}</button>
        <button class="button small danger" onClick=${() => setDialog("delete")}><${Icon} name="trash" />${t("delete")}</button></div></div>`}
      <${ErrorNotice} error=${folder.error} reload=${folder.reload} />
      ${folder.objects ? objects.length + folders.length
        ? html`<${Listing} ...${{ bucket, at, folders, objects, chosen, setChosen, setOpen }} />`
        : html`<${Empty} search=${search} />` : !folder.error && html`<${Spinner} />`}
      ${folder.next && html`<div class="actions middle"><button class="button" onClick=${folder.more}>${t("files.more")}</button></div>`}
    <//>
    <${UploadWatcher} bucket=${bucket.id} changed=${renew} />
    ${open && html`<${Preview} bucket=${bucket} object=${open} close=${() => setOpen(null)} changed=${renew} />`}
    ${dialog === "delete" && html`<${DeleteDialog} bucket=${bucket} names=${[...chosen]} close=${() => setDialog(null)}
      changed=${() => { setChosen(new Set()); renew(); }} />`}
    ${dialog === "folder" && html`<${NewFolder} bucket=${bucket} at=${at} close=${() => setDialog(null)} />`}
    ${conflict && html`<${Replace} ...${conflict} bucket=${bucket} close=${() => setConflict(null)} />`}`;
}

const zipOf = (bucket, key) => `/api/objects/${bucket}/zip?${new URLSearchParams({ key })}`;

/** Return the keys of the files that already exist. Only the first 10 * PRESENT_MAX are checked. */
async function existingKeys(bucket, files) {
  const found = new Set();
  for (let from = 0; from < Math.min(files.length, 10 * PRESENT_MAX); from += PRESENT_MAX) {
    const keys = files.slice(from, from + PRESENT_MAX).map(({ key }) => key);
    for (const key of await request(`/api/objects/${bucket}/present`, { body: { keys } })) found.add(key);
  }
  return found;
}

/**
 * Call `changed` whenever more uploads to this bucket have finished. Renders nothing.
 *
 * This is a separate component because every user of `useUploads` renders again on each progress
 * update, which would be too slow for a long file list.
 */
function UploadWatcher({ bucket, changed }) {
  const done = useUploads().filter((item) => item.bucket === bucket && item.state === "done").length;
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
  const steps = names.map((name, index) => ({ name, at: `${names.slice(0, index + 1).join("/")}/` }));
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

function Listing({ bucket, at, folders, objects, chosen, setChosen, setOpen }) {
  const toggle = (name) => {
    const now = new Set(chosen);
    if (!now.delete(name)) now.add(name);
    setChosen(now);
  };
  const all = [...folders, ...objects.map(({ key }) => key)];
  const box = (name, label) => html`<td class="box-cell"><input type="checkbox" class="box" aria-label=${t("files.choose", { name: label })}
    checked=${chosen.has(name)} onChange=${() => toggle(name)} /></td>`;
  return html`
    <div class="table"><table class="files">
      <thead><tr><td class="box-cell"><input type="checkbox" class="box" aria-label=${t("files.choose_all")} checked=${chosen.size === all.length}
          onChange=${() => setChosen(new Set(chosen.size === all.length ? [] : all))} /></td>
        <th>${t("files.name")}</th><th class="number">${t("files.size")}</th><th class="wide-only">${t("files.modified")}</th></tr></thead>
      <tbody>
        ${folders.map((folder) => html`<tr key=${folder}>${box(folder, folder.slice(at.length))}
          <td colspan="3"><a class="row-link file" href=${to("buckets", bucket.id, "files", { at: folder })}><${Icon} name="folder" />
            <span>${sanitizeName(folder.slice(at.length, -1)) || "/"}</span></a></td></tr>`)}
        ${objects.map((object) => html`<tr key=${object.key}>${box(object.key, object.key.slice(at.length))}
          <td><button class="row-link file" onClick=${() => setOpen(object)}><${Icon} name="file" /><span>${sanitizeName(object.key.slice(at.length))}</span></button></td>
          <td class="number">${bytes(object.size)}</td><td class="wide-only soft">${dateTime(object.modified)}</td></tr>`)}
      </tbody></table></div>`;
}

const Empty = ({ search }) => html`<div class="card empty"><${Icon} name=${search ? "search" : "up"} />
  <h2>${t(search ? "files.none_found" : "files.none")}</h2><p>${t(search ? "files.search_hint" : "files.none_hint")}</p></div>`;

function NewFolder({ bucket, at, close }) {
  const submit = async ({ name }) => {
    const folder = `${at}${name.replace(/\/+$/, "")}/`;
    await request(`/api/objects/${bucket.id}/content`, { method: "PUT", query: { key: folder } });
    go("buckets", bucket.id, "files", { at: folder });
  };
  return html`<${FormDialog} title=${t("files.new_folder")} action=${t("create")} close=${close} submit=${submit}>
    <${Field} label=${t("files.name")} name="name" required autofocus autocomplete="off" /><//>`;
}

function Replace({ bucket, files, there, close }) {
  const start = (wanted) => {
    close();
    if (wanted.length) upload(bucket.id, wanted);
    else toast(t("files.nothing_left"));
  };
  return html`<${FormDialog} title=${t("files.replace", { n: there.size })} action=${t("files.replace_them")} close=${close} submit=${() => start(files)}>
    <ul class="names">${[...there].slice(0, 8).map((key) => html`<li key=${key}>${sanitizeName(key)}</li>`)}</ul>
    ${there.size > 8 && html`<p class="soft">${t("uploads.more", { n: there.size - 8 })}</p>`}
    <button type="button" class="button" onClick=${() => start(files.filter(({ key }) => !there.has(key)))}>${t("files.skip_them")}</button><//>`;
}
