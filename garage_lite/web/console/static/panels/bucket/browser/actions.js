// The menu of one file or folder.
import { Dialog } from "../../../parts/dialog.js";
import { Icon } from "../../../parts/icon.js";
import { sanitizeName, t } from "../../../texts.js";
import { isReadOnly, mayWrite, seesVersions } from "../../../user.js";
import { html } from "../../../view.js";
import { contentOf } from "./content.js";
import { baseName, isFolder, parentOf } from "./folder.js";
import { isGiven } from "./given.js";

/** `open(name, entry)` replaces the menu with another dialog. `archive(folder)` downloads a folder. */
export function Actions({ bucket, object: entry, open, archive, close }) {
  const { key } = entry;
  const item = (dialog, icon, text, style = "") => html`
    <button class="button quiet ${style}" onClick=${() => open(dialog, entry)}><${Icon} name=${icon} />${t(text)}</button>`;
  const isWritable = mayWrite(bucket, key);
  const mayRename = mayWrite(bucket, parentOf(key)); // The new name is in the folder above.
  const mayShare = isGiven(bucket, key) && !isReadOnly();
  const download = html`<${Icon} name="down" />${t("download")}`;
  return html`<${Dialog} title=${sanitizeName(baseName(key))} close=${close}>
    <div class="entry-menu">
      ${
        isFolder(key)
          ? html`<button class="button quiet" onClick=${() => {
              close();
              archive(key);
            }}>${download}</button>`
          : html`<a class="button quiet" href=${contentOf(bucket.id, key)} download=${baseName(key)} onClick=${() => setTimeout(close)}>${download}</a>`
      }
      ${mayShare && item("share", "share", "share")}
      ${!isFolder(key) && bucket.versioning && seesVersions(bucket, key) && item("history", "history", "versions.history")}
      ${isFolder(key) && isWritable && seesVersions(bucket, key) && item("rewind", "history", "browser.go_back")}
      ${mayRename && item("rename", "edit", "browser.rename")}
      ${isWritable && item("move", "move", "browser.move")}
      ${mayShare && item("copy", "copy", "browser.copy")}
      ${isWritable && item("delete", "trash", "delete", "danger")}
    </div>
    ${isWritable && !mayRename && html`<p class="hint">${t("browser.rename_above")}</p>`}
    <div class="actions"><button class="button" onClick=${close}>${t("close")}</button></div><//>`;
}
