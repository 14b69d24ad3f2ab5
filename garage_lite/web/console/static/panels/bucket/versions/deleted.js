// The bin of a versioned bucket: its deleted files and folders, which a job on the node restores.
import { useJobEnd } from "../../../folder-jobs.js";
import { Icon } from "../../../parts/icon.js";
import { More, SearchBox } from "../../../parts/list.js";
import { Notice, Spinner, Tag } from "../../../parts/status.js";
import { go, to } from "../../../router.js";
import { bytes, dateTime, t } from "../../../texts.js";
import { mayWriteBelow } from "../../../user.js";
import { html, useEffect, useState } from "../../../view.js";
import { isFolder } from "../browser/folder.js";
import { ListingError } from "../browser/given.js";
import { iconOf, labelOf } from "../browser/list.js";
import { AllBox, EntryBox, SelectionBar, useSelection } from "../browser/selection.js";
import { Path } from "../browser/toolbar.js";
import { Empty } from "./empty.js";
import { HistoryDialog } from "./history.js";
import { RestoreDialog } from "./restoring.js";
import { rowOf, useBin } from "./rows.js";

export function Tab({ bucket, query, reload }) {
  const scope = {
    folder: (query.get("at") ?? "").replace(/[^/]*$/, ""),
    search: query.get("search") ?? undefined,
    deletion: query.get("deletion") ?? undefined,
  };
  const { folder, search, deletion } = scope;
  const list = useBin(bucket.id, scope);
  const [history, setHistory] = useState(null);
  const renew = () => {
    list.reload();
    reload();
  };
  const { restore, restored, dialog } = useRestoring(bucket, list, renew, () => selection.clear());
  const rows = list.entries?.filter(({ key }) => !restored.includes(key)) ?? [];
  const mayRestore = ({ key }) => mayWriteBelow(bucket, rowOf(key).path);
  const selectable = rows.filter((row) => !row.isCounting && mayRestore(row));
  const total = (list.total ?? 0) - (list.entries?.length ?? 0) + selectable.length;
  const selection = useSelection({ ...list, entries: selectable, total }, scope);
  const restoreAll =
    rows.some(mayRestore) &&
    html`<button class="button small" onClick=${() => restore({ keys: [`${deletion} ${folder}`] })}>
      ${t("bin.restore_folder")}</button>`;
  const shared = { bucket, folder, selection, restore, showHistory: setHistory };
  const row = (each) =>
    html`<${Row} key=${each.key} row=${each} mayRestore=${mayRestore(each)} ...${shared} />`;
  return html`
    <${Head} bucket=${bucket} scope=${scope} reload=${renew} />
    ${
      deletion &&
      html`<${Notice} action=${!search && restoreAll}>${t("bin.one_deletion")}${" "}
      <a href=${to("buckets", bucket.id, "deleted", { at: folder, search })}>${t("bin.all_deletions")}</a><//>`
    }
    <${SelectionBar} selection=${selection}>
      <button class="button small primary" onClick=${() => restore(selection.value())}>
        ${t("versions.restore_chosen")}</button><//>
    <${ListingError} bucket=${bucket} at=${folder} list=${list} reloadBucket=${reload} />
    ${!list.error && list.reading !== false && html`<${Progress} read=${list.read} />`}
    ${
      rows.length > 0 &&
      html`<div class="card bin">
      ${
        selectable.length > 1 &&
        html`<label class="row soft"><${AllBox} selection=${selection} />
        ${t("files.choose_all")}</label>`
      }
      <ul class="names versions" aria-label=${t("versions.deleted")}>${rows.map(row)}</ul></div>`
    }
    ${
      list.total === 0 &&
      list.reading === false &&
      html`<div class="card empty">
      <h2>${t(folder || search ? "versions.none_matching" : "versions.none_deleted")}</h2></div>`
    }
    <${More} list=${list} />
    ${dialog}
    ${
      history !== null &&
      html`<${HistoryDialog} bucket=${bucket} name=${history} changed=${renew}
      close=${() => setHistory(null)} />`
    }`;
}

/** `restored` has the keys of the rows that are back, until the list has been read again. */
function useRestoring(bucket, list, renew, unselect) {
  const [chosen, restore] = useState(null);
  const [restored, setRestored] = useState([]);
  useEffect(() => {
    if (!list.reading) setRestored([]);
  }, [list.reading]);
  useJobEnd(bucket.id, renew);
  const ended = (back) => {
    unselect();
    renew();
    setRestored((before) => [...before, ...back.map(({ key }) => key)]);
  };
  const dialog =
    chosen &&
    html`<${RestoreDialog} ...${{ ...chosen, bucket, ended }} rows=${list.entries} close=${() => restore(null)} />`;
  return { restore, restored, dialog };
}

function Head({ bucket, reload, scope: { folder, search, deletion } }) {
  const submit = (event) => {
    event.preventDefault();
    const typed = new FormData(event.target).get("search").trim();
    go("buckets", bucket.id, "deleted", { at: folder, search: typed, deletion });
  };
  return html`
    <div class="spread bin-head">
      <div class="grow"><h2>${t("versions.deleted")}</h2><p class="hint">${t("versions.deleted_hint")}</p></div>
      <${Empty} buckets=${[bucket]} reload=${reload} />
      <a class="button" href=${to("buckets", bucket.id, "files", { at: folder })}>
        <${Icon} name="back" />${t("versions.back")}</a></div>
    <form class="files-head" onSubmit=${submit}>
      ${folder && html`<${Path} bucket=${bucket} at=${folder} tab="deleted" />`}
      <${SearchBox} key=${`${folder} ${search}`} label=${t("versions.words")} name="search"
        defaultValue=${search ?? ""} />
      <button class="button">${t("versions.search")}</button></form>`;
}

const Progress = ({ read }) =>
  html`<${Spinner} text=${read ? t("bin.searching", { n: read }) : undefined} />`;

function detailsOf({ key, cause, first, last, files, size, isCounting }) {
  const [from, until] = [dateTime(first), dateTime(last)];
  const event = cause === "move" ? "moved" : "deleted";
  const when =
    from === until
      ? t(`bin.${event}`, { when: until })
      : t(`bin.${event}_between`, { from, until });
  const count =
    isFolder(key) && t(isCounting ? "bin.counting" : "browser.file_count", { n: files });
  return [count, !isCounting && bytes(size), when].filter(Boolean).join(" · ");
}

/** A rule may name a later year than a Date can hold. */
function expiryOf({ expires }, { objectLock }) {
  if (!expires || expires > 8e15) return t("bin.stays");
  return t(objectLock ? "bin.until_unlocked" : "bin.until", { when: dateTime(expires) });
}

function Row({ bucket, folder, row, mayRestore, selection, restore, showHistory }) {
  const { path, deletion } = rowOf(row.key);
  const name = labelOf(path, folder);
  const label = html`<${Icon} name=${iconOf({ key: path, size: row.size })} /><strong>${name}</strong>`;
  const inside = to("buckets", bucket.id, "deleted", {
    at: path,
    deletion: !row.isCounting && deletion,
  });
  return html`<li>
    <div class="bin-entry">
      ${mayRestore && html`<${EntryBox} selection=${selection} entry=${row} name=${name} disabled=${row.isCounting} />`}
      <div>${
        isFolder(path)
          ? html`<a class="row-link file" href=${inside}>${label}</a>`
          : html`<p class="file">
        ${label}</p>`
      }
        <p class="soft small-text">${row.cause === "move" && html`<${Tag}>${t("bin.moved_tag")}<//> `}
          ${detailsOf(row)} · ${expiryOf(row, bucket)}</p></div></div>
    <div class="row">
      ${
        !isFolder(path) &&
        html`<button class="button small quiet" aria-description=${name}
        onClick=${() => showHistory(path)}>${t("versions.history")}</button>`
      }
      ${
        mayRestore &&
        !row.isCounting &&
        html`<button class="button small" aria-description=${name}
        onClick=${() => restore({ keys: [row.key] })}>${t("versions.restore")}</button>`
      }</div></li>`;
}
