// The upload queue. It runs while the user views other pages, and waits while the node is away.
//
// An item is {bucket, key, file, size, sent, state, error}. Its state goes from checking (see
// browser/conflict.js) to queued, and ends as done, present (already stored), skipped or failed.
// The key of an empty folder ends with a slash.
import { ApiError, consoleHeaders, request, responseError } from "./api.js";
import { emit, useEvent } from "./events.js";
import { announceChange } from "./folder-jobs.js";
import { t } from "./texts.js";

const CONCURRENCY = 3; // requests in flight; browsers allow six per host, and pages need some
const SINGLE_PUT_BYTES = 8 * 1024 * 1024;
const FAST_BYTES_PER_MS = 8000; // a large part then takes about eight seconds
const TEMPORARY = new Set([0, 429, 502, 503, 504]);
const BREAKS_MAX = 4;
const CANCEL_MS = 3000;

/**
 * `away` is the error that the queue is waiting out, and `question` an open dialog. `traffic` counts
 * the bytes that this page has sent, so it leaves out the parts that an earlier page has stored.
 */
export const queue = { items: [], isPaused: false, away: null, question: null, traffic: 0 };
const waiting = new Set();
const running = new Set();
const slotQueue = [];
let freeSlots = CONCURRENCY;
let lastPartSent = Promise.resolve();
let isFastLink = false;
let notifyTimer = null;
let retryTimer = null;
let retries = 0;

export function notify() {
  notifyTimer ??= setTimeout(() => {
    notifyTimer = null;
    emit("uploads-changed");
  }, 150);
}

/** Return the items, and render again when they change. */
export function useUploads() {
  useEvent("uploads-changed");
  return queue.items;
}

export const isOpen = ({ state }) => state === "checking" || state === "queued";
export const isFolder = ({ key }) => key.endsWith("/");

export const findTargets = (bucket, items) =>
  request(`/api/objects/${bucket}/targets`, { body: { keys: items.map(({ key }) => key) } });

export function end(item, state, error) {
  Object.assign(item, { state, error, sent: item.size });
  discard(item);
  notify();
}

export function enqueue(item) {
  Object.assign(item, { state: "queued", sent: sizeOf(keptParts(item)) });
  waiting.add(item);
  next();
}

function next() {
  notify();
  for (const item of waiting) {
    if (queue.isPaused || retryTimer || running.size === CONCURRENCY) return;
    if (running.has(item.earlier)) continue;
    waiting.delete(item);
    running.add(item);
    run(item);
  }
}

async function run(item) {
  item.stop = new AbortController();
  const outcome = await send(item).then(
    (stored) => succeed(item, stored),
    (error) => recover(item, error),
  );
  running.delete(item);
  if (outcome) end(item, ...outcome);
  else enqueue(item); // at the back, so that it holds up no other
  next();
}

function succeed({ bucket, key, file }, stored) {
  retries = 0;
  announceChange(bucket);
  import("./panels/bucket/browser/thumbnails.js")
    .then(({ keepUploaded }) => keepUploaded(bucket, key, file, stored))
    .catch(console.warn);
  return ["done"];
}

/** Return [state, error] for an item whose request failed, or nothing to try it again. */
async function recover(item, error) {
  item.stop.abort();
  const [target] = await findTargets(item.bucket, [item]).catch((refusal) => [{ refusal }]);
  const isAway = TEMPORARY.has(target.refusal?.status);
  // After a lost response, only the node knows whether the file is stored.
  if (target.token === item.token || (isFolder(item) && target.token)) return succeed(item, target);
  if (item.isCancelled) {
    const isUnsure = item.mayBeStored && (isAway || item.sent === item.size);
    return isUnsure ? ["failed", t("uploads.unconfirmed")] : ["skipped"];
  }
  if (error.name === "AbortError") return;
  if (isAway) error = target.refusal;
  else if (!TEMPORARY.has(error.status)) return ["failed", error];
  else if (!error.status && ++item.breaks === BREAKS_MAX) return ["failed", t("uploads.broken")];
  queue.away = error;
  const seconds = Math.min(2 ** retries, 15);
  retryTimer ??= setTimeout(() => {
    retries += 1;
    retryTimer = null;
    next();
  }, 1000 * seconds);
}

