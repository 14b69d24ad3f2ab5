// The title of a folder: links to the folders above it, and its own name.
import { HeaderButton } from "../../../parts/header.js";
import { openMenu } from "../../../parts/menu.js";
import { Title } from "../../../parts/title.js";
import { to } from "../../../router.js";
import { sanitizeName, t } from "../../../texts.js";
import { user } from "../../../user.js";
import { html } from "../../../view.js";
import { titleOf } from "../name.js";
import { baseName, parentOf } from "./folder.js";

/** With more folders above than this, those between the first and the last are in a menu. */
const LINKS_MAX = 3;

export const folderName = (bucket, folder) =>
  folder ? sanitizeName(baseName(folder).slice(0, -1)) || "/" : titleOf(bucket);

const foldersAbove = (folder, top) =>
  folder === top ? [] : [...foldersAbove(parentOf(folder), top), parentOf(folder)];

/** Return the member's outermost folder that contains `at`, or else the top of the bucket. */
const placeFolder = ({ member }, at) =>
  member?.folders.find(({ folder }) => at.startsWith(folder))?.folder ?? "";

/** `tab` is "files" or "deleted". `children` are shown below the title. */
export function Path({ bucket, at, tab = "files", children }) {
  const place = placeFolder(bucket, at);
  const isBin = tab === "deleted";
  const nameOf = (folder) =>
    isBin && folder === place ? t("shell.bin") : folderName(bucket, folder);
  const steps = foldersAbove(at, isBin ? place : "").map((folder) => ({
    folder,
    text: nameOf(folder),
    href: to("buckets", bucket.id, tab, { at: folder }),
  }));
  // `data-folder` makes a link a target for dragged files.
  const link = ({ folder, text, href }) =>
    html`<a key=${folder} class="one-line" href=${href} title=${text} data-folder=${folder}>${text}</a>`;
  const between = steps.slice(1, -1).map(({ text, href }) => ({ icon: "folder", text, href }));
  const ellipsis = html`<button key="between" aria-label=${t("browser.folders_above")} aria-haspopup="menu"
    onClick=${(event) => openMenu(event, { title: t("browser.folders_above"), items: between })}>…</button>`;
  const links =
    steps.length > LINKS_MAX ? [link(steps[0]), ellipsis, link(steps.at(-1))] : steps.map(link);
  // A phone has an arrow in place of the links. From a place, it leads to the list of places.
  const toPlaces = !isBin && !user.start && { text: t("files.all"), href: to("buckets") };
  const back = at === place ? toPlaces : { text: t("browser.parent"), href: steps.at(-1).href };
  return html`
    ${back && html`<${HeaderButton} icon="back" ...${back} style="phone-only leading" />`}
    <div class="head-title">
      <div class="path">
        ${links.length > 0 && html`<nav aria-label=${t("files.path")}>${links}</nav>`}
        <${Title} key=${at}>${nameOf(at)}<//></div>
      ${children}</div>`;
}
