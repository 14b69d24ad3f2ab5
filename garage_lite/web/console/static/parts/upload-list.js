// The upload list in the corner, with progress and buttons to pause, resume and cancel.
import { errorText } from "../api.js";
import { bytes, duration, rate, sanitizeName, t } from "../texts.js";
import { cancel, isOpen, pause, resume, useUploads } from "../uploads.js";
import { html, useRef } from "../view.js";
import { ProgressBar } from "./status.js";

const SHOWN = 6;
const WINDOW_MS = 8000;

export function UploadList() {
  const items = useUploads();
  const speed = useSpeed(items);
  if (!items.length) return null;
  const total = items.reduce((sum, item) => sum + item.file.size, 0);
  const sent = items.reduce((sum, item) => sum + item.sent, 0);
  const open = items.filter(isOpen);
  const failed = items.filter((item) => item.state === "failed");
  const held = open.length > 0 && open.every((item) => item.state === "paused");
  const away = open.find((item) => item.state === "away");
  const shown = [...failed, ...open].slice(0, SHOWN);
  const title = open.length ? t("uploads.open", { n: open.length }) : failed.length
    ? t("uploads.failed", { n: failed.length }) : t("uploads.done", { n: items.length });
  return html`
    <section class="uploads" aria-label=${t("uploads.title")}>
      <div class="spread"><strong role="status">${title}</strong><div class="row">
        ${held || (!open.length && failed.length) ? html`<button class="button small" onClick=${resume}>${t("uploads.resume")}</button>`
          : open.length > 0 && html`<button class="button small" onClick=${pause}>${t("uploads.pause")}</button>`}
        <button class="button quiet small" onClick=${cancel}>${open.length ? t("cancel") : t("close")}</button></div></div>
      ${open.length > 0 && html`<${ProgressBar} value=${total ? sent / total : 0} label=${t("uploads.title")} />
        <p class="soft small-text">${away ? retryText(away.error) : t("uploads.sent", { sent: bytes(sent), total: bytes(total) })}
          ${!held && !away && speed > 0 && ` · ${rate(speed)} · ${t("uploads.left", { time: duration((total - sent) / speed) })}`}</p>`}
      <ul>${shown.map((item) => html`<li key=${item.id}><span class="one-line">${sanitizeName(item.key.split("/").pop())}</span>
        ${item.state === "failed" ? html`<span class="error small-text">${errorText(item.error)}</span>`
          : html`<span class="soft small-text">${bytes(item.sent)} / ${bytes(item.file.size)}</span>`}</li>`)}</ul>
      ${open.length + failed.length > SHOWN && html`<p class="soft small-text">${t("uploads.more", { n: open.length + failed.length - SHOWN })}</p>`}
    </section>`;
}

/** Explain why an upload is waiting to retry: there was no response, or a temporary error. */
const retryText = (error) => (error.status ? `${errorText(error)} ${t("uploads.later")}` : t("uploads.away"));

/** Return the upload speed over the last few seconds, in bytes per second. */
function useSpeed(items) {
  const seen = useRef([]);
  const now = performance.now();
  const sent = items.reduce((sum, item) => sum + item.sent, 0);
  seen.current = [...seen.current.filter((one) => now - one.now < WINDOW_MS && one.sent <= sent), { now, sent }];
  const first = seen.current[0];
  return now - first.now < 500 ? 0 : ((sent - first.sent) * 1000) / (now - first.now);
}
