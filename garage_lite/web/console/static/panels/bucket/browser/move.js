// The dialog that renames, moves or copies files and folders. The node does the work, in batches.
import { errorText, request } from "../../../api.js";
import { Dialog, Field } from "../../../parts/dialog.js";
import { ErrorNotice, Notice, Spinner } from "../../../parts/status.js";
import { toast } from "../../../parts/toasts.js";
import { bytes, sanitizeName, t } from "../../../texts.js";
import { html, useEffect, useLayoutEffect, useRef, useState } from "../../../view.js";
import { typedFolder, withExistingTargets } from "./folder-names.js";
import { FolderPicker } from "./folder-picker.js";
import { baseName, isFolder, parentOf } from "./folder.js";

/** Even with the longest keys, this many files fit into one request. */
const FILES = 50;
const PROBLEMS_SHOWN = 20;

function* foldersAbove(key) {
  for (let folder = parentOf(key); folder; folder = parentOf(folder)) yield folder;
}

/** Check a typed path, and return it without spaces around its parts and without outer slashes. */
function typedPath(text) {
  const parts = text
    .split("/")
    .map((part) => part.trim())
    .filter(Boolean);
  if (parts.some((part) => part === "." || part === "..")) throw new Error(t("browser.dots"));
  return parts.join("/");
}

/** Return the {from, to} of each key, files first. Throws if one could overwrite another. */
function plan(keys, folder, name, isSameBucket) {
  const selected = new Set(keys);
  const sources = keys.filter(
    (key) => ![...foldersAbove(key)].some((above) => selected.has(above)),
  );
  const items = sources.map((from) => ({ from, to: folder + (name ?? baseName(from)) }));
  const targets = new Set(items.map(({ to }) => to));
  for (const { from, to } of isSameBucket ? items : []) {
    if (from === to) throw new Error(t("browser.same_place"));
    if (isFolder(from) && to.startsWith(from)) throw new Error(t("browser.into_itself"));
    if ([from, ...foldersAbove(from)].some((key) => key !== to && targets.has(key)))
      throw new Error(t("browser.overlapping"));
  }
  if (targets.size < items.length) throw new Error(t("browser.overlapping"));
  return items.sort((a, b) => isFolder(a.from) - isFolder(b.from));
}

/** Send the batches and add their results to `done`, until all are sent or `proceed()` is false. */
async function sendBatches(path, fields, items, done, proceed) {
  let after;
  for (let at = 0; at < items.length && proceed();) {
    const next = isFolder(items[at].from)
      ? [items[at]]
      : items.slice(at, at + FILES).filter(({ from }) => !isFolder(from));
    const batch = await request(path, { body: { ...fields, items: next, after } });
    at += batch.finished;
    after = batch.after;
    done.files += batch.files;
    done.bytes += batch.bytes;
    done.failed += batch.problems.length;
    // The error that stops the work is the last one, and is always shown.
    done.problems = [...done.problems, ...batch.problems].slice(-PROBLEMS_SHOWN);
    done.complete = at === items.length;
    if (batch.stopped) return;
  }
}

