// The dialog for a file that is no photo, video or PDF: preview, download, share and delete. Content
// never runs in the console: audio uses a media element, and everything else is shown as text.
import { fetchOk, useQuery } from "../../api.js";
import { useEvent } from "../../events.js";
import { Dialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { ErrorNotice, Spinner } from "../../parts/status.js";
import { readText } from "../../read-text.js";
import { bytes, dateTime, sanitizeName, t } from "../../texts.js";
import { isReadOnly, mayWrite } from "../../user.js";
import { html, useEffect, useState } from "../../view.js";
import { contentOf } from "./browser/content.js";
import { opensAs } from "./browser/file-types.js";
import { baseName } from "./browser/folder.js";

const TEXT_BYTES = 64 * 1024;
/** Control characters that text files do not contain. */
const BINARY = /[\0-\x08\x0e-\x19\x1c-\x1f]/;
const AUDIO = /\.(mp3|m4a|ogg|oga|opus|wav|flac)$/i;
/** The arrow keys have their own meaning in these elements. */
const USES_ARROWS = "audio, input";

/** `folder` is a result of `useFolder`. `open(name, entry)` replaces the dialog. */
export function Preview({ bucket, object, folder, open, close }) {
  const name = baseName(object.key);
  const files = (folder.entries ?? []).filter((entry) => opensAs(entry) === "preview");
  const index = files.findIndex(({ key }) => key === object.key);
  const [previous, next] = index < 0 ? [] : [files[index - 1], files[index + 1]];
  const show = (entry) => entry && open("preview", entry);
  useEffect(() => {
    if (index >= 0 && !next && folder.hasMore && !folder.error) folder.more();
  }, [object.key, folder.hasMore]);
  useEvent("keydown", ({ key, target, altKey, ctrlKey, metaKey, shiftKey }) => {
    if (altKey || ctrlKey || metaKey || shiftKey || target.closest?.(USES_ARROWS)) return;
    show({ ArrowLeft: previous, ArrowRight: next }[key]);
  });
  const step = (entry, text) =>
    html`<button class="button small" aria-disabled=${entry ? "false" : "true"}
      onClick=${() => show(entry)}>${t(text)}</button>`;
  const label = (icon, text) =>
    html`<${Icon} name=${icon} /><span class="wide-label">${t(text)}</span>`;
  const action = (dialog, icon, text, style = "") =>
    html`<button class="button ${style}" onClick=${() => open(dialog, object)}>${label(icon, text)}</button>`;
  return html`
    <${Dialog} title=${sanitizeName(name)} close=${close} wide>
      ${
        files.length > 1 &&
        html`<div class="spread">
        ${step(previous, "browser.previous")}${step(next, "browser.next")}</div>`
      }
      <div class="stack preview"><${Content} key=${object.key} bucket=${bucket.id} object=${object} /></div>
      <dl class="facts"><dt>${t("files.size")}</dt><dd>${bytes(object.size)}</dd>
        <dt>${t("files.modified")}</dt><dd>${dateTime(object.modified)}</dd>
        <dt class="wide-only">${t("preview.key")}</dt><dd class="mono wide-only">${sanitizeName(object.key)}</dd></dl>
      <div class="actions">
        ${mayWrite(bucket, object.key) && action("delete", "trash", "delete", "danger quiet")}
        ${bucket.versioning && action("history", "history", "versions.history")}
        ${!isReadOnly() && action("share", "share", "share")}
        <a class="button primary" href=${contentOf(bucket.id, object.key)} download=${name}>
          ${label("down", "download")}</a>
        <button class="button" onClick=${close}>${t("close")}</button></div>
    <//>`;
}

function Content({ bucket, object }) {
  const [broken, setBroken] = useState(false);
  if (!object.size) return html`<p class="look soft">${t("preview.nothing")}</p>`;
  if (!AUDIO.test(object.key)) return html`<${Text} bucket=${bucket} object=${object} />`;
  if (broken) return html`<p class="look soft">${t("browser.broken")}</p>`;
  const source = contentOf(bucket, object.key, "media");
  const failed = () => setBroken(true);
  return html`<div class="look"><audio src=${source} controls preload="metadata" onError=${failed} /></div>`;
}

function Text({ bucket, object }) {
  const isCut = object.size > TEXT_BYTES;
  const { data: text, error } = useQuery(async (signal) => {
    const headers = { Range: `bytes=0-${TEXT_BYTES - 1}` };
    const response = await fetchOk(contentOf(bucket, object.key, "text"), { headers, signal });
    const start = await readText(await response.blob());
    return isCut ? start.replace(/\ufffd$/, "") : start; // The cut can be inside a character.
  }, []);
  if (error) return html`<${ErrorNotice} error=${error} />`;
  if (text === undefined) return html`<${Spinner} />`;
  if (BINARY.test(text.slice(0, 4096))) return html`<p class="look soft">${t("preview.none")}</p>`;
  return html`<pre class="look-text" tabindex="0" aria-label=${object.key}>${text}</pre>
    ${text.includes("\ufffd") && html`<p class="soft small-text">${t("preview.not_utf8")}</p>`}
    ${isCut && html`<p class="soft small-text">${t("preview.begins", { size: bytes(TEXT_BYTES) })}</p>`}`;
}
