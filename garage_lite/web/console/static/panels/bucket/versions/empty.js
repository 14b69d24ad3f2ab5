// Empties a bucket or some bins, or aborts old uploads, after a confirmation. It then reports what
// was deleted and what stayed.
import { change, request } from "../../../api.js";
import { Dialog, Form, Password } from "../../../parts/dialog.js";
import { Options } from "../../../parts/options.js";
import { ErrorNotice, Notice, ProgressBar, QueryResult } from "../../../parts/status.js";
import { bytes, number, sanitizeName, serverText, t } from "../../../texts.js";
import { isReadOnly } from "../../../user.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { namesOf } from "../../settings/backup/summary.js";
import { checkName, NameField } from "../delete-bucket.js";
import { titleOf } from "../name.js";
import { OpenAlerts } from "../restore/alerts.js";
import { OLD_UPLOADS, sumOf, useUsage } from "./usage.js";

const EXAMPLES_MAX = 10;
const COUNTS = ["versions", "bytes", "deleteMarkers", "uploads", "kept", "keptBytes", ...OLD_UPLOADS];

export const EmptyBucket = ({ bucket, reload }) => html`
  <section class="card stack"><div><h2>${t("emptying.title")}</h2><p class="hint">${t("emptying.hint")}</p></div>
    <div class="actions"><${Empty} buckets=${[bucket]} reload=${reload} texts="emptying" /></div></section>`;

/** `texts` is "bin", "emptying" for all files of one bucket, or "space" for counted buckets. */
export function Empty({ buckets, reload, texts = "bin", label = t(`${texts}.title`) }) {
  const [chosen, choose] = useState(null);
  const own = buckets.filter(({ member }) => !isReadOnly() && member?.emptiesBin !== false);
  return html`${own.length > 0 && html`<button class="button danger" onClick=${() => choose(own)}>${label}</button>`}
    ${chosen && html`<${EmptyDialog} buckets=${chosen} ...${{ texts, reload }} close=${() => choose(null)} />`}`;
}

function send(extent, bucketId, password, after) {
  if (!extent) return change("EmptyBucket", { bucketId, after }, undefined, password);
  const at = `/api/objects/${bucketId}`;
  if (extent === "uploads") return request(`${at}/old-uploads/abort`, { body: { password, after } });
  return request(`${at}/bin/empty`, { body: { password, after, history: extent === "history" } });
}

/** Send the next request and return the new total. All buckets share the `start` of the first. */
async function step(total) {
  const { typed, left, next, start } = total;
  const [bucketId, password, after] = [left[0].id, typed.password, next ?? start];
  const part = await send(typed.extent, bucketId, password, after);
  const keptExamples = [...total.keptExamples, ...(part.keptExamples ?? [])].slice(0, EXAMPLES_MAX);
  const position = { start: start ?? part.start, left: left.slice(part.next ? 0 : 1) };
  return { ...part, ...sumOf([total, part], COUNTS), ...position, typed, keptExamples };
}

function EmptyDialog({ buckets: given, texts: kind, reload, close }) {
  const isSpace = kind === "space";
  const texts = isSpace ? "bin" : kind;
  const buckets = isSpace ? given.filter((each) => each.oldBytes) : given;
  const withUploads = given.filter((each) => each.oldUploads);
  const uploads = sumOf(withUploads, OLD_UPLOADS);
  const usage = useUsage(buckets);
  const [report, setReport] = useState(null);
  const stopped = useRef(false);
  const stop = () => (stopped.current = true);
  useEffect(() => stop, []);
  const run = async (total) => {
    while (total.left.length && !stopped.current && !total.error) {
      setReport({ ...total, running: true });
      total = await step(total).catch((error) => ({ ...total, error }));
    }
    await reload();
    stopped.current = false;
    setReport(total);
  };
  const submit = async (typed) => {
    if (!typed.extent) checkName(buckets[0], typed);
    const left = typed.extent === "uploads" ? withUploads : buckets;
    await run(await step({ typed, left, keptExamples: [] }));
  };
  const button = (text, press) => html`<button key=${text} class="button" onClick=${press}>${t(text)}</button>`;
  const outcome = () => html`
    ${
      report.typed.extent === "uploads"
        ? html`<${UploadsReport} report=${report} expected=${uploads.oldUploads} />`
        : html`<${Report} texts=${texts} report=${report} size=${usage.data[texts === "bin" ? "oldBytes" : "bytes"]} />`
    }
    <${ErrorNotice} error=${report.error} />
    <div class="actions">
      ${!report.running && report.left.length > 0 && button("emptying.resume", () => run({ ...report, error: null }))}
      ${report.running ? button("emptying.stop", stop) : button("close", close)}</div>`;
  const form = () => html`<${Form} action=${t(`${texts}.confirm`)} danger disabled=${!usage.data} ...${{ close, submit }}>
    <${OpenAlerts} buckets=${buckets} />
    <${QueryResult} result=${usage}>${(counts) => (texts === "bin" ? extents({ ...counts, ...uploads }, isSpace) : all(counts, buckets[0]))}<//>
    ${buckets.some(({ objectLock }) => objectLock) && html`<${Notice}>${t("emptying.locks")}<//>`}
    <${Password} autofocus=${false} /><//>`;
  const name = namesOf(given.map((each) => ({ name: titleOf(each) })));
  const title = t(withUploads.length ? "freeing.sure" : `${texts}.sure`, { name });
  return html`<${Dialog} title=${title} close=${close}>${report ? outcome() : form()}<//>`;
}

