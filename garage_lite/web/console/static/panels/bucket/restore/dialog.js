// "Go back in time": the choice of a time, a preview, a confirmation, and then the progress.
import { read, useQuery } from "../../../api.js";
import { nodeName } from "../../../cluster.js";
import { announceChange } from "../../../folder-jobs.js";
import { Check, Dialog, Field, Form, Password, withFields } from "../../../parts/dialog.js";
import { useJobs } from "../../../parts/job.js";
import { Choice } from "../../../parts/list.js";
import { ErrorNotice, Notice, QueryResult, Spinner } from "../../../parts/status.js";
import { loadStyle } from "../../../photos/dom.js";
import { dateTime, sanitizeName, t } from "../../../texts.js";
import { user } from "../../../user.js";
import { html, useEffect, useState } from "../../../view.js";
import {
  fetchStatus,
  namesOf,
  titleOf as backupTitle,
  usePlaces,
} from "../../settings/backup/summary.js";
import { zoneHint } from "../bucket-job.js";
import { titleOf } from "../name.js";
import { RestoreReport } from "./report.js";
import {
  backupsOf,
  hasWarning,
  isRunning,
  isUsable,
  listJobs,
  previewAll,
  reaches,
  start,
} from "./sources.js";

const STYLE = new URL("./dialog.css", import.meta.url).href;
const [AUTOMATIC, VERSIONS] = ["automatic", ""];
/** Swedish dates have the form "2027-01-31 18:30:00". */
const localTime = (when) => new Date(when).toLocaleString("sv");
const warn = (text) => html`<${Notice} kind="warn">${text}<//>`;

async function latestJob(bucketId) {
  const ofBackups = user.administrator ? await listJobs(bucketId, true) : [];
  const jobs = [...ofBackups, ...(await listJobs(bucketId))].filter((job) => !job.preview);
  jobs.sort((a, b) => Date.parse(b.startedAt) - Date.parse(a.startedAt));
  return jobs.find(isRunning) ?? jobs[0] ?? null;
}

/**
 * `scope` is {prefix} or {key}. The others are optional: `time` is filled in, `backup` is the
 * {destination, bucket} to read, and `outcome(job)` renders what follows a job or an empty preview.
 * `check(job)` renders advice about a job or a preview that has ended.
 */
export function GoBack({ bucketId: id, children, ...props }) {
  const load = () =>
    Promise.all([
      read("GetBucketInfo", { id }),
      user.administrator ? fetchStatus() : null,
      loadStyle(STYLE),
    ]);
  const result = useQuery(load, [id]);
  const jobs = useJobs(() => latestJob(id), [id], isRunning);
  const steps = ([bucket, status]) => html`<${QueryResult} result=${jobs}>
    ${(job) => html`<${Steps} ...${{ ...props, bucket, status, job }} reload=${jobs.reload} />`}<//>`;
  return html`<${Dialog} title=${t("rewind.title")} close=${props.close} wide>
    ${children}
    ${result.error?.status === 404 ? warn(t("rewind.no_bucket")) : html`<${QueryResult} result=${result}>${steps}<//>`}
    <div class="actions"><button class="button" onClick=${props.close}>${t("close")}</button></div><//>`;
}

