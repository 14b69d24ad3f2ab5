// The upload queue. Uploads continue while the user views other pages, wait while the node is
// unreachable, and can be resumed after a restart of the page, the browser or the node.
//
// A file no larger than one part is sent in one request, and a larger file as a multipart upload.
// To resume, the node is queried for the parts that it has. The upload id is kept in localStorage
// under the file's name, size and modification time.
import { ApiError, consoleHeaders, request, responseError } from "./api.js";
import { useEffect, useState } from "./view.js";

const CONCURRENCY = 3; // requests in flight; browsers allow six per host, and pages need some
const SINGLE_PUT_BYTES = 8 * 1024 * 1024;
const RETRY_SECONDS = [1, 2, 4, 8, 15];
const RETRYABLE_STATUSES = new Set([0, 429, 502, 503, 504]); // temporary failures

/**
 * All files added so far, as {id, bucket, key, file, sent, state, error}. The states are waiting,
 * sending, away (the node does not respond), paused, done and failed.
 */
let items = [];
let freeSlots = CONCURRENCY;
let last = 0;
const queue = [];
const listeners = new Set();
let notifyTimer = null;

function notify() {
  notifyTimer ??= setTimeout(() => {
    notifyTimer = null;
    for (const listener of listeners) listener();
  }, 150);
}

/** Return the items, and render again whenever one of them changes. */
export function useUploads() {
  const [, rerender] = useState(0);
  useEffect(() => {
    const listener = () => rerender((n) => n + 1);
    listeners.add(listener);
    return () => listeners.delete(listener);
  }, []);
  return items;
}

/** Start uploading `files`, a list of {key, file}, to a bucket. */
export function upload(bucket, files) {
  const added = files.map(({ key, file }) => ({
    id: ++last,
    bucket,
    key,
    file,
    sent: 0,
    state: "waiting",
  }));
  items = [...items, ...added];
  next();
}

const active = (item) => item.state === "sending" || item.state === "away";
export const isOpen = (item) => active(item) || item.state === "waiting" || item.state === "paused";

function next() {
  notify();
  while (items.filter(active).length < CONCURRENCY) {
    const item = items.find(({ state }) => state === "waiting");
    if (!item) return;
    item.state = "sending";
    send(item)
      .catch((error) => markFailed(item, error))
      .finally(next);
  }
}

function markFailed(item, error) {
  if (error?.name === "AbortError") return;
  Object.assign(item, { state: "failed", error });
}

/** Pause all unfinished uploads. `resume` continues them. */
export function pause() {
  for (const item of items.filter((each) => active(each) || each.state === "waiting")) {
    item.state = "paused";
    item.stop?.abort();
  }
  notify();
}

export function resume() {
  for (const item of items)
    if (item.state === "paused" || item.state === "failed") item.state = "waiting";
  next();
}

/** Abort all unfinished uploads and clear the list. */
export function cancel() {
  for (const item of items.filter(({ state }) => state !== "done")) {
    item.stop?.abort();
    const known = localStorage.getItem(storageKey(item));
    if (known) {
      localStorage.removeItem(storageKey(item));
      request(address(item, `/uploads/${JSON.parse(known).id}`), { method: "DELETE" }).catch(
        () => {},
      );
    }
  }
  items = [];
  notify();
}

const storageKey = ({ bucket, key, file }) =>
  `upload ${bucket} ${file.size} ${file.lastModified} ${key}`;

function address({ bucket, key, file }, path) {
  return `/api/objects/${bucket}${path}?${new URLSearchParams({ key, type: file.type, modified: file.lastModified })}`;
}

async function send(item) {
  item.stop = new AbortController();
  item.sent = 0;
  const { bucket, key, file } = item;
  const sent =
    file.size <= SINGLE_PUT_BYTES
      ? withRetry(item, () => put(item, address(item, "/content"), file, {}))
      : sendParts(item);
  import("./panels/bucket/browser/thumbnails.js")
    .then(({ keepUploaded }) => keepUploaded(bucket, key, file, sent))
    .catch(console.warn);
  await sent;
  Object.assign(item, { state: "done", sent: item.file.size, file: { size: item.file.size } });
  notify();
}