export function setPaused(isPaused) {
  queue.isPaused = isPaused;
  if (isPaused) for (const item of running) item.stop.abort();
  next();
}

/** Skip all that is not stored. A request that may be storing its file gets time to respond. */
export function cancel() {
  for (const item of queue.items.filter(isOpen)) {
    const { stop, mayBeStored } = item;
    item.isCancelled = true;
    if (running.has(item)) setTimeout(() => stop.abort(), mayBeStored ? CANCEL_MS : 0);
    else if (waiting.delete(item) && mayBeStored)
      recover(item).then((outcome) => end(item, ...outcome));
    else end(item, "skipped");
  }
  queue.isPaused = queue.away = false;
}

const storageKey = ({ bucket, key, file }) =>
  `upload ${bucket} ${file.size} ${file.lastModified} ${key}`;

/** The tokens of the files that the user chose to replace: a stored one, and earlier uploads. */
const replaced = ({ stored, earlier }) =>
  [stored.token, earlier?.token, earlier && replaced(earlier)].join("+");

function address(item, path) {
  const { bucket, key, file, token } = item;
  const query = { key, type: file.type, modified: file.lastModified, token };
  return `/api/objects/${bucket}${path}?${new URLSearchParams(query)}&replaces=${replaced(item)}`;
}

/** Browsers refuse to read a file that has changed since it was chosen. */
export async function read(blob) {
  const buffer = await blob.arrayBuffer().catch(() => null);
  if (buffer?.byteLength !== blob.size) throw new Error(t("uploads.unreadable"));
  return buffer;
}

/** A fast hash that detects changes. Pages on plain HTTP have no crypto.subtle. */
function checksum(buffer) {
  const words = new Int32Array(buffer, 0, buffer.byteLength >> 2);
  let sum = 0;
  for (let at = 0; at < words.length; at++)
    sum = Math.imul(sum ^ (sum >>> 15) ^ words[at], 0x2c1b3c6d);
  return `${sum} ${new Uint8Array(buffer, words.byteLength)}`;
}

/** Return a copy that no program can change, and the checksum if it is a part of an `upload`. */
async function copy(blob, upload) {
  const buffer = await read(blob);
  return { body: new Blob([buffer]), sum: upload && checksum(buffer) };
}

/** Store the item, or throw. A further call continues, even in a later page. */
async function send(item) {
  const { file, size } = item;
  const { signal } = item.stop;
  if (size <= SINGLE_PUT_BYTES) return put(item, "/content", file, signal);
  item.upload ??=
    JSON.parse(localStorage.getItem(storageKey(item))) ??
    (await request(address(item, "/uploads"), { body: { size } }));
  await sendMissingParts(item, signal);
  const { id, parts } = item.upload;
  if (!item.mayBeStored) await checkUnchanged(file, parts, signal);
  Object.assign(item, { token: id, mayBeStored: true });
  const body = { etags: parts.map(({ etag }) => etag), size };
  try {
    return await request(address(item, `/uploads/${id}/complete`), { body, signal });
  } catch (error) {
    if (error.code !== "InvalidPart" || item.hasRestarted) throw error;
    // Another tab has resumed the same upload, and has replaced parts by others of another size.
    discard(item);
    Object.assign(item, { upload: null, mayBeStored: false, hasRestarted: true });
    return send(item);
  }
}

/** A missing part may get another size when it is sent again, so those behind it do not count. */
function keptParts({ upload }) {
  const parts = upload?.parts ?? [];
  const missingAt = parts.findIndex((part) => !part);
  return parts.slice(0, missingAt < 0 ? parts.length : missingAt);
}

const sizeOf = (parts) => parts.reduce((sum, part) => sum + part.size, 0);

/** Two parts are open at a time: one is sent while the other is read or awaits its response. */
async function sendMissingParts(item, signal) {
  const { upload, file, size } = item;
  const parts = (upload.parts = keptParts(item));
  let count = parts.length;
  let offset = sizeOf(parts);
  item.sent = offset;
  const worker = async () => {
    while (offset < size) {
      const at = count++;
      const slice = file.slice(offset, offset + nextPartBytes(item));
      offset += slice.size;
      parts[at] = await putPart(item, at + 1, slice, signal);
      item.breaks = 0;
      localStorage.setItem(storageKey(item), JSON.stringify(upload));
    }
  };
  await Promise.all([worker(), worker()]);
}