function Steps({ bucket, status, job, reload, scope, time, backup, outcome, check, close }) {
  const [path, running, destinations] = [
    scope.key ?? scope.prefix,
    isRunning(job),
    status?.destinations ?? [],
  ];
  const isLastJob = job?.prefix === path && Date.parse(job.to) === Date.parse(time);
  const [attempt, setAttempt] = useState(time && !running && !isLastJob ? 1 : 0);
  // The field has no milliseconds, so the given time applies until it is edited.
  const [chosen, setChosen] = useState({ time, source: backup?.destination ?? AUTOMATIC });
  const edit = (fields) => {
    setChosen({ ...chosen, ...fields });
    setAttempt(0);
  };
  useEffect(() => void (job && !running && announceChange(bucket.id)), [job?.id, running]);
  const places = usePlaces(status);
  const titles = new Map(
    destinations.map((each) => [each.destination, backupTitle(each, places[each.destination])]),
  );
  const sourceName = (address) =>
    address ? t("rewind.backup", { name: titles.get(address) ?? address }) : t("rewind.versions");
  const [from, hasVersions] = [backup?.bucket ?? bucket.id, bucket.versioning === "Enabled"];
  const own = hasVersions && from === bucket.id && !scope.key ? [VERSIONS] : [];
  const used =
    chosen.source === AUTOMATIC ? [...own, ...backupsOf(from, destinations)] : [chosen.source];
  const requestTo = (destination) => {
    const request = { bucketId: bucket.id, ...scope, to: new Date(chosen.time).toISOString() };
    if (!destination) return { ...request, originals: true, keepNew: !chosen.removes };
    const when = localTime(Date.now()).replaceAll(":", ".");
    const mode = hasVersions ? { keepReplaced: true } : { newFolder: t("rewind.folder", { when }) };
    return { ...request, ...mode, destination, bucket: from, history: true };
  };
  const report = (shown) => html`<${RestoreReport} job=${shown} ...${{ sourceName, close }} />
    ${!isRunning(shown) && check?.(shown)}`;
  if (running) return html`<div class="stack">${report(job)}</div>`;
  const choice = html`<${Choice} label=${t("rewind.source")} name="source" value=${chosen.source}
    before=${[{ value: AUTOMATIC, text: t("rewind.automatic") }]} setValue=${(source) => edit({ source })}
    options=${[...own, ...titles.keys()].map((value) => ({ value, text: sourceName(value) }))} />`;
  const removal = html`<${Check} label=${t("rewind.remove")} hint=${t("rewind.remove_hint")}
    checked=${chosen.removes} onChange=${({ target }) => edit({ removes: target.checked })} />`;
  const preview = html`<${Preview} key=${attempt} ...${{ used, requestTo, destinations, sourceName, report, outcome }}
    removes=${chosen.removes} started=${() => reload().then(() => setAttempt(0))} />`;
  return html`<div class="stack tight"><form class="go-back" onSubmit=${withFields(() => setAttempt(attempt + 1))}>
      <p>${t("rewind.hint", { name: sanitizeName(`${titleOf(bucket)}/${path}`.replace(/\/$/, "")) })}</p>
      <${Field} label=${t("rewind.to")} hint=${zoneHint()} name="rewind-to" type="datetime-local" step="1" required
        defaultValue=${chosen.time && localTime(chosen.time)} onInput=${({ target }) => edit({ time: target.value })} />
      ${titles.size > 0 && choice}${used.includes(VERSIONS) && removal}
      <div class="actions"><button class="button">${t("rewind.preview")}</button></div></form>
    ${attempt ? preview : job && [report(job), outcome?.(job)]}</div>`;
}

function Preview({ used, requestTo, destinations, sourceName, report, outcome, removes, started }) {
  const [running, show] = useState(null);
  const { data: tried, error } = useQuery(
    (signal) => previewAll(used.map(requestTo), signal, show),
    [],
  );
  if (error) return html`<${ErrorNotice} error=${error} />`;
  if (!tried) return running ? report(running) : html`<${Spinner} />`;
  const best = tried.find(isUsable);
  const advice = (job) => {
    const name = sourceName(job.destination);
    const { kind, rotation, lastGood } =
      destinations.find((each) => each.destination === job.destination) ?? {};
    // The name of a disk is known only while it is connected.
    const last = lastGood && t("backup.last_good", { when: dateTime(lastGood.madeAt) });
    if (kind === "folder" && hasWarning(job, "unreachable"))
      return warn([t(rotation ? "rewind.connect_rotated" : "rewind.connect", { name }), " ", last]);
    if (!isUsable(job))
      return warn(t("rewind.unusable", { name, why: job.error ?? t("rewind.canceled") }));
    return rotation && warn(t("rewind.other_disk", { name }));
  };
  const elsewhere = user.administrator
    ? user.inCluster && html`<${OtherBoxes} />`
    : warn(t("rewind.ask"));
  const submit = ({ password }) => start(best.request, password).then(started);
  const form = html`<${Form} action=${t("rewind.confirm")} danger=${best?.deleted?.objects} submit=${submit}>
    ${best?.destination && best.prefix && html`<p class="soft">${t("rewind.moved_out")}</p>`}
    ${removes && best?.destination && warn(t("rewind.removes_nothing"))}<${Password} autofocus=${false} /><//>`;
  const nothing =
    tried.every(isUsable) && html`${best && html`<p>${t("rewind.nothing")}</p>`}${outcome?.()}`;
  return html`${!used.length && warn(t(user.administrator ? "rewind.no_source" : "rewind.off"))}
    ${!tried.some(reaches) && [...tried.map(advice), elsewhere]}
    ${best && report(best)}${best?.restored.objects || best?.deleted?.objects ? form : nothing}`;
}

/** Only the box that makes a backup can read it. */
function OtherBoxes() {
  const load = () => Promise.all(["self", "*"].map((node) => read("GetNodeInfo", { node })));
  return html`<${QueryResult} result=${useQuery(load, [])}>${([self, all]) => {
    const others = Object.values(all.success).filter(({ nodeId }) => !self.success[nodeId]);
    const boxes = others
      .filter((each) => each.hasBackups)
      .map((each) => ({ name: nodeName(each) }));
    if (boxes.length) return warn(t("rewind.other_box", { names: namesOf(boxes) }));
    const isUnknown =
      Object.keys(all.error).length || others.some((each) => !("hasBackups" in each));
    return isUnknown && warn(t("rewind.unknown_box"));
  }}<//>`;
}
