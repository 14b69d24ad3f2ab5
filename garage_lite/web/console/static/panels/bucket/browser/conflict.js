// Queues each upload that is not stored yet, under a free name or one that the user chose to replace.
import { errorText, fetchOk, hasBin, request } from "../../../api.js";
import { Dialog, DialogButton, Password } from "../../../parts/dialog.js";
import { bytes, dateTime, sanitizeName, t } from "../../../texts.js";
import { end, enqueue, findTargets, isFolder, notify, queue, read } from "../../../uploads.js";
import { html } from "../../../view.js";
import { contentOf } from "./content.js";

const BATCH = 100;
const SHOWN = 4;
const COMPARED_BYTES = 2 * 1024 * 1024;

let placed = Promise.resolve();

const isChecking = ({ state }) => state === "checking";
const nameOf = ({ key }) => key.normalize();
const numbered = (key, n) => key.replace(/([^/])(\.[^./]*)?$/, `$1 (${n})$2`);

/** Add what file-input.js found. Selections get their names one after the other. */
export function upload(bucket, entries, at) {
  const added = entries.map(({ path, key = at + path, file, error }) => {
    const [state, token] = [file ? "checking" : "failed", `${Math.random()}`];
    return { bucket, key, file, error, state, token, size: 0, sent: 0, breaks: 0 };
  });
  queue.items = queue.items.concat(added);
  placed = placed.then(() => place(bucket, added));
  notify();
}

/** Give the items the node's spelling and the `stored` file. Return those that remain. */
async function lookUp(bucket, items) {
  for (let from = 0; from < items.length; from += BATCH) {
    const some = items.slice(from, from + BATCH).filter(isChecking);
    try {
      for (const [at, stored] of (await findTargets(bucket, some)).entries())
        Object.assign(some[at], { stored, key: stored.key, size: some[at].file.size });
    } catch (error) {
      const isOneName = some.length > 1 && [400, 403].includes(error.status);
      for (const item of some)
        await (isOneName ? lookUp(bucket, [item]) : end(item, "failed", error));
    }
  }
  return items.filter(isChecking);
}

/** Give each folder one Unicode form. `folders` maps those seen so far to theirs. */
const respelled = (key, folders) =>
  key.split("/").reduce((above, name) => {
    if (!folders.has(above.normalize())) folders.set(above.normalize(), above);
    return `${folders.get(above.normalize())}/${name}`;
  });

/** Read a range of a local or a stored file. Throws if the file has changed. */
async function bytesOf(bucket, file, from, to) {
  if (file instanceof Blob) return new Uint8Array(await read(to ? file.slice(from, to) : file));
  const headers = { "If-Match": `"${file.etag}"`, ...(to && { Range: `bytes=${from}-${to - 1}` }) };
  const response = await fetchOk(contentOf(bucket, file.key), { headers });
  return new Uint8Array(await response.arrayBuffer());
}

/** Compare every byte with a stored or a local file. Sizes, dates and ETags prove nothing. */
async function isSame(item, other) {
  for (let from = 0; other.size === item.size && isChecking(item); from += COMPARED_BYTES) {
    const to = Math.min(from + COMPARED_BYTES, item.size);
    const ours = await bytesOf(item.bucket, item.file, from, to);
    const theirs = await bytesOf(item.bucket, other, from, to);
    if (ours.length !== theirs.length || ours.some((byte, at) => byte !== theirs[at])) break;
    if (to === item.size) return isChecking(item);
  }
  return false;
}

/** End the items that are stored or queued, even with a number. Return the names that hold them. */
async function endDuplicates(bucket, items, earlier) {
  const names = new Set();
  let candidates = items.map((item) => ({ ...item, item }));
  for (let n = 2; candidates.length; n++) {
    const next = [];
    for (const { item, stored } of candidates) {
      const queued = earlier.get(nameOf(stored))?.file; // It is going to replace the stored file.
      if (await isSame(item, queued ?? stored).catch((error) => void (item.error = error))) {
        names.add(nameOf(stored));
        end(item, queued ? "skipped" : "present");
      } else if (queued || stored.token) next.push({ ...item, item, key: numbered(item.key, n) });
    }
    candidates = await lookUp(bucket, next);
  }
  return names;
}

