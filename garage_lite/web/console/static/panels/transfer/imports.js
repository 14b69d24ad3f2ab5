// This node's imports: the progress of the running one, and the reports of the others.
import { change, errorText, read, useQuery } from "../../api.js";
import { Job, POLL_SECONDS, useJobs } from "../../parts/job.js";
import { PagedList } from "../../parts/list.js";
import { saveFile } from "../../parts/save-file.js";
import { Card, ErrorNotice, Notice, QueryResult, Tag } from "../../parts/status.js";
import { dateTime, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { DiskDialog } from "./disk-dialog.js";
import { ImportDialog } from "./import-dialog.js";
import { Findings, progressOf, reportText, Totals } from "./progress.js";

const STATE_TAGS = { complete: "good", incomplete: "warn", failed: "bad" };
const NOTE_TAGS = { public: "bad", skipped: "warn", conflict: "warn", warning: "warn", taken: "good" };

export function Imports() {
  const result = useJobs(() => read("ListImports"));
  const [starting, setStarting] = useState(false);
  return html`<${Card} title=${t("transfer.imports")} hint=${t("transfer.imports_hint")}>
    <${QueryResult} result=${result}>${(jobs) => html`
      ${!jobs.some((job) => job.state === "running") && html`<div key="start" class="row">
        <button class="button primary" onClick=${() => setStarting(true)}>${t("transfer.import_new")}</button>
        <${DiskOffer} started=${result.reload} /></div>`}
      ${jobs.map((job, index) => html`<${Import} key=${job.id} job=${job} isLatest=${index === 0} reload=${result.reload} />`)}`}<//>
    ${starting && html`<${ImportDialog} close=${() => setStarting(false)} started=${result.reload} />`}<//>`;
}

function DiskOffer({ started }) {
  const [isOpen, setOpen] = useState(false);
  const { data, error } = useQuery(() => read("ListImportDisks"), []);
  if (!data?.disks) return error && html`<p class="error">${errorText(error)}</p>`;
  return html`<button class="button" onClick=${() => setOpen(true)}>${t("transfer.disk_new")}</button>
    ${isOpen && html`<${DiskDialog} close=${() => setOpen(false)} started=${started} />`}`;
}

function State({ state, complete }) {
  const shown = state !== "finished" ? state : complete ? "complete" : "incomplete";
  return html`<${Tag} kind=${STATE_TAGS[shown]}>${t(`transfer.state_${shown}`)}<//>`;
}

function Import({ job, isLatest, reload }) {
  const [toggled, setToggled] = useState(null);
  const isRunning = job.state === "running";
  const isOpen = toggled ?? (isLatest && !isRunning);
  const stop = () => change("CancelImport", { id: job.id }).then(reload);
  const toggle = html`<button class="button small" aria-expanded=${isOpen} onClick=${() => setToggled(!isOpen)}>${t(isOpen ? "transfer.hide_report" : "transfer.show_report")}</button>`;
  return html`<article class="stack transfer">
    <div class="spread"><div><h3 class="mono">${sanitizeName(job.url)}</h3><p class="soft small-text">${dateTime(job.startedAt)}${job.check && ` · ${t("transfer.check")}`}</p></div><${State} ...${job} /></div>
    ${!isRunning && html`<${Totals} counts=${job.counts} />`}
    <${Job} progress=${isRunning && progressOf(job)} error=${job.error && reportText(job.error)} actions=${toggle}
      cancel=${isRunning && { label: t("transfer.stop"), question: t("transfer.stop_hint"), run: stop }}>
      ${isLatest && !isRunning && !job.complete && !job.check && html`<p class="hint">${t(job.retryable ? "transfer.run_again" : "transfer.resolve_first")}</p>`}<//>
    ${isOpen && html`<${Report} id=${job.id} isRunning=${isRunning} />`}</article>`;
}

function Report({ id, isRunning }) {
  const result = useQuery(() => read("GetImport", { id }), [id, isRunning], isRunning ? POLL_SECONDS : 0);
  const [error, setError] = useState(null);
  const download = async (listOffset = 0, earlier = "") => {
    const { listText, listNext } = await read("GetImport", { id, listOffset });
    const text = new Blob([earlier, listText]);
    return listNext === null ? saveFile(`import-${id}.txt`, text) : download(listNext, text);
  };
  return html`<${QueryResult} result=${result}>${({ buckets, keys, notes, failures, counts, complete, advice, causes = [] }) => html`
    ${advice && html`<${Notice} kind=${complete ? "" : "warn"}>${reportText(advice)}<//>`}
    <${PagedList} items=${buckets} textOf=${({ name }) => name}>${(shown) => shown.map((bucket) => html`<div key=${bucket.name} class="stack tight">
      <h4>${sanitizeName(bucket.name)} <${State} state=${bucket.state} complete=${!bucket.counts.failed && !bucket.counts.conflicts} /></h4>
      <div class="soft small-text"><${Totals} counts=${bucket.counts} /></div>
      ${bucket.error && html`<p class="error">${reportText(bucket.error)}</p>`}
      <${Notes} notes=${bucket.settings} /></div>`)}<//>
    ${keys.length > 0 && html`<div class="stack tight"><h4>${t("keys.title")}</h4>
      <${PagedList} items=${keys} textOf=${({ message }) => message}>${(shown) => html`<${Notes} notes=${shown} />`}<//></div>`}
    <${Findings} title=${t("transfer.notes")} findings=${notes} />
    ${causes.length > 0 && html`<div class="stack tight"><h4>${t("transfer.causes")}</h4>
      ${[...new Set(causes.map(({ message }) => message))].map((why) => html`<${Cause} places=${causes.filter(({ message }) => message === why)} />`)}</div>`}
    ${!isRunning && (causes.length > 0 || (advice && notes.length > 0)) && html`<div>
      <button class="button small" onClick=${() => download().then(setError, setError)}>${t("transfer.full_list")}</button></div><${ErrorNotice} error=${error} />`}
    <${Findings} title=${t("transfer.not_copied")} findings=${failures.filter((one) => !causes.some(({ bucket, message }) => bucket === one.bucket && message.endsWith(one.message)))} total=${causes.length ? 0 : counts.failed + counts.conflicts} />`}<//>`;
}

const Cause = ({ places }) => html`<p class="small-text"><strong>${reportText(places[0].message)} (${places.reduce((sum, { count }) => sum + count, 0)})</strong>
  ${places.map(({ bucket, key, count }) => html`<br /><span class="mono">${sanitizeName(`${bucket}/${key}`)}</span> · ${count}`)}</p>`;

const Notes = ({ notes }) => notes.map(({ kind, message }) => html`
  <p class="small-text"><${Tag} kind=${NOTE_TAGS[kind]}>${t(`transfer.note_${kind}`)}<//> <span>${reportText(message)}</span></p>`);
