// The bin of a versioned bucket: its deleted files and folders, which a job on the node restores.
import { useJobEnd } from "../../../folder-jobs.js";
import { HeaderButton, HeaderSearch, MenuButton } from "../../../parts/header.js";
import { Icon } from "../../../parts/icon.js";
import { More } from "../../../parts/list.js";
import { openMenu } from "../../../parts/menu.js";
import { Notice, Spinner, Tag } from "../../../parts/status.js";
import { placeAddress, placeName, placeOf, usePlaces } from "../../../places.js";
import { go, to } from "../../../router.js";
import { bytes, dateTime, t } from "../../../texts.js";
import { mayWriteBelow } from "../../../user.js";
import { html, useEffect, useState } from "../../../view.js";
import { TypeIcon } from "../browser/file-types.js";
import { isFolder, labelOf } from "../browser/folder.js";
import { ListingError } from "../browser/given.js";
import { useListKeys } from "../browser/keyboard.js";
import { Path } from "../browser/path.js";
import {
  AllBox,
  EntryBox,
  extendingItems,
  SelectionHeader,
  useSelection,
} from "../browser/selection.js";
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
  useListKeys({ selection, entries: list.entries, scope: folder });
  const isEmpty = list.total === 0 && list.reading === false;
  return html`<div class="bin-page">
    <${Header} bucket=${bucket} scope=${scope} isHidden=${selection.count > 0} />
    ${selection.count > 0 && html`<${SelectedHeader} selection=${selection} restore=${restore} />`}
    <div class="stack">
      <${Bins} bucket=${bucket} folder=${folder} />
      <div class="spread bin-head">
        <p class="hint grow">${t(bucket.versioning ? "versions.deleted_hint" : "bin.absent")}${" "}
          <a href=${to("buckets", bucket.id, "files", { at: folder })}>${t("versions.back")}</a></p>
        ${bucket.versioning && html`<${Empty} buckets=${[bucket]} reload=${renew} />`}</div>
      ${
        deletion &&
        html`<${Notice} action=${!search && restoreAll}>${t("bin.one_deletion")}${" "}
          <a href=${to("buckets", bucket.id, "deleted", { at: folder, search })}>${t("bin.all_deletions")}</a><//>`
      }
      <${ListingError} bucket=${bucket} at=${folder} list=${list} reloadBucket=${reload} />
      ${
        rows.length > 0 &&
        html`<div class="bin ${selection.count > 0 ? "selecting" : ""}">
          ${
            selectable.length > 1 &&
            html`<label class="row soft"><span class="kind-cell"><${AllBox} selection=${selection} /></span>
              ${t("files.choose_all")}</label>`
          }
          <ul class="names versions" aria-label=${t("versions.deleted")}>${rows.map(row)}</ul></div>`
      }
      ${
        isEmpty &&
        html`<div class="empty"><span class="empty-icon"><${Icon} name="trash" /></span>
          <h2>${t(folder || search ? "versions.none_matching" : "versions.none_deleted")}</h2></div>`
      }
      <${More} list=${list} /></div>
    ${!list.error && list.reading !== false && html`<${Progress} read=${list.read} />`}</div>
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

function Header({ bucket, scope: { folder, search, deletion }, isHidden }) {
  const [typed, setTyped] = useState(search ?? "");
  useEffect(() => setTyped(search ?? ""), [folder, search]);
  const submit = (text) =>
    go("buckets", bucket.id, "deleted", { at: folder, search: text.trim(), deletion });
  return html`<header class="page-head" hidden=${isHidden}>
    <${Path} bucket=${bucket} at=${folder} tab="deleted" />
    <${HeaderSearch} label=${t("browser.search_bin")} value=${typed} setValue=${setTyped} submit=${submit} /></header>`;
}

function SelectedHeader({ selection, restore }) {
  const items = extendingItems(selection);
  const menu = () => ({ title: t("files.chosen", { n: selection.count }), items });
  return html`<${SelectionHeader} selection=${selection}>
    <${HeaderButton} icon="history" text=${t("versions.restore")} hasLabel style="labelled"
      aria-label=${t("versions.restore_chosen")} onClick=${() => restore(selection.value())} />
    ${items.some(Boolean) && html`<${MenuButton} menu=${menu} style="not-roomy" />`}<//>`;
}

/** Each space has a bin of its own. These links lead from one to the next. */
function Bins({ bucket, folder }) {
  const places = usePlaces(bucket.id).places.filter(({ hasBin }) => hasBin);
  const current = placeOf(places, bucket.id, folder);
  const link = (
    place,
  ) => html`<a key=${place.id + place.folder} href=${placeAddress(place, "deleted")}
    aria-current=${place === current ? "page" : null}>${placeName(place)}</a>`;
  return (
    places.length > 1 &&
    html`<nav class="page-links" aria-label=${t("bin.places")}>${places.map(link)}</nav>`
  );
}

const Progress = ({ read }) => html`<div class="list-status">
  <${Spinner} text=${read ? t("bin.searching", { n: read }) : undefined} /></div>`;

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

/** A rule may name a later year than a Date can hold, and a file may outlast its period. */
function expiryOf({ expires }, { objectLock }) {
  if (!expires || expires > 8e15) return t("bin.stays");
  if (expires < Date.now()) return t("bin.due", { when: dateTime(expires) });
  return t(objectLock ? "bin.until_unlocked" : "bin.until", { when: dateTime(expires) });
}

function Row({ bucket, folder, row, mayRestore, selection, restore, showHistory }) {
  const { path, deletion } = rowOf(row.key);
  const name = labelOf(path, folder);
  const inside = to("buckets", bucket.id, "deleted", {
    at: path,
    deletion: !row.isCounting && deletion,
  });
  const box = html`<${EntryBox} selection=${selection} entry=${row} name=${name} disabled=${row.isCounting} />`;
  const showMenu = (event) => {
    const items = [
      mayRestore &&
        !row.isCounting && {
          icon: "up",
          text: t("versions.restore"),
          run: () => restore({ keys: [row.key] }),
        },
      !isFolder(path) && {
        icon: "history",
        text: t("versions.history"),
        run: () => showHistory(path),
      },
    ];
    if (!items.some(Boolean)) return;
    event.preventDefault();
    openMenu({ x: event.clientX, y: event.clientY }, { title: name, items });
  };
  return html`<li data-key=${row.key} onContextMenu=${showMenu}
    data-selected=${selection.has(row.key) && mayRestore ? "" : null}>
    <div class="bin-entry">
      <span class="kind-cell"><${TypeIcon} entry=${{ key: path, size: row.size }} />${mayRestore && box}</span>
      <div>${
        isFolder(path)
          ? html`<a class="row-link" data-opens href=${inside}><strong>${name}</strong></a>`
          : html`<strong>${name}</strong>`
      }
        <p class="soft small-text">${row.cause === "move" && html`<${Tag}>${t("bin.moved_tag")}<//> `}
          ${detailsOf(row)} · ${expiryOf(row, bucket)}</p></div></div>
    <div class="row">
      ${
        !isFolder(path) &&
        html`<${HeaderButton} icon="history" text=${t("versions.history")} hasLabel style="quiet"
          aria-description=${name} onClick=${() => showHistory(path)} />`
      }
      ${
        mayRestore &&
        !row.isCounting &&
        html`<button class="button small" aria-description=${name}
        onClick=${() => restore({ keys: [row.key] })}>${t("versions.restore")}</button>`
      }</div></li>`;
}
