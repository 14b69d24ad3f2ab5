// The addresses of a file's content, and downloads of archives.
import { request } from "../../../api.js";
import { element } from "../../../photos/dom.js";
import { isHeic, mediaKind, needsThumbnail } from "../../../photos/kinds.js";
import { bytes, sanitizeName, t } from "../../../texts.js";

export const contentOf = (bucket, key, view) =>
  `/api/objects/${bucket}/content?${new URLSearchParams({ key, ...(view && { view }) })}`;

export const thumbnailOf = (bucket, query) =>
  `/api/objects/${bucket}/thumbnail?${new URLSearchParams(query)}`;

/** Describe an entry for the grid and the viewer. Its URLs name the content, so browsers keep it. */
export function photoOf(bucket, entry) {
  const { key, content, thumbnail, converts } = entry;
  const view = converts && isHeic(key) ? "screen" : "media";
  const source = `${contentOf(bucket, key, view)}&content=${content}`;
  const own = needsThumbnail(entry) ? null : source;
  return {
    entry,
    name: sanitizeName(key.split("/").at(-1)),
    details: bytes(entry.size),
    kind: mediaKind(entry),
    source,
    download: contentOf(bucket, key),
    thumbnail: thumbnail ? thumbnailOf(bucket, { key, id: thumbnail.id }) : own,
    converted: converts && thumbnailOf(bucket, { key, content }),
    width: thumbnail?.width,
    height: thumbnail?.height,
  };
}

/** The node accepts 256 KiB in one form. */
const FORM_BYTES = 250_000;
const FRAME = "archive-download";

/**
 * Download the value of a selection in `folder`, or else all of the folder, as a zip archive.
 * Throws if the node refuses.
 */
export async function downloadArchive(bucket, folder, { keys, everything } = {}) {
  const path = `/api/objects/${bucket}/zip`;
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const address = `${path}?${new URLSearchParams({ key: folder, zone })}`;
  const name = everything ? "everything" : "names";
  const chosen = everything ?? keys?.map((key) => key.slice(folder.length));
  const value = JSON.stringify(chosen);
  if (`${new URLSearchParams({ value })}`.length > FORM_BYTES)
    throw new Error(t("browser.selection_too_long"));
  await request(`${path}/check`, { query: { key: folder }, body: { [name]: chosen } });
  if (!chosen) {
    element("a", { href: address, download: "" }).click();
    return;
  }
  // The form goes to a frame, so that the browser does not prepare to leave the page.
  if (!document.getElementsByName(FRAME).length)
    document.body.append(element("iframe", { name: FRAME, hidden: true }));
  const form = element("form", { method: "post", action: address, target: FRAME, hidden: true });
  form.append(element("input", { name, value }));
  document.body.append(form);
  form.submit();
  form.remove();
}
