// The size of a folder and the number of its files. The node keeps no such counters, so the browser
// lists the folders that are in view, one at a time and up to a limit.
import { errorText, request } from "../../../api.js";
import { bytes, t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { isFolder } from "./folder.js";

/** Each request lists up to 200 entries of one folder. */
const REQUESTS_MAX = 20;
let lastCount = Promise.resolve();

/** Return {files, size, isPartial} for a folder and its subfolders. */
async function measure(bucket, folder, signal) {
  const total = { files: 0, size: 0 };
  const unread = [{ prefix: folder }];
  for (let count = 0; count < REQUESTS_MAX && unread.length; count += 1) {
    const query = unread.pop();
    const page = await request(`/api/objects/${bucket}`, { query, signal });
    for (const { key, size } of page.objects) {
      total.files += isFolder(key) ? 0 : 1;
      total.size += size;
    }
    if (page.next) unread.push({ ...query, after: page.next });
    unread.push(...page.folders.map((prefix) => ({ prefix })));
  }
  return { ...total, isPartial: unread.length > 0 };
}

/** Each listing has new `entry` objects, so a folder is counted again after a change. */
export function FolderSize({ bucket, entry }) {
  const element = useRef(null);
  const [{ files, size, isPartial, error }, setTotal] = useState({});
  useEffect(() => {
    let controller;
    const count = async (signal) => {
      const total = await measure(bucket.id, entry.key, signal).catch((failed) => ({
        error: failed,
      }));
      if (signal.aborted) return;
      observer.disconnect();
      setTotal(total);
    };
    const observer = new IntersectionObserver((changes) => {
      controller?.abort();
      const { signal } = (controller = new AbortController());
      if (changes.at(-1).isIntersecting)
        lastCount = lastCount.then(() => signal.aborted || count(signal));
    });
    observer.observe(element.current);
    return () => {
      observer.disconnect();
      controller?.abort();
    };
  }, [entry]);
  const line = (text) => (isPartial ? `≥ ${text}` : text);
  const isKnown = files !== undefined;
  return html`<div ref=${element} class="folder-size" title=${error ? errorText(error) : isPartial ? t("browser.partly_counted") : ""}>
    <span>${isKnown ? line(bytes(size)) : error ? "?" : "…"}</span>
    <span class="soft">${isKnown ? line(t("browser.file_count", { n: files })) : "\u00a0"}</span></div>`;
}
