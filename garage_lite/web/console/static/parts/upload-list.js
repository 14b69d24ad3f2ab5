// The upload list in the corner: the progress, and what became of each entry.
import { errorText } from "../api.js";
import { upload } from "../panels/bucket/browser/conflict.js";
import { bytes, duration, hasText, rate, sanitizeName, t } from "../texts.js";
import { cancel, isFolder, isOpen, queue, setPaused, useUploads } from "../uploads.js";
import { html, useRef, useState } from "../view.js";
import { ProgressBar } from "./status.js";

const GROUPS = ["open", "failed", "done", "present", "folders", "numbered", "skipped"];
const FAILED_SHOWN = 200;
const WINDOW_MS = 8000;

export function add(...selection) {
  dispatchEvent(new CustomEvent("uploads", { detail: { List } }));
  upload(...selection);
}

function List() {
  const items = useUploads();
  const [limit, setLimit] = useState(FAILED_SHOWN);
  if (queue.question || !items.length) return queue.question;
  const lists = Object.fromEntries(GROUPS.map((name) => [name, []]));
  for (const item of items) {
    const isDone = item.state === "done";
    lists[isOpen(item) ? "open" : isDone && isFolder(item) ? "folders" : item.state].push(item);
    if (isDone && item.wanted) lists.numbered.push(item);
  }
  const { open, failed } = lists;
  const [title, ...others] = Object.entries(lists).flatMap(([name, { length }]) =>
    length ? t(`uploads.${name}`, { n: length }) : [],
  );
  const button = (text, run) =>
    html`<button class="button small" onClick=${run}>${t(text)}</button>`;
  const { isPaused } = queue;
  return html`<section class="uploads" aria-label=${t("uploads.title")}>
    <div class="spread"><strong role="status">${title}</strong><div class="row">
      ${open.length > 0 && button(isPaused ? "uploads.resume" : "uploads.pause", () => setPaused(!isPaused))}
      ${open.length ? button("cancel", cancel) : button("close", close)}</div></div>
    ${open.length > 0 && html`<${Progress} items=${items} />`}
    ${others.length > 0 && html`<p class="soft small-text">${others.join(" · ")}</p>`}
    ${
      failed.length > 0 &&
      html`<ul tabindex="0">${failed.slice(0, limit).map(failure)}</ul><div class="row">
      ${failed.some(mayRetry) && button("uploads.retry", retry)}
      ${failed.length > limit && button("uploads.show_more", () => setLimit(limit + FAILED_SHOWN))}</div>`
    }
  </section>`;
}

function close() {
  queue.items = queue.items.filter(isOpen);
  setPaused(false);
}

const mayRetry = ({ state, file }) => state === "failed" && file;

function retry() {
  const again = queue.items.filter(mayRetry);
  const of = (id) => again.filter(({ bucket }) => bucket === id);
  queue.items = queue.items.filter((item) => !mayRetry(item));
  for (const id of new Set(again.map(({ bucket }) => bucket))) upload(id, of(id));
}

const failure = ({ key, error }) => html`<li>${sanitizeName(key)}<span class="error small-text">
  ${hasText(`uploads.${error.code}`) ? t(`uploads.${error.code}`) : errorText(error)}</span></li>`;

function Progress({ items }) {
  const sum = (field) => items.reduce((before, item) => before + item[field], 0);
  const [total, sent, now] = [sum("size"), sum("sent"), performance.now()];
  const seen = useRef([]);
  seen.current = [
    ...seen.current.filter((one) => now - one.now < WINDOW_MS),
    { now, traffic: queue.traffic },
  ];
  const [first] = seen.current;
  const speed =
    now - first.now < 500 ? 0 : ((queue.traffic - first.traffic) * 1000) / (now - first.now);
  const { away, isPaused } = queue;
  let text = t("uploads.sent", { sent: bytes(sent), total: bytes(total) });
  if (away) text = away.status ? `${errorText(away)} ${t("uploads.later")}` : t("uploads.away");
  else if (items.some(({ state }) => state === "checking")) text = t("files.checking");
  else if (speed && !isPaused)
    text += ` · ${rate(speed)} · ${t("uploads.left", { time: duration((total - sent) / speed) })}`;
  return html`<${ProgressBar} value=${total && sent / total} label=${t("uploads.title")} />
    <p class="soft small-text">${text}</p>`;
}
