// The menu of one file or folder.
import { Dialog } from "../../../parts/dialog.js";
import { Icon } from "../../../parts/icon.js";
import { sanitizeName, t } from "../../../texts.js";
import { mayWrite, seesVersions, user } from "../../../user.js";
import { html } from "../../../view.js";
import { contentOf } from "./content.js";
import { baseName, isFolder } from "./folder.js";

/** `open(name, entry)` replaces the menu with another dialog. `archive(folder)` downloads a folder. */
export function Actions({ bucket, entry, open, archive, close }) {
  const { key } = entry;
  const item = (dialog, icon, text, style = "") => html`
    <button class="button quiet ${style}" onClick=${() => open(dialog, entry)}><${Icon} name=${icon} />${t(text)}</button>`;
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
      ${item("share", "share", "share")}
      ${isFolder(key) && user.administrator && item("people", "person", "people.share")}
      ${!isFolder(key) && bucket.versioning && seesVersions(bucket, key) && item("history", "history", "versions.history")}
      ${mayWrite(bucket, key) && item("rename", "edit", "browser.rename")}
      ${mayWrite(bucket, key) && item("move", "move", "browser.move")}
      ${item("copy", "copy", "browser.copy")}
      ${mayWrite(bucket, key) && item("delete", "trash", "delete", "danger")}
    </div>
    <div class="actions"><button class="button" onClick=${close}>${t("close")}</button></div><//>`;
}
