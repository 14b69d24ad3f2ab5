// The versions of one file. Each can be downloaded, restored or deleted permanently.
import { request, useQuery } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { Dialog, Form, Password } from "../../../parts/dialog.js";
import { ErrorNotice, Notice, QueryResult, Tag } from "../../../parts/status.js";
import { bytes, locale, sanitizeName, t } from "../../../texts.js";
import { deletesVersions, mayWrite } from "../../../user.js";
import { html, useState } from "../../../view.js";

const withSeconds = (when) =>
  new Date(when).toLocaleString(locale(), { dateStyle: "medium", timeStyle: "medium" });

/** A program that saves by renaming the old file writes the new one within this time. */
const SAVE_MS_MAX = 60_000;
const isEmpty = ({ marker, size }) => !marker && !size;

/**
 * Return a page of versions, without the empty one that Finder and Explorer create before they
 * write a new file. `newer` is the last entry of the previous page that is not an empty version.
 */
async function readPage(path, key, { next: after, newer }) {
  const read = (from) => request(`${path}/versions`, { query: { key, after: from } });
  const { versions, next } = await read(after);
  const beyond = next && versions.slice(-1).some(isEmpty) ? await read(next) : { versions: [] };
  const shown = [];
  for (const [at, one] of versions.entries()) {
    const older = [...versions.slice(at + 1), ...beyond.versions].find((each) => !isEmpty(each));
    const isFilled = newer?.size > 0;
    const isSave = one.moved && isFilled && newer.modified - one.modified < SAVE_MS_MAX;
    if (!(isEmpty(one) && isFilled && (older?.marker ?? !beyond.next))) shown.push({ ...one, isSave });
    if (!isEmpty(one)) newer = one;
  }
  return { versions: shown, next: next && { next, newer } };
}

const markerText = ({ moved, isSave }) =>
  t(isSave ? "versions.saved_marker" : moved ? "bin.moved_marker" : "versions.marker");

/** `name` is the file's key. `changed()` is called after each restore or deletion. */
export function HistoryDialog({ bucket, name, close, changed }) {
  const path = `/api/objects/${bucket.id}`;
  const [after, setAfter] = useState(null);
  const result = useQuery(() => readPage(path, name, after ?? {}), [name, after]);
  const [doomed, setDoomed] = useState(null);
  const [outcome, setOutcome] = useState({});
  const act = async (action, { key, version, modified }, done, password) => {
    setOutcome({});
    try {
      const response = await request(`${path}/${action}`, { body: { key, version, modified }, password });
      setOutcome(response.restored === false ? { error: new Error(t("bin.no_longer", { n: 1 })) } : { done });
      changed();
    } catch (error) {
      setOutcome({ error });
    }
    setDoomed(null);
    await result.reload();
  };
  // The last version of a deleted file comes back without a copy, so it needs no quota.
  const restore = (one) =>
    !after && one === result.data.versions.find(({ marker }) => !marker)
      ? act("deleted/restore", one, t("bin.file_restored"))
      : act("versions/restore", one, t("versions.copied"));
  const actions = (one) => html`<div class="row">
    ${
      !one.marker &&
      html`<a class="button small quiet" download=${name.split("/").pop()}
      href="${path}/content?${new URLSearchParams({ key: name, version: one.version })}">${t("download")}</a>`
    }
    ${
      !one.marker &&
      !one.latest &&
      mayWrite(bucket, name) &&
      bucket.versioning === "Enabled" &&
      html`<${AsyncButton} class="button small"
      run=${() => restore(one)}>${t("versions.restore")}<//>`
    }
    ${deletesVersions(bucket, name) && html`<button class="button small quiet danger" onClick=${() => setDoomed(one.version)}>${t("delete")}</button>`}</div>`;
  const confirmation = (one) => html`<${Form} action=${t("versions.remove")} danger close=${() => setDoomed(null)}
    submit=${({ password }) => act("versions/delete", one, t("versions.removed"), password)}>
    <p role="alert">${t(one.marker ? "versions.sure_marker" : "versions.sure")} ${one.latest && t("versions.sure_latest")}</p>
    <${Password} /><//>`;
  return html`
    <${Dialog} title=${t("versions.history")} close=${close} wide>
      <p class="mono">${sanitizeName(name)}</p>
      ${bucket.versioning === "Suspended" && html`<${Notice}>${t("rewind.suspended")}<//>`}
      ${outcome.done && html`<${Notice} kind="good">${outcome.done}<//>`}
      <${ErrorNotice} error=${outcome.error} />
      <${QueryResult} result=${result}>${({ versions }) =>
        versions.length
          ? html`<ul class="names versions">${versions.map(
              (one) => html`
        <li key=${one.version}><div><strong>${withSeconds(one.modified)}</strong> ${one.latest && html`<${Tag} kind="good">${t("versions.current")}<//>`}
            <p class="soft small-text">${one.marker ? markerText(one) : bytes(one.size)}</p></div>
          ${doomed === one.version ? confirmation(one) : actions(one)}</li>`,
            )}</ul>`
          : html`<p>${t(after ? "versions.no_older" : "versions.none")}</p>`}<//>
      <div class="actions">
        ${after && html`<button class="button" onClick=${() => setAfter(null)}>${t("versions.newest")}</button>`}
        ${result.data?.next && html`<button class="button" onClick=${() => setAfter(result.data.next)}>${t("versions.older")}</button>`}
        <button class="button" onClick=${close}>${t("close")}</button></div>
    <//>`;
}
