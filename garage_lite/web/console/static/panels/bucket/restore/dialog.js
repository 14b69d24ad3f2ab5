// "Go back in time": the choice of a time, a preview, a confirmation, and then the progress.
// Undo (undo.js) uses the same dialog with steps of its own.
import { read, useQuery } from "../../../api.js";
import { announceChange } from "../../../folder-jobs.js";
import { Check, Dialog, Field, withFields } from "../../../parts/dialog.js";
import { MoreOptions } from "../../../parts/folded.js";
import { useJobs } from "../../../parts/job.js";
import { Choice } from "../../../parts/list.js";
import { QueryResult } from "../../../parts/status.js";
import { loadStyle } from "../../../photos/dom.js";
import { sanitizeName, t } from "../../../texts.js";
import { user } from "../../../user.js";
import { html, useEffect, useState } from "../../../view.js";
import { fetchStatus, titleOf as backupTitle, usePlaces } from "../../settings/backup/summary.js";
import { zoneHint } from "../bucket-job.js";
import { titleOf } from "../name.js";
import { Preview, warn } from "./preview.js";
import { RestoreReport } from "./report.js";
import { AUTOMATIC, VERSIONS, backupsOf, isRunning, listJobs } from "./sources.js";

const STYLE = new URL("./dialog.css", import.meta.url).href;
/** Swedish dates have the form "2027-01-31 18:30:00". */
const localTime = (when) => new Date(when).toLocaleString("sv");

export const keepsVersions = (bucket) => bucket.versioning === "Enabled";

async function latestJob(bucketId) {
  const ofBackups = user.administrator ? await listJobs(bucketId, true) : [];
  const jobs = [...ofBackups, ...(await listJobs(bucketId))].filter((job) => !job.preview);
  jobs.sort((a, b) => Date.parse(b.startedAt) - Date.parse(a.startedAt));
  return jobs.find(isRunning) ?? jobs[0] ?? null;
}

/**
 * Renders `children`, and then `steps({bucket, status, job, reload, close})` if there is a `bucketId`.
 * `status` describes the backups, and `job` is the bucket's latest restore, which `reload` reads again.
 */
export const RestoreDialog = ({ title, bucketId, steps, close, children }) => html`
  <${Dialog} title=${title} close=${close} wide>
    ${children}
    ${bucketId && html`<${BucketSteps} key=${bucketId} id=${bucketId} steps=${steps} close=${close} />`}
    <div class="actions"><button class="button" onClick=${close}>${t("close")}</button></div><//>`;

function BucketSteps({ id, steps, close }) {
  const load = () =>
    Promise.all([
      read("GetBucketInfo", { id }),
      user.administrator ? fetchStatus() : null,
      loadStyle(STYLE),
    ]);
  const result = useQuery(load, [id]);
  const jobs = useJobs(() => latestJob(id), [id], isRunning);
  const endedId = isRunning(jobs.data) ? null : jobs.data?.id;
  useEffect(() => {
    if (endedId) announceChange(id);
  }, [endedId]);
  if (result.error?.status === 404) return warn(t("rewind.no_bucket"));
  const content = ([bucket, status]) => html`<${QueryResult} result=${jobs}>
    ${(job) => steps({ bucket, status, job, reload: jobs.reload, close })}<//>`;
  return html`<${QueryResult} result=${result}>${content}<//>`;
}

/** Describe a bucket's sources. `used` are those to try, in order, for the `chosen` one. */
export function useSources({ status, bucketId, withVersions, chosen }) {
  const destinations = status?.destinations ?? [];
  const places = usePlaces(status);
  const titles = new Map(
    destinations.map((each) => [each.destination, backupTitle(each, places[each.destination])]),
  );
  const own = withVersions ? [VERSIONS] : [];
  return {
    chosen,
    destinations,
    offered: [...own, ...titles.keys()],
    used: chosen === AUTOMATIC ? [...own, ...backupsOf(bucketId, destinations)] : [chosen],
    nameOf: (address) =>
      address ? t("rewind.backup", { name: titles.get(address) ?? address }) : t("rewind.versions"),
  };
}

