// The type of a file by its name: how it opens, and its coloured icon.
import { Icon } from "../../../parts/icon.js";
import { mediaKind } from "../../../photos/kinds.js";
import { html } from "../../../view.js";
import { isFolder } from "./folder.js";

/** files.css has a colour for each of these types. */
const EXTENSIONS = {
  pdf: "pdf",
  document: "doc docx odt rtf pages epub",
  spreadsheet: "xls xlsx xlsm ods csv tsv numbers",
  slides: "ppt pptx pps ppsx odp",
  audio: "mp3 m4a aac ogg oga opus wav flac wma",
  archive: "zip 7z rar tar gz bz2 xz zst iso dmg",
  // These are photos and videos that the viewer can't show.
  image: "svg tif tiff psd dng raw cr2 cr3 nef arw",
  video: "avi mkv mpg mpeg mts wmv 3gp",
};
const TYPES = new Map(
  Object.entries(EXTENSIONS).flatMap(([type, names]) => names.split(" ").map((n) => [n, type])),
);
const ICONS = { folder: "folder", image: "image", video: "play" };
const LABEL_LENGTH_MAX = 4;

const extensionOf = (key) => key.match(/[^/]\.([a-z0-9]+)$/i)?.[1].toLowerCase() ?? "";

/** Return "folder", "viewer" for photos and videos, "pdf", or "preview" for all other files. */
export function opensAs(entry) {
  if (isFolder(entry.key)) return "folder";
  if (mediaKind(entry)) return "viewer";
  return entry.size > 0 && extensionOf(entry.key) === "pdf" ? "pdf" : "preview";
}

/** A file shows its extension on the colour of its type. `children` are drawn over the icon. */
export function TypeIcon({ entry, children }) {
  const extension = extensionOf(entry.key);
  const pictured = isFolder(entry.key) ? "folder" : mediaKind(entry);
  const type = pictured ?? TYPES.get(extension) ?? "other";
  const label = !pictured && extension.length <= LABEL_LENGTH_MAX && extension;
  return html`<span class="kind" data-type=${type} data-label=${label || null} aria-hidden="true">
    ${!label && html`<${Icon} name=${ICONS[pictured] ?? "file"} />`}${children}</span>`;
}