async function place(bucket, added) {
  const queued = queue.items.filter((item) => item.bucket === bucket && item.state === "queued");
  const earlier = new Map(queued.map((item) => [nameOf(item), item]));
  const folders = new Map();
  for (const { key } of queued) respelled(key, folders);
  for (const item of added) item.key = respelled(item.key, folders);
  const isTaken = (item) => !isFolder(item) && (item.stored.token || earlier.has(nameOf(item)));
  const taken = (await lookUp(bucket, added)).filter(isTaken);
  const used = await endDuplicates(bucket, taken, earlier);
  const conflicts = taken.filter((item) => isChecking(item) && !used.has(nameOf(item)));
  const choice = conflicts.length && (await ask(conflicts, earlier));
  let left = [];
  for (const item of added.filter(isChecking)) {
    const name = nameOf(item);
    const isTwin = !isFolder(item) && (used.has(name) || folders.has(name));
    if (choice === "cancel" || (choice === "skip" && isTaken(item))) end(item, "skipped");
    else if (isTwin || (choice === "both" && isTaken(item))) left.push(item);
    else {
      used.add(name);
      item.earlier = earlier.get(name);
      item.key = (item.earlier ?? item).key;
      enqueue(item);
    }
  }
  const numbers = new Map();
  while (left.length) {
    for (const item of left) {
      const wanted = (item.wanted ??= item.key);
      do {
        numbers.set(wanted, (numbers.get(wanted) ?? 1) + 1);
        item.key = numbered(wanted, numbers.get(wanted));
      } while (used.has(nameOf(item)));
      used.add(nameOf(item));
    }
    for (const item of await lookUp(bucket, left)) if (!isTaken(item)) enqueue(item);
    left = left.filter(isChecking);
  }
}

/** Resolve to "replace", "both", "skip" or "cancel". */
async function ask(taken, earlier) {
  const isReversible = await hasBin(taken[0].bucket).catch(console.warn);
  const describe = (text, { size, modified, lastModified = modified }) =>
    size >= 0 &&
    html`<p class="soft small-text">${t(text, { size: bytes(size), when: dateTime(lastModified) })}</p>`;
  const row = (item) => html`<li><div><strong>${sanitizeName(item.key)}</strong>
    ${describe("browser.existing_file", earlier.get(nameOf(item))?.file ?? item.stored)}
    ${describe("browser.new_file", item.file)}
    ${!item.error && item.stored.etag && html`<p class="small-text">${t("uploads.differs")}</p>`}
    ${item.error && html`<p class="small-text">${t("uploads.not_compared")} ${errorText(item.error)}</p>`}</div></li>`;
  return new Promise((answer) => {
    const button = (choice, text, style = "") => html`<button class="button ${style}"
      autofocus=${choice === "both"} onClick=${() => answer(choice)}>${t(text)}</button>`;
    const submit = ({ password }) =>
      request("/api/session", { password }).then(() => answer("replace"));
    const forGood = html`<${DialogButton} label=${t("files.replace_them")} kind="danger" danger submit=${submit}>
      <p>${t("files.replace_for_good", { n: taken.length })}</p><${Password} /><//>`;
    queue.question = html`<${Dialog} key=${taken[0].token} title=${t("files.taken", { n: taken.length })}
      close=${() => answer("cancel")}>
      <ul class="names">${taken.slice(0, SHOWN).map(row)}</ul>
      ${taken.length > SHOWN && html`<p class="soft">${t("uploads.more", { n: taken.length - SHOWN })}</p>`}
      <div class="row">${button("skip", "files.skip_them")}
        ${isReversible ? button("replace", "files.replace_them", "danger") : forGood}</div>
      <div class="actions">${button("cancel", "cancel")}
        ${button("both", "files.keep_both", "primary")}</div><//>`;
    notify();
  }).finally(() => (queue.question = null));
}