/** With `onlyExisting`, a choice that would delete nothing is left out. */
function extents(counts, onlyExisting) {
  const { deletedFiles: n, deletedBytes, oldVersions, oldBytes, oldUploads, oldUploadBytes } = counts;
  const options = {
    bin: [t("bin.only_deleted"), t("bin.only_deleted_hint", { n, size: bytes(deletedBytes) })],
    history: [t("bin.history"), t("bin.history_hint", { n, old: oldVersions - n, size: bytes(oldBytes) })],
  };
  if (onlyExisting && !n) delete options.bin;
  if (onlyExisting && oldVersions === n && (n || oldUploads)) delete options.history;
  if (oldUploads) {
    const hint = t("freeing.uploads_hint", { n: oldUploads, size: bytes(oldUploadBytes) });
    options.uploads = [t("freeing.uploads"), hint];
  }
  const legend = t(options.bin || options.history ? "bin.warning" : "freeing.warning");
  return html`<${Options} legend=${legend} name="extent" options=${options} />`;
}

function all({ currentObjects: n, oldVersions: old }, bucket) {
  const size = bytes(bucket.bytes + (bucket.unfinishedMultipartUploadBytes ?? 0));
  return html`<p>${t("emptying.warning", { n, old, size })}</p><${NameField} bucket=${bucket} />`;
}

function outcomeOf({ running, left, empty, kept, keptBytes }, texts) {
  if (running) return ["", t(`${texts}.running`)];
  if (left.length) return ["warn", t("emptying.stopped")];
  if (kept) return ["warn", t(`${texts}.kept`, { n: kept, size: bytes(keptBytes) })];
  return empty || texts === "bin" ? ["good", t(`${texts}.done`)] : ["warn", t("emptying.written")];
}

function Report({ report, size, texts }) {
  const [kind, text] = outcomeOf(report, texts);
  return html`
    <${Notice} kind=${kind}>${text}<//>
    ${report.running && html`<${ProgressBar} value=${size ? (report.bytes + report.keptBytes) / size : 0} label=${t("emptying.title")} />`}
    <dl class="facts"><dt>${t("emptying.versions")}</dt><dd>${number(report.versions)} (${bytes(report.bytes)})</dd>
      <dt>${t("emptying.markers")}</dt><dd>${number(report.deleteMarkers)}</dd>
      <dt>${t("emptying.uploads")}</dt><dd>${number(report.uploads)}</dd></dl>
    ${
      report.kept > 0 &&
      html`<ul class="names">${report.keptExamples.map(
        ({ key, versionId, reason }) => html`
      <li key="${key} ${versionId}"><div><strong>${sanitizeName(key)}</strong><p class="soft small-text">${serverText(reason)}</p></div></li>`,
      )}</ul>`
    }
    ${report.kept > EXAMPLES_MAX && html`<p class="soft">${t("uploads.more", { n: report.kept - EXAMPLES_MAX })}</p>`}`;
}

function UploadsReport({ report: { running, left, oldUploads: n, oldUploadBytes }, expected }) {
  const isDone = !running && !left.length;
  const removed = t("freeing.removed", { n, size: bytes(oldUploadBytes) });
  if (isDone && n >= expected) return html`<${Notice} kind="good">${removed}<//>`;
  if (isDone) return html`<${Notice} kind="warn">${removed} ${t("freeing.others")}<//>`;
  if (!running) return html`<${Notice} kind="warn">${removed} ${t("freeing.stopped")}<//>`;
  return html`<${Notice}>${t("freeing.running")}<//>
    <${ProgressBar} value=${n / expected} label=${t("freeing.uploads")} />`;
}
