// The steps of an Undo, which brings back what one device or person deleted or overwrote.
import { useQuery } from "../../../api.js";
import { Check, withFields } from "../../../parts/dialog.js";
import { MoreOptions } from "../../../parts/folded.js";
import { Job } from "../../../parts/job.js";
import { ErrorNotice, Notice, Spinner } from "../../../parts/status.js";
import { date, sanitizeName, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { titleOf } from "../name.js";
import { Days } from "./days.js";
import { SourceChoice, TimeField, useSources } from "./dialog.js";
import { Preview, SourceAdvice, warn } from "./preview.js";
import { RestoreReport, searchProgress } from "./report.js";
import { AUTOMATIC, VERSIONS, isRunning, mayLackVersions, previewAll } from "./sources.js";

/** Without a chosen time, the request covers the bucket's whole history. */
function undoRequest(bucket, author, chosen, destination) {
  const created = Date.parse(bucket.created);
  const since = chosen.time ? Math.max(created, Date.parse(chosen.time)) : created;
  const request = {
    bucketId: bucket.id,
    by: author.by,
    prefix: author.folder,
    to: new Date(since).toISOString(),
    includeSuspect: Boolean(chosen.includesSuspect),
    utcOffsetMinutes: -new Date().getTimezoneOffset(),
  };
  if (!destination) return { ...request, keepNew: !chosen.removes };
  return { ...request, destination, bucket: bucket.id, history: true, keepReplaced: true };
}

/**
 * The steps for a `RestoreDialog`. `author` is {by, name, folder}, where the folder limits the changes
 * that have no recorded author. The `alert` is optional, and comes with an `outcome` as in `GoBackSteps`,
 * and with `goBack()`, which switches to going back by folder and time.
 */
export function UndoSteps({ bucket, status, job, reload, close, author, alert, outcome, goBack }) {
  const alertTime = alert?.before;
  const ownJob = job?.by === author.by ? job : null;
  const [chosen, setChosen] = useState({
    time: isRunning(ownJob) ? ownJob.to : alertTime,
    source: AUTOMATIC,
  });
  // The step is "editing", "preview" or "result". Each preview has a number of its own.
  const [step, setStep] = useState(isRunning(ownJob) ? "result" : "preview");
  const [attempt, setAttempt] = useState(0);
  // The days of the last preview stay on the screen while the next one runs.
  const [previewed, setPreviewed] = useState(null);
  const [showsOptions, setShowsOptions] = useState(false);
  const showDays = showsOptions ? null : () => setShowsOptions(true);
  const sources = useSources({
    status,
    bucketId: bucket.id,
    withVersions: true,
    chosen: chosen.source,
  });
  const withDays = step === "result" ? ownJob : previewed;
  const edit = (fields) => {
    setChosen({ ...chosen, ...fields });
    setPreviewed(withDays);
    setStep("editing");
  };
  const previewWith = (fields) => {
    edit(fields);
    setAttempt(attempt + 1);
    setStep("preview");
  };
  const requestTo = (destination) => undoRequest(bucket, author, chosen, destination);
  const report = (shown) => html`<${RestoreReport} job=${shown} ...${{ sources, close }} />
    ${!isRunning(shown) && html`<${Advice} job=${shown} ...${{ alert, chosen, previewWith, showDays }} />`}
    ${mayNeedOlderBackup(shown, sources) && html`<${OlderBackup} goBack=${goBack} />`}`;
  if (isRunning(job))
    return html`<div class="stack">${!ownJob && warn(t("undo.busy"))}${report(job)}</div>`;

  const shared = { key: attempt, sources, requestTo, onPreviewed: setPreviewed };
  const preview = chosen.time
    ? html`<${Preview} ...${shared} ...${{ report, outcome }} removes=${chosen.removes}
        onStarted=${() => reload().then(() => setStep("result"))} />`
    : html`<${DaySearch} ...${shared} />`;
  const removal = html`<${Check} label=${t("undo.remove", author)} hint=${t("undo.remove_hint")}
    checked=${chosen.removes} onChange=${({ target }) => previewWith({ removes: target.checked })} />`;
  const chooseDay = (time) => previewWith({ time });
  // An alert knows when the damage began. Without one, the day is the dialog's only question.
  const days =
    withDays &&
    html`<${Days} job=${withDays} time=${chosen.time} alertTime=${alertTime}
    choose=${chooseDay} />`;
  return html`<div class="stack tight">
    <p>${t("undo.hint", { name: author.name, place: sanitizeName(titleOf(bucket)) })}</p>
    ${!alert && days}
    <${ExpiredDays} since=${alert?.expiredSince} time=${chosen.time} choose=${chooseDay} />
    <form key="options" class="go-back undo-options" onSubmit=${withFields(() => previewWith({}))}>
      <${MoreOptions} isOpen=${showsOptions} setOpen=${setShowsOptions}>${alert && days}
        <${TimeField} key=${attempt} time=${chosen.time} choose=${(time) => edit({ time })} />
        <${SourceChoice} sources=${sources} choose=${(source) => previewWith({ source })} />
        ${sources.used.includes(VERSIONS) && removal}<//>
      <button class="button small">${t("rewind.preview")}</button></form>
    ${step === "preview" && preview}
    ${step === "result" && ownJob && [report(ownJob), outcome?.(ownJob)]}</div>`;
}

/** Offers the author's changes before the alert that only a backup can still have. */
function ExpiredDays({ since, time, choose }) {
  if (!since || Date.parse(time) <= Date.parse(since)) return null;
  const button = html`<button class="button small" onClick=${() => choose(since)}>
    ${t("undo.include_expired")}</button>`;
  return html`<${Notice} kind="warn" action=${button}>${t("undo.expired", { when: date(since) })}<//>`;
}

/** What the user may want to change after a preview or an Undo. */
function Advice({ job, alert, chosen, previewWith, showDays }) {
  const isLate = alert && Date.parse(job.to) > Date.parse(alert.firstAt);
  const hasEarlier = alert && job.preview && job.earlier > 0;
  const offersSuspect = job.suspect.objects > 0 || (job.preview && chosen.includesSuspect);
  const suspect = html`<${Check} label=${t("undo.include_suspect")} hint=${t("undo.include_suspect_hint")}
    checked=${chosen.includesSuspect} onChange=${({ target }) => previewWith({ includesSuspect: target.checked })} />`;
  const button =
    showDays &&
    html`<button class="button small" onClick=${showDays}>${t("undo.show_days")}</button>`;
  return html`${offersSuspect && suspect}
    ${
      hasEarlier &&
      html`<${Notice} kind="warn" action=${button}>
      ${t(isLate ? "undo.too_late" : "undo.earlier", { n: job.earlier })}<//>`
    }`;
}

function mayNeedOlderBackup(job, sources) {
  if (isRunning(job) || !sources.destinations.length) return false;
  return mayLackVersions(job) || job.gone.objects > 0;
}

/** A backup from before the damage has the files, but no record of who changed them afterwards. */
function OlderBackup({ goBack }) {
  const button = html`<button class="button small" onClick=${goBack}>${t("rewind.title")}</button>`;
  return html`<${Notice} kind="warn" action=${goBack && button}>${t("undo.older_backup")}<//>`;
}

/** Finds the days while no time is chosen. Its preview covers ordinary work, so it can't be confirmed. */
function DaySearch({ sources, requestTo, onPreviewed }) {
  const [running, setRunning] = useState(null);
  const { data: job, error } = useQuery(async (signal) => {
    const [found] = await previewAll([requestTo(sources.used[0])], signal, setRunning);
    if (!signal.aborted) onPreviewed(found.state === "finished" ? found : null);
    return found;
  }, []);
  if (error) return html`<${ErrorNotice} error=${error} />`;
  if (!job)
    return running ? html`<${Job} progress=${searchProgress(running)} />` : html`<${Spinner} />`;
  if (job.state !== "finished") return html`<${SourceAdvice} tried=${[job]} sources=${sources} />`;
  const hasOtherSource = !job.destination && sources.used.length > 1;
  return html`<${Notice}>${t(job.days.length ? "undo.choose" : "undo.no_days")}
    ${" "}${hasOtherSource && t("undo.older_days")}<//>`;
}
