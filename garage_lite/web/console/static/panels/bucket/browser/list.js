// The list view, and the parts of an entry that the grid view shares.
import { Icon } from "../../../parts/icon.js";
import { mediaKind } from "../../../photos/kinds.js";
import { to } from "../../../router.js";
import { bytes, dateTime, sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";
import { FolderSize } from "./folder-size.js";
import { isFolder } from "./folder.js";
import { AllBox, EntryBox } from "./selection.js";

const MEDIA_ICONS = { image: "image", video: "play" };
export const iconOf = (entry) =>
  isFolder(entry.key) ? "folder" : (MEDIA_ICONS[mediaKind(entry)] ?? "file");

/** Return the name to show. A search result also has the path of its subfolder. */
export const labelOf = (key, at) => sanitizeName(key.slice(at.length).replace(/\/$/, "")) || "/";

/** A link into a folder, or a button that opens a file's preview. */
export function EntryLink({ bucket, at, entry, open, children }) {
  const label = html`${children}<span>${labelOf(entry.key, at)}</span>`;
  return isFolder(entry.key)
    ? html`<a class="row-link file" href=${to("buckets", bucket.id, "files", { at: entry.key })}>${label}</a>`
    : html`<button class="row-link file" onClick=${() => open("preview", entry)}>${label}</button>`;
}

export const SelectBox = ({ at, entry, selection }) =>
  html`<${EntryBox} selection=${selection} entry=${entry} name=${labelOf(entry.key, at)} />`;

export const ActionsButton = ({ at, entry, open }) => html`
  <button class="button quiet small entry-actions" aria-label=${t("browser.actions")}
    aria-description=${labelOf(entry.key, at)}
    aria-haspopup="dialog" onClick=${() => open("actions", entry)}><${Icon} name="more" /></button>`;

export function List({ entries, order, setOrder, ...shared }) {
  const heading = (sort, style) => {
    const direction = order.sort === sort ? (order.descending ? "descending" : "ascending") : null;
    const descending = direction ? !order.descending : sort !== "name";
    return html`<th class=${style} aria-sort=${direction}>
      <button class="sort" onClick=${() => setOrder({ sort, descending })}>${t(`files.${sort}`)}</button></th>`;
  };
  return html`
    <div class="table"><table class="files">
      <thead><tr><td class="box-cell"><${AllBox} selection=${shared.selection} /></td>
        ${heading("name")}${heading("size", "number")}${heading("modified", "wide-only")}<td></td></tr></thead>
      <tbody>${entries.map(
        (entry) => html`<tr key=${entry.key}>
        <td class="box-cell"><${SelectBox} entry=${entry} ...${shared} /></td>
        <td class="name-cell"><${EntryLink} entry=${entry} ...${shared}><${Icon} name=${iconOf(entry)} /><//></td>
        <td class="number">${
          isFolder(entry.key)
            ? html`<${FolderSize} bucket=${shared.bucket}
          entry=${entry} />`
            : bytes(entry.size)
        }</td>
        <td class="wide-only soft date-cell">${!isFolder(entry.key) && dateTime(entry.modified)}</td>
        <td class="actions-cell"><${ActionsButton} entry=${entry} ...${shared} /></td></tr>`,
      )}
      </tbody></table></div>`;
}
