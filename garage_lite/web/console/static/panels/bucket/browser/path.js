// The title of a folder: links to the folders above it, and its own name.
import { HeaderButton } from "../../../parts/header.js";
import { openMenu } from "../../../parts/menu.js";
import { Title } from "../../../parts/title.js";
import { to } from "../../../router.js";
import { sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";
import { titleOf } from "../name.js";
import { baseName, parentOf } from "./folder.js";

/** With more folders above than this, those between the first and the last are in a menu. */
const LINKS_MAX = 3;

/** `top` is the name of the bucket's top folder. */
export const folderName = (bucket, folder, top = titleOf(bucket)) =>
  folder ? sanitizeName(baseName(folder).slice(0, -1)) || "/" : top;

const foldersAbove = (folder) =>
  folder ? [...foldersAbove(parentOf(folder)), parentOf(folder)] : [];

/** Whether the sidebar leads to this folder, so that a phone needs no way further up. */
const isPlace = ({ member }, at) =>
  !at || (member?.folders.find(({ folder }) => at.startsWith(folder))?.folder ?? "") === at;

/** `tab` is the view that the links open. `children` are shown below the title. */
export function Path({ bucket, at, tab = "files", top, children }) {
  const steps = foldersAbove(at).map((folder) => ({
    folder,
    text: folderName(bucket, folder, top),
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
  return html`
    ${
      !isPlace(bucket, at) &&
      html`<${HeaderButton} icon="back" text=${t("browser.parent")} href=${steps.at(-1).href}
        style="phone-only leading" />`
    }
    <div class="head-title">
      <div class="path">
        ${links.length > 0 && html`<nav aria-label=${t("files.path")}>${links}</nav>`}
        <${Title} key=${at}>${folderName(bucket, at, top)}<//></div>
      ${children}</div>`;
}
