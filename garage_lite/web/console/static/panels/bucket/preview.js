// The dialog for one file: preview, download, share and delete. Content is never executed: images,
// audio and video use media elements, and everything else is shown as text.
import { responseError } from "../../api.js";
import { Dialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { ErrorNotice, Spinner } from "../../parts/status.js";
import { bytes, dateTime, sanitizeName, t } from "../../texts.js";
import { html, useEffect, useState } from "../../view.js";
import { DeleteDialog } from "./delete-files.js";
import { ShareDialog } from "./sharing.js";

const TEXT_BYTES = 64 * 1024;
const MEDIA = {
  img: /\.(png|jpe?g|gif|webp|avif|bmp)$/i,
  audio: /\.(mp3|m4a|ogg|oga|opus|wav|flac)$/i,
  video: /\.(mp4|m4v|webm|ogv|mov)$/i,
};

const contentOf = (bucket, key, view) => `/api/objects/${bucket}/content?${new URLSearchParams({ key, ...(view && { view }) })}`;

export function Preview({ bucket, object, close, changed }) {
  const [dialog, setDialog] = useState(null);
  const name = object.key.split("/").pop();
  if (dialog === "delete") return html`<${DeleteDialog} bucket=${bucket} names=${[object.key]} close=${close} changed=${changed} />`;
  if (dialog === "share") return html`<${ShareDialog} bucket=${bucket} object=${object} close=${close} />`;
  return html`
    <${Dialog} title=${sanitizeName(name)} close=${close} wide>
      <${Content} bucket=${bucket.id} object=${object} />
      <dl class="facts"><dt>${t("files.size")}</dt><dd>${bytes(object.size)}</dd>
        <dt>${t("files.modified")}</dt><dd>${dateTime(object.modified)}</dd>
        <dt>${t("preview.key")}</dt><dd class="mono">${sanitizeName(object.key)}</dd></dl>
      <div class="actions">
        <button class="button danger quiet" onClick=${() => setDialog("delete")}><${Icon} name="trash" />${t("delete")}</button>
        <button class="button" onClick=${() => setDialog("share")}><${Icon} name="share" />${t("share")}</button>
        <a class="button primary" href=${contentOf(bucket.id, object.key)} download=${name}><${Icon} name="down" />${t("download")}</a>
        <button class="button" onClick=${close}>${t("close")}</button></div>
    <//>`;
}

function Content({ bucket, object }) {
  const [broken, setBroken] = useState(false);
  const kind = Object.keys(MEDIA).find((each) => MEDIA[each].test(object.key));
  if (!object.size) return html`<p class="look soft">${t("preview.nothing")}</p>`;
  if (!kind) return html`<${Text} bucket=${bucket} object=${object} />`;
  if (broken) return html`<p class="look soft">${t("preview.none")}</p>`;
  const source = contentOf(bucket, object.key, "media");
  const failed = () => setBroken(true);
  if (kind === "img") return html`<div class="look"><img src=${source} alt=${object.key} onError=${failed} /></div>`;
  return html`<div class="look"><${kind} src=${source} controls preload="metadata" onError=${failed} /></div>`;
}

function Text({ bucket, object }) {
  const [shown, setShown] = useState({});
  useEffect(() => {
    const load = async () => {
      const headers = { Range: `bytes=0-${TEXT_BYTES - 1}` };
      const response = await fetch(contentOf(bucket, object.key, "text"), { headers });
      const text = await response.text();
      if (!response.ok) throw responseError(response.status, text);
      setShown({ text });
    };
    load().catch((error) => setShown({ error }));
  }, [object.key]);
  if (shown.error) return html`<${ErrorNotice} error=${shown.error} />`;
  if (shown.text === undefined) return html`<${Spinner} />`;
  if (/[\0\ufffd]/.test(shown.text.slice(0, 4096))) return html`<p class="look soft">${t("preview.none")}</p>`;
  return html`<pre class="look-text" tabindex="0" aria-label=${object.key}>${shown.text}</pre>
    ${object.size > TEXT_BYTES && html`<p class="soft small-text">${t("preview.begins", { size: bytes(TEXT_BYTES) })}</p>`}`;
}
