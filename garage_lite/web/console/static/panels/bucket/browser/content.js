// The addresses of a file's content, its kind, and downloads of archives.
import { request } from "../../../api.js";

const KINDS = {
  img: /\.(png|jpe?g|jfif|gif|webp|avif|bmp|hei[cf])$/i,
  audio: /\.(mp3|m4a|ogg|oga|opus|wav|flac)$/i,
  video: /\.(mp4|m4v|webm|ogv|mov)$/i,
  pdf: /\.pdf$/i,
};

/** Return a key of KINDS, or undefined for a file that may be text. */
export const kindOf = (key) => Object.keys(KINDS).find((kind) => KINDS[kind].test(key));

/** Few browsers decode this format. The preview that an iPhone embeds in it needs the same decoder. */
export const isHeic = (key) => /\.hei[cf]$/i.test(key);

export const contentOf = (bucket, key, view) =>
  `/api/objects/${bucket}/content?${new URLSearchParams({ key, ...(view && { view }) })}`;

/** The node accepts 256 KiB in one form. */
const FORM_BYTES = 250_000;
const FRAME = "archive-download";

export const fitsOneArchive = (folder, keys) =>
  `${new URLSearchParams({ names: JSON.stringify(relative(folder, keys)) })}`.length <= FORM_BYTES;

const relative = (folder, keys) => keys.map((key) => key.slice(folder.length));

const element = (tag, properties) => Object.assign(document.createElement(tag), properties);

/** Download `keys` in `folder`, or all of the folder, as a zip archive. Throws if the node refuses. */
export async function downloadArchive(bucket, folder, keys) {
  const path = `/api/objects/${bucket}/zip`;
  const address = `${path}?${new URLSearchParams({ key: folder })}`;
  const names = keys && relative(folder, keys);
  await request(`${path}/check`, { query: { key: folder }, body: { names } });
  if (!names) {
    element("a", { href: address, download: "" }).click();
    return;
  }
  // The form goes to a frame, so that the browser does not prepare to leave the page.
  if (!document.getElementsByName(FRAME).length)
    document.body.append(element("iframe", { name: FRAME, hidden: true }));
  const form = element("form", { method: "post", action: address, target: FRAME, hidden: true });
  form.append(element("input", { name: "names", value: JSON.stringify(names) }));
  document.body.append(form);
  form.submit();
  form.remove();
}
