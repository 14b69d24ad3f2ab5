// The size of a folder and the number of its files. The folders in view are asked for one at a time.
import { errorText, request } from "../../../api.js";
import { bytes, t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { isFolder } from "./folder.js";

let lastCount = Promise.resolve();

/** Until a bucket has its file index, the node counts a part with each request. */
async function measure(bucket, folder, signal) {
  let total = { files: 0, size: 0 };
  do {
    const query = { folder, from: total.next ?? undefined };
    const part = await request(`/api/objects/${bucket}/size`, { query, signal });
    const [files, size] = [total.files + part.files, total.size + part.size];
    total = part.isWhole ? part : { ...part, files, size };
  } while (total.next);
  return total;
}

/** The node lists folders by name in every order. Sort the loaded ones once their sizes are known. */
export function useFoldersBySize(bucket, list, { sort, descending }) {
  const folders = sort === "size" ? (list.entries ?? []).filter(({ key }) => isFolder(key)) : [];
  const [sizes, setSizes] = useState(new Map());
  useEffect(() => {
    const controller = new AbortController();
    const count = async () => {
      const found = new Map();
      for (const { key } of folders)
        found.set(key, (await measure(bucket, key, controller.signal)).size);
      setSizes(found);
    };
    // If a count fails, the folder's own row says so, and the order stays.
    if (folders.length > 1 && !list.reading) count().catch(() => null);
    return () => controller.abort();
  }, [folders[0], folders.length, list.reading]);
  if (!folders.length || !folders.every(({ key }) => sizes.has(key))) return list;
  folders.sort((a, b) => (sizes.get(a.key) - sizes.get(b.key)) * (descending ? -1 : 1));
  return { ...list, entries: [...folders, ...list.entries.slice(folders.length)] };
}

/** Describe what the bin and old versions take, or return "" if that is nothing or unknown. */
export function besidesFiles({ oldBytes, deletedBytes }) {
  if (!oldBytes) return "";
  const sizes = { bin: bytes(deletedBytes), size: bytes(oldBytes - deletedBytes) };
  if (!deletedBytes) return t("versions.plus_old", sizes);
  return t(oldBytes > deletedBytes ? "versions.plus_bin_and_old" : "versions.plus_bin", sizes);
}

/**
 * Return a ref for an element, and the sizes of a folder once that element is in view. They are
 * counted again when `listing` changes.
 */
function useMeasured(bucket, folder, listing) {
  const element = useRef(null);
  const [known, setTotal] = useState({});
  useEffect(() => {
    let controller;
    const count = async (signal) => {
      const total = await measure(bucket.id, folder, signal).catch((failed) => ({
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
  }, [listing]);
  return [element, known];
}

/** The files of a whole bucket. Its own counter includes empty folders and old versions. */
export function BucketSize({ bucket, listing }) {
  const [element, known] = useMeasured(bucket, "", listing);
  const { files, size, isExact } = known;
  const text = () => `${isExact ? "" : "≈ "}${t("bucket.holds", { n: files, size: bytes(size) })}`;
  return html`<p ref=${element} class="soft">${files > 0 && text()} ${besidesFiles(known)}</p>`;
}

/** Each listing has new `entry` objects, so a folder is counted again after a change. */
export function FolderSize({ bucket, entry }) {
  const [element, known] = useMeasured(bucket, entry.key, entry);
  const { files, size, oldBytes, isExact, error } = known;
  const counted = () => `${t("browser.file_count", { n: files })} · ${bytes(size)}`;
  const unknown = error ? "?" : "…";
  return html`<span ref=${element} class="folder-size" title=${error ? errorText(error) : besidesFiles(known)}>
    <span>${files === undefined ? unknown : isExact ? counted() : `≈ ${counted()}`}</span>
    ${oldBytes > 0 && html` <small>${t("browser.plus_kept", { size: bytes(oldBytes) })}</small>`}</span>`;
}