/** `mode` is "rename", "move" or "copy". */
export function MoveDialog({ bucket, at, keys, mode, close, changed }) {
  const [place, setPlace] = useState({
    bucket: bucket.id,
    folder: mode === "rename" ? parentOf(keys[0]) : at,
  });
  const [error, setError] = useState(null);
  const [merging, setMerging] = useState(null);
  const [done, setDone] = useState(null);
  const [busy, setBusy] = useState(false);
  const stopped = useRef(false);
  const closed = useRef(false);
  useEffect(() => () => (stopped.current = closed.current = true), []);
  const verb = mode === "copy" ? "copy" : "move";
  const single = keys.length === 1 ? keys[0] : null;
  const oldName = single && baseName(single).replace(/\/$/, "");

  const itemsOf = async (fields) => {
    const subfolder = typedPath(fields.subfolder ?? "");
    const { folder } = await typedFolder(place.bucket, place.folder, subfolder);
    let name;
    if (single && fields.name !== sanitizeName(oldName)) {
      name = typedPath(fields.name);
      if (!name) throw new Error(t("browser.name_missing"));
      if (name.includes("/")) throw new Error(t("browser.name_slash"));
      if (isFolder(single)) name += "/";
    }
    const isSameBucket = place.bucket === bucket.id;
    const items = plan(keys, folder, name, isSameBucket);
    return withExistingTargets(place.bucket, folder, items, isSameBucket);
  };
  /** Ask once before a renamed folder is merged into another one. */
  const needsConsent = async ([{ to }]) => {
    if (mode !== "rename" || !isFolder(to) || merging === to) return false;
    const there = await request(`/api/objects/${bucket.id}`, { query: { prefix: to } });
    const exists = there.folders.length + there.objects.length > 0;
    setMerging(exists ? to : null);
    return exists;
  };
  const run = async (items, replace) => {
    const sum = { files: 0, bytes: 0, failed: 0, problems: [], complete: false };
    const proceed = () => {
      setDone({ ...sum });
      return !stopped.current;
    };
    try {
      await sendBatches(
        `/api/objects/${bucket.id}/${verb}`,
        { bucket: place.bucket, replace },
        items,
        sum,
        proceed,
      );
    } finally {
      // Return to the form if nothing has changed, so that the user can correct it.
      setDone(sum.files || sum.failed > 1 || (sum.failed && !single) ? sum : null);
      changed(sum.files > 0 || !sum.failed);
    }
    if (sum.complete && !sum.failed) {
      toast(
        mode === "rename"
          ? t("browser.renamed")
          : t(`browser.${verb}_done`, { n: sum.files, size: bytes(sum.bytes) }),
      );
      if (!closed.current) close();
    } else if (closed.current) toast(t("browser.closed_early"), "bad");
    else if (!sum.files && sum.failed === 1 && single)
      throw new Error(problemText(sum.problems[0]));
  };
  const submit = async (event) => {
    event.preventDefault();
    const fields = Object.fromEntries(new FormData(event.target));
    stopped.current = false;
    setError(null);
    setBusy(true);
    try {
      const items = await itemsOf(fields);
      if (!(await needsConsent(items))) await run(items, "replace" in fields);
    } catch (failed) {
      if (closed.current) toast(errorText(failed), "bad");
      else setError(failed);
    }
    setBusy(false);
  };

  const title = single
    ? t(`browser.${mode}_one`, { name: sanitizeName(oldName) })
    : t(`browser.${mode}_many`, { n: keys.length });
  return html`<${Dialog} title=${title} close=${close}>
    <form class="stack" hidden=${Boolean(done)} onSubmit=${submit}>
      ${mode !== "rename" && html`<${FolderPicker} bucket=${bucket} place=${place} setPlace=${setPlace} />
        <${Field} label=${t("browser.subfolder")} name="subfolder" autocomplete="off" />`}
      ${single && html`<${NameField} name=${sanitizeName(oldName)} isFile=${!isFolder(single)} focus=${mode === "rename"} />`}
      ${mode !== "rename" && html`<label class="check"><input type="checkbox" name="replace" />${t("browser.replace")}</label>`}
      ${verb === "move" && ["Enabled", "Suspended"].includes(bucket.versioning) && html`<p class="hint">${t("browser.versions_stay")}</p>`}
      ${verb === "move" && bucket.shareLinks?.count > 0 && html`<p class="hint">${t("browser.links_end")}</p>`}
      ${merging && html`<${Notice} kind="warn">${t("browser.merge", { name: sanitizeName(baseName(merging)) })}<//>`}
      ${!done && html`<${ErrorNotice} error=${error} />`}
      <div class="actions"><button type="button" class="button" onClick=${close}>${t("cancel")}</button>
        <button class="button primary" disabled=${busy}>${t(`browser.${mode}`)}</button></div>
    </form>
    ${done && html`<${Progress} ...${{ done, verb, busy, error, close }} stop=${() => (stopped.current = true)} />`}<//>`;
}

function NameField({ name, isFile, focus }) {
  const input = useRef(null);
  useLayoutEffect(() => {
    const dot = isFile ? name.lastIndexOf(".") : -1;
    input.current.value = name;
    if (focus) input.current.setSelectionRange(0, dot > 0 ? dot : name.length);
  }, []);
  return html`<${Field} label=${t("files.name")} name="name">${(attributes) => html`
    <input ...${attributes} ref=${input} autofocus=${focus} autocomplete="off" />`}<//>`;
}

const problemText = ({ reason, message }) => t(`browser.problem_${reason}`, { message });

function Progress({ done, verb, busy, error, stop, close }) {
  const summary = t(`browser.${verb}_done`, { n: done.files, size: bytes(done.bytes) });
  if (busy) {
    return html`<${Spinner} text=${summary} /><p class="hint">${t("browser.keep_open")}</p>
      <div class="actions"><button class="button" onClick=${stop}>${t("browser.stop")}</button></div>`;
  }
  return html`<p role="status">${summary}</p>
    <${ErrorNotice} error=${error} />
    ${!done.complete && html`<${Notice} kind="warn">${t("browser.incomplete")}<//>`}
    ${
      done.failed > 0 &&
      html`<${Notice} kind="warn">${t(`browser.${verb}_failed`, { n: done.failed })}<//>
      <ul class="names">${done.problems.map(
        (problem) => html`<li key=${problem.key}><div>
        <strong>${sanitizeName(problem.key)}</strong><p class="soft">${problemText(problem)}</p></div></li>`,
      )}</ul>`
    }
    ${done.failed > done.problems.length && html`<p class="soft">${t("uploads.more", { n: done.failed - done.problems.length })}</p>`}
    <div class="actions"><button class="button primary" onClick=${close}>${t("close")}</button></div>`;
}