/** The stored record of a paused upload may have only one size of part. */
const slowPartBytes = ({ upload }) => upload.slowPartBytes ?? upload.partBytes;

/** Large parts save the box syncs. Small ones lose less when they are interrupted. */
const nextPartBytes = (item) =>
  isFastLink && !item.hasLostPart ? item.upload.partBytes : slowPartBytes(item);

async function putPart(item, number, slice, signal) {
  try {
    return await put(item, `/uploads/${item.upload.id}/parts/${number}`, slice, signal);
  } catch (error) {
    if (error.name !== "AbortError") item.hasLostPart = true;
    // A proxy that refuses a large part may accept small ones, so this counts as a break.
    const isTooLarge = error.status === 413 && slice.size > slowPartBytes(item);
    throw isTooLarge ? new ApiError(0, "Unreachable") : error;
  }
}

/** A program can change a file and keep its date, so compare the file with what was sent. */
async function checkUnchanged(file, parts, signal) {
  let offset = 0;
  for (const { size, sum } of parts) {
    const buffer = await read(file.slice(offset, offset + size));
    if (checksum(buffer) !== sum) throw new Error(t("uploads.unreadable"));
    signal.throwIfAborted();
    offset += size;
  }
}

/**
 * Queue a part behind those of all files. Parts that arrived together would be interleaved on the
 * box's disk, and slow to download. Send when `ready` resolves, and call `end` after the last byte.
 */
function takeTurn() {
  const turn = { ready: lastPartSent };
  lastPartSent = new Promise((resolve) => (turn.end = resolve));
  return turn;
}

/** Forget the multipart upload of an item that has ended. A new login may still resume it. */
function discard(item) {
  if (!item.upload || item.error?.status === 401) return;
  localStorage.removeItem(storageKey(item));
  if (item.state !== "done")
    request(address(item, `/uploads/${item.upload.id}`), { method: "DELETE" }).catch(console.warn);
}

/** PUT with XMLHttpRequest, because fetch cannot report upload progress. */
async function put(item, path, blob, signal) {
  if (freeSlots-- <= 0) await new Promise((resolve) => slotQueue.push(resolve));
  const xhr = new XMLHttpRequest();
  const turn = item.upload && takeTurn();
  try {
    const { body, sum } = await copy(blob, item.upload);
    await turn?.ready;
    signal.throwIfAborted();
    let sent = 0;
    xhr.open("PUT", address(item, path));
    for (const header of Object.entries(consoleHeaders())) xhr.setRequestHeader(...header);
    xhr.upload.onprogress = ({ loaded }) => {
      item.sent += loaded - sent;
      queue.traffic += loaded - sent;
      sent = loaded;
      queue.away = null;
      notify();
    };
    xhr.upload.onload = () => turn?.end();
    signal.addEventListener("abort", () => xhr.abort());
    item.mayBeStored = !item.upload;
    const began = performance.now();
    xhr.send(body);
    await new Promise((resolve) => (xhr.onloadend = resolve));
    // A small request mostly waits for the disk, and says little about the link.
    if (blob.size >= SINGLE_PUT_BYTES)
      isFastLink = sent >= FAST_BYTES_PER_MS * (performance.now() - began);
    if (xhr.status === 200) return { ...JSON.parse(xhr.responseText), sum };
    signal.throwIfAborted();
    throw xhr.status ? responseError(xhr.status, xhr.responseText) : new ApiError(0, "Unreachable");
  } finally {
    turn?.end();
    freeSlots += 1;
    slotQueue.shift()?.();
  }
}

// The login page would take the place of the report.
addEventListener("logged-out", (event) => {
  if (queue.items.some((item) => isOpen(item) || item.state === "failed")) event.preventDefault();
});

addEventListener("beforeunload", (event) => {
  if (!queue.isPaused && queue.items.some(isOpen)) event.preventDefault();
});
