// Gives each new upload a name that is free or that the user chose to replace, and queues it.
import { FormDialog } from "../../../parts/dialog.js";
import { bytes, dateTime, sanitizeName, t } from "../../../texts.js";
import { end, enqueue, findTargets, isFolder, notify, queue } from "../../../uploads.js";
import { html } from "../../../view.js";

const BATCH = 100;
const SHOWN = 4;

let placed = Promise.resolve();

const isChecking = ({ state }) => state === "checking";
const nameOf = ({ key }) => key.normalize();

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

async function place(bucket, added) {
  const queued = queue.items.filter((item) => item.bucket === bucket && item.state === "queued");
  const earlier = new Map(queued.map((item) => [nameOf(item), item]));
  const folders = new Map();
  for (const { key } of queued) respelled(key, folders);
  for (const item of added) item.key = respelled(item.key, folders);
  const isTaken = (item) => !isFolder(item) && (item.stored.token || earlier.has(nameOf(item)));
  const taken = (await lookUp(bucket, added)).filter(isTaken);
  const choice = taken.length && (await ask(taken, earlier));
  const used = new Set();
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
        item.key = wanted.replace(/([^/])(\.[^./]*)?$/, `$1 (${numbers.get(wanted)})$2`);
      } while (used.has(nameOf(item)));
      used.add(nameOf(item));
    }
    for (const item of await lookUp(bucket, left)) if (!isTaken(item)) enqueue(item);
    left = left.filter(isChecking);
  }
}

/** Resolve to "replace", "both", "skip" or "cancel". */
function ask(taken, earlier) {
  const describe = (text, { size, modified, lastModified = modified }) =>
    size >= 0 &&
    html`<p class="soft small-text">${t(text, { size: bytes(size), when: dateTime(lastModified) })}</p>`;
  const row = (item) => html`<li><div><strong>${sanitizeName(item.key)}</strong>
    ${describe("browser.existing_file", earlier.get(nameOf(item))?.file ?? item.stored)}
    ${describe("browser.new_file", item.file)}</div></li>`;
  return new Promise((answer) => {
    queue.question = html`<${FormDialog} key=${taken[0].token} title=${t("files.replace", { n: taken.length })}
      action=${t("files.replace_them")} close=${() => answer("cancel")} submit=${() => answer("replace")}>
      <ul class="names">${taken.slice(0, SHOWN).map(row)}</ul>
      ${taken.length > SHOWN && html`<p class="soft">${t("uploads.more", { n: taken.length - SHOWN })}</p>`}
      <button type="button" class="button" onClick=${() => answer("both")}>${t("files.keep_both")}</button>
      <button type="button" class="button" onClick=${() => answer("skip")}>${t("files.skip_them")}</button><//>`;
    notify();
  }).finally(() => (queue.question = null));
}