async function sendParts(item) {
  const { id, partBytes, arrived } = await withRetry(item, () => startOrResume(item));
  const count = Math.ceil(item.file.size / partBytes);
  const etags = [];
  const sentByPart = {};
  const left = [];
  for (let number = 1; number <= count; number++) {
    const part = item.file.slice((number - 1) * partBytes, number * partBytes);
    const [etag, size] = arrived[number] ?? [];
    if (size === part.size) {
      etags[number - 1] = etag;
      sentByPart[number] = size;
    } else left.push([number, part]);
  }
  const worker = async () => {
    for (let job = left.shift(); job; job = left.shift()) {
      const [number, part] = job;
      const path = address(item, `/uploads/${id}/parts/${number}`);
      etags[number - 1] = (
        await withRetry(item, () => put(item, path, part, sentByPart, number))
      ).etag;
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, worker));
  const body = { etags, size: item.file.size };
  const done = await withRetry(item, () =>
    request(address(item, `/uploads/${id}/complete`), { body, signal: item.stop.signal }),
  );
  localStorage.removeItem(storageKey(item));
  return done;
}

/** Return the file's multipart upload: the earlier one if the node still has it, else a new one. */
async function startOrResume(item) {
  const known = JSON.parse(localStorage.getItem(storageKey(item)) ?? "null");
  const { signal } = item.stop;
  if (known) {
    try {
      return {
        ...known,
        arrived: await request(address(item, `/uploads/${known.id}`), { signal }),
      };
    } catch (error) {
      if (error.code !== "NoSuchUpload") throw error;
    }
  }
  const made = await request(address(item, "/uploads"), { body: { size: item.file.size }, signal });
  localStorage.setItem(storageKey(item), JSON.stringify(made));
  return { ...made, arrived: {} };
}

/** Retry `attempt` with increasing delays while the node is unreachable or busy. */
async function withRetry(item, attempt) {
  const { stop } = item;
  for (let tries = 0; ; tries++) {
    try {
      const done = await attempt();
      if (item.state === "away") item.state = "sending";
      return done;
    } catch (error) {
      if (!(error instanceof ApiError) || !RETRYABLE_STATUSES.has(error.status)) {
        stop.abort();
        throw error;
      }
      Object.assign(item, { state: "away", error });
      notify();
      await wait(RETRY_SECONDS[Math.min(tries, RETRY_SECONDS.length - 1)], stop.signal);
    }
  }
}

function wait(seconds, signal) {
  return new Promise((resolve, reject) => {
    const stopped = () => reject(new DOMException("stopped", "AbortError"));
    if (signal.aborted) return stopped();
    setTimeout(resolve, seconds * 1000);
    signal.addEventListener("abort", stopped, { once: true });
  });
}

async function acquireSlot() {
  if (freeSlots > 0) freeSlots -= 1;
  else await new Promise((resolve) => queue.push(resolve));
}

function releaseSlot() {
  const waiting = queue.shift();
  if (waiting) waiting();
  else freeSlots += 1;
}

/**
 * PUT a body with XMLHttpRequest, because fetch cannot report upload progress. `sentByPart` tracks
 * the bytes sent for each part.
 */
async function put(item, path, body, sentByPart, part = 1) {
  const { signal } = item.stop;
  await acquireSlot();
  try {
    return await new Promise((resolve, reject) => {
      const stopped = () => reject(new DOMException("stopped", "AbortError"));
      if (signal.aborted) return stopped();
      const sending = new XMLHttpRequest();
      const moved = (bytes) => {
        sentByPart[part] = bytes;
        item.sent = Object.values(sentByPart).reduce((sum, each) => sum + each, 0);
        notify();
      };
      sending.open("PUT", path);
      for (const header of Object.entries(consoleHeaders())) sending.setRequestHeader(...header);
      sending.upload.onprogress = (event) => moved(event.loaded);
      sending.onload = () => {
        if (sending.status < 300) {
          moved(body.size);
          resolve(JSON.parse(sending.responseText));
        } else reject(responseError(sending.status, sending.responseText));
      };
      sending.onerror = () => {
        moved(0);
        reject(new ApiError(0, "Unreachable", "no answer"));
      };
      sending.onabort = stopped;
      signal.addEventListener("abort", () => sending.abort(), { once: true });
      sending.send(body);
    });
  } finally {
    releaseSlot();
  }
}

addEventListener("beforeunload", (event) => {
  if (items.some((item) => active(item) || item.state === "waiting")) event.preventDefault();
});
