// The list view.
import { bytes, dateTime, t } from "../../../texts.js";
import { html } from "../../../view.js";
import { shortDate } from "./dates.js";
import { ActionsButton, entryAttributes, EntryLink, SelectBox } from "./entry.js";
import { FolderSize } from "./folder-size.js";
import { isFolder } from "./folder.js";
import { Picture, usePictures } from "./pictures.js";
import { AllBox } from "./selection.js";
import { SharingMark } from "./sharing-marks.js";

/** A row's thumbnail is too small to be worth the download of an original. */
const PICTURES = { allowedBytes: 0, margin: "0px" };

export function List({ files }) {
  const { tiles } = usePictures(files.bucket, files.isCovered, PICTURES);
  const now = Date.now();
  const row = (entry) => html`<${Row} key=${entry.key} ...${{ files, entry, tiles, now }} />`;
  return html`<table class="files">
    <thead><tr>
      <td class="kind-cell"><${AllBox} selection=${files.selection} /></td>
      <${Heading} files=${files} sort="name" style="name-head" />
      <th scope="col" class="sharing-cell"><span class="hidden-text">${t("browser.sharing")}</span></th>
      <${Heading} files=${files} sort="modified" style="date-cell" />
      <${Heading} files=${files} sort="size" style="size-cell" />
      <td class="actions-cell"></td></tr></thead>
    <tbody>${files.entries.map(row)}</tbody></table>`;
}

function Heading({ files: { order, setOrder }, sort, style }) {
  const isCurrent = order.sort === sort;
  const direction = order.descending ? "descending" : "ascending";
  const descending = isCurrent ? !order.descending : sort !== "name";
  return html`<th scope="col" class=${style} aria-sort=${isCurrent ? direction : null}>
    <button class="sort" onClick=${() => setOrder({ sort, descending })}>${t(`files.${sort}`)}</button></th>`;
}

function Row({ files, entry, tiles, now }) {
  const { bucket, shares } = files;
  const facts = isFolder(entry.key)
    ? html`<td class="count-cell" colspan="2"><${FolderSize} bucket=${bucket} entry=${entry} /></td>`
    : html`<td class="date-cell" title=${dateTime(entry.modified)}>${shortDate(entry.modified, now)}</td>
      <td class="size-cell">${bytes(entry.size)}</td>`;
  return html`<tr ...${entryAttributes(files, entry)}>
    <td class="kind-cell">
      <${Picture} bucket=${bucket} entry=${entry} tiles=${tiles} /><${SelectBox} files=${files} entry=${entry} /></td>
    <td class="name-cell"><${EntryLink} files=${files} entry=${entry} /></td>
    <td class="sharing-cell"><${SharingMark} shares=${shares.get(entry.key)} /></td>
    ${facts}
    <td class="actions-cell"><${ActionsButton} files=${files} entry=${entry} /></td></tr>`;
}
