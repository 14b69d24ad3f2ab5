// Makes thumbnails for stored files and gives them to the node, or has the node make them.
import { fetchOk, request } from "../../../api.js";
import { isHeic, mediaKind, needsThumbnail } from "../../../photos/kinds.js";
import { imageThumbnail, videoThumbnail } from "../../../photos/make.js";
import { mayWrite } from "../../../user.js";
import { photoOf, thumbnailOf } from "./content.js";

/** A larger image is not downloaded for its thumbnail. */
const IMAGE_BYTES = 30_000_000;
/** An estimate of what a browser reads of a video to show one frame. */
const VIDEO_BYTES = 4_000_000;
const RESULTS_MAX = 5000;

/** The promised thumbnail of each content, since the listing on the screen may be older. */
const results = new Map();
let decodesHeic = null;
let hasService = true;
/** A video that the browser is slow to open must not hold up the photos, so each kind has a queue. */
const queues = { image: Promise.resolve(), video: Promise.resolve() };
let uploading = 0;

const idOf = (bucket, { key, content }) => `${bucket} ${content} ${key}`;

function remember(bucket, entry, result) {
  results.set(idOf(bucket, entry), result);
  if (results.size > RESULTS_MAX) results.delete(results.keys().next().value);
  result.catch(() => results.delete(idOf(bucket, entry)));
  return result;
}

/** Decode one file at a time, to bound the memory. */
function decode(kind, source) {
  const made = queues[kind].then(() =>
    (kind === "video" ? videoThumbnail : imageThumbnail)(source),
  );
  queues[kind] = Promise.allSettled([made]);
  return made;
}

/**
 * Return {url} if the node kept the thumbnail, and {blob} if it declined, as it does when the
 * quota is used up. Return null if the file has changed or gone.
 */
async function store(bucket, { key, content }, { blob, width, height }) {
  const response = await fetch(thumbnailOf(bucket, { key, content, width, height }), {
    method: "PUT",
    headers: { "X-Garage-Lite": "1" },
    body: blob,
  });
  if (!response.ok) return response.status === 404 || response.status === 412 ? null : { blob };
  return { url: thumbnailOf(bucket, { key, id: (await response.json()).thumbnail.id }) };
}

/** Make the thumbnail of a local file that was just stored as `content`. */
export async function keepUploaded(bucket, key, file, { content }) {
  const entry = { key, size: file.size };
  if (!content || !needsThumbnail(entry)) return;
  const made = decode(mediaKind(entry), file).catch(console.warn);
  const kept = made.then((found) => found && store(bucket, { key, content }, found));
  uploading += 1;
  await remember(bucket, { key, content }, kept).finally(() => (uploading -= 1));
}

const isForNode = (entry) => entry.converts && hasService;

const readBytes = (entry) =>
  mediaKind(entry) === "video" ? Math.min(entry.size, VIDEO_BYTES) : entry.size;

/** Whether the entry lacks a thumbnail that `thumbnailFor` may be able to make. */
export const canMake = (bucket, entry) =>
  !entry.thumbnail &&
  needsThumbnail(entry) &&
  (isForNode(entry) ||
    (mayWrite(bucket, entry.key) &&
      readBytes(entry) <= IMAGE_BYTES &&
      !(isHeic(entry.key) && decodesHeic === false)));

/** The bytes that making the thumbnail downloads. */
export const costOf = (bucket, entry) =>
  canMake(bucket, entry) && !isForNode(entry) && !results.has(idOf(bucket.id, entry))
    ? readBytes(entry)
    : 0;

async function download(url, size, signal) {
  const response = await fetchOk(url, { signal, priority: "low" }).catch((error) => {
    if (![403, 404].includes(error.status)) throw error;
  });
  if (response && !(response.headers.get("Content-Length") > size)) return response.blob();
  await response?.body.cancel(); // The file has gone, is not readable, or was replaced.
  return null;
}

async function makeHere(bucket, entry, signal) {
  const { kind, source } = photoOf(bucket, { ...entry, converts: false });
  const file = kind === "video" ? source : await download(source, entry.size, signal);
  const made = file && (await decode(kind, file));
  if (file && isHeic(entry.key)) decodesHeic ||= Boolean(made);
  return made && store(bucket, entry, made);
}

async function askNode(bucket, { key, content }, signal) {
  const url = thumbnailOf(bucket, { key, content });
  try {
    return (await request(url, { method: "POST", signal })).thumbnail ? { url } : {};
  } catch (error) {
    if (error.status === 501) hasService = false;
    if (error.status >= 400 && error.status < 500) return null;
    throw error;
  }
}

/** Return what `store` does, or null if the file cannot be decoded. */
export function thumbnailFor({ id }, entry, signal) {
  if (isForNode(entry)) return askNode(id, entry, signal);
  return results.get(idOf(id, entry)) ?? remember(id, entry, makeHere(id, entry, signal));
}

addEventListener("beforeunload", (event) => uploading && event.preventDefault());