export const SourceChoice = ({ sources, choose }) =>
  sources.destinations.length > 0 &&
  html`<${Choice} label=${t("rewind.source")} name="source" value=${sources.chosen} setValue=${choose}
    before=${[{ value: AUTOMATIC, text: t("rewind.automatic") }]}
    options=${sources.offered.map((value) => ({ value, text: sources.nameOf(value) }))} />`;

/** The field has no milliseconds, so the given `time` applies until it is edited. */
export const TimeField = ({ time, choose, required }) => html`
  <${Field} label=${t("rewind.to")} hint=${zoneHint()} name="rewind-to" type="datetime-local" step="1"
    required=${required} defaultValue=${time && localTime(time)} onInput=${({ target }) => choose(target.value)} />`;

export function GoBack({ bucketId, close, children, ...options }) {
  const steps = (loaded) => html`<${GoBackSteps} ...${loaded} ...${options} />`;
  return html`<${RestoreDialog} title=${t("rewind.title")} ...${{ bucketId, steps, close }}>${children}<//>`;
}

/**
 * `scope` is {prefix} or {key}. The following are optional: `time` is filled in, `backup` is the
 * {destination, bucket} to read, and `outcome(job)` renders what follows a job or an empty preview.
 * `check(job)` renders advice about a job or a preview that has ended.
 */
export function GoBackSteps({
  bucket,
  status,
  job,
  reload,
  close,
  scope,
  time,
  backup,
  outcome,
  check,
}) {
  const path = scope.key ?? scope.prefix;
  const isLastJob = job?.prefix === path && !job.by && Date.parse(job.to) === Date.parse(time);
  // Each preview has a number of its own. With 0, the latest job is shown instead.
  const [attempt, setAttempt] = useState(time && !isRunning(job) && !isLastJob ? 1 : 0);
  const [chosen, setChosen] = useState({ time, source: backup?.destination ?? AUTOMATIC });
  const edit = (fields) => {
    setChosen({ ...chosen, ...fields });
    setAttempt(0);
  };
  const from = backup?.bucket ?? bucket.id;
  const withVersions = keepsVersions(bucket) && from === bucket.id && !scope.key;
  const sources = useSources({ status, bucketId: from, withVersions, chosen: chosen.source });
  const requestTo = (destination) => {
    const request = { bucketId: bucket.id, ...scope, to: new Date(chosen.time).toISOString() };
    if (!destination) return { ...request, originals: true, keepNew: !chosen.removes };
    const when = localTime(Date.now()).replaceAll(":", ".");
    const mode = keepsVersions(bucket)
      ? { keepReplaced: true }
      : { newFolder: t("rewind.folder", { when }) };
    return { ...request, ...mode, destination, bucket: from, history: true };
  };
  const report = (shown) => html`<${RestoreReport} job=${shown} ...${{ sources, close }} />
    ${!isRunning(shown) && check?.(shown)}`;
  if (isRunning(job)) return html`<div class="stack">${report(job)}</div>`;

  const removal = html`<${Check} label=${t("rewind.remove")} hint=${t("rewind.remove_hint")}
    checked=${chosen.removes} onChange=${({ target }) => edit({ removes: target.checked })} />`;
  const hasOptions = sources.destinations.length > 0 || sources.used.includes(VERSIONS);
  const preview = html`<${Preview} key=${attempt} ...${{ sources, requestTo, report, outcome }}
    removes=${chosen.removes} onStarted=${() => reload().then(() => setAttempt(0))} />`;
  return html`<div class="stack tight">
    <form class="go-back" onSubmit=${withFields(() => setAttempt(attempt + 1))}>
      <p>${t("rewind.hint", { name: sanitizeName(`${titleOf(bucket)}/${path}`.replace(/\/$/, "")) })}</p>
      <${TimeField} time=${chosen.time} choose=${(typed) => edit({ time: typed })} required />
      <button class="button ${attempt ? "" : "primary"}">${t("rewind.preview")}</button>
      ${
        hasOptions &&
        html`<${MoreOptions}>
        <${SourceChoice} sources=${sources} choose=${(source) => edit({ source })} />
        ${sources.used.includes(VERSIONS) && removal}<//>`
      }</form>
    ${attempt ? preview : job && [report(job), outcome?.(job)]}</div>`;
}
