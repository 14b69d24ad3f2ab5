// The parts of an entry that the list and the grid share. `files` is described in files.js.
import { Icon } from "../../../parts/icon.js";
import { to } from "../../../router.js";
import { t } from "../../../texts.js";
import { html } from "../../../view.js";
import { subjectOf } from "./commands.js";
import { contentOf } from "./content.js";
import { EntryName, namePartsOf } from "./entry-name.js";
import { opensAs } from "./file-types.js";
import { isFolder, labelOf } from "./folder.js";
import { EntryBox } from "./selection.js";

/** Return the attributes by which pointer.js, dragging.js and keyboard.js know a row or tile. */
export const entryAttributes = ({ selection }, { key }) => ({
  "data-key": key,
  "data-folder": isFolder(key) ? key : null,
  "data-selected": selection.has(key) ? "" : null,
  draggable: true,
});

function targetOf({ bucket, open }, entry) {
  const how = opensAs(entry);
  if (how === "folder") return { href: to("buckets", bucket.id, "files", { at: entry.key }) };
  // A PDF goes to the browser's own viewer. Phones show one in a frame only in part, or not at all.
  if (how === "pdf") return { href: contentOf(bucket.id, entry.key, "pdf"), target: "_blank" };
  const preview = (event) => {
    event.preventDefault();
    open("preview", subjectOf(entry));
  };
  // This is no <button>, because some versions of Firefox can't start a drag on one.
  return { href: contentOf(bucket.id, entry.key), role: "button", onClick: preview };
}

/** The link that opens an entry. `children` stand before its name. */
export function EntryLink({ files, entry, children }) {
  const label = labelOf(entry.key, files.at);
  const { subfolder, end } = namePartsOf(label);
  // A screen reader would put spaces between the parts of the name.
  return html`<a class="entry-link" data-opens draggable=${false} title=${label}
    aria-label=${(subfolder || end) && label} ...${targetOf(files, entry)}>
    ${children}<${EntryName} label=${label} /></a>`;
}

export const SelectBox = ({ files, entry }) => html`
  <${EntryBox} selection=${files.selection} entry=${entry} name=${labelOf(entry.key, files.at)} />`;

/** pointer.js opens the menu, as it does for a right click. */
export const ActionsButton = ({ files, entry }) => html`
  <button class="tool entry-actions" aria-label=${t("browser.actions")} aria-haspopup="menu"
    aria-description=${labelOf(entry.key, files.at)}><${Icon} name="dots" /></button>`;
