// The report of a restore or of its preview.
import { change } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { ErrorNotice, Notice } from "../../../parts/status.js";
import { to } from "../../../router.js";
import { dateTime, percent, sanitizeName, t } from "../../../texts.js";
import { user } from "../../../user.js";
import { html, useState } from "../../../view.js";
import { progressOf } from "../../settings/backup/summary.js";
import { Report, Tally, withZone } from "../bucket-job.js";
import { cancel, isRunning } from "./sources.js";

const EXAMPLES = 3;
const LEAD_EXAMPLES = 10;

export const folderOf = ({ prefix }) => prefix.replace(/[^/]*$/, "");

/** Whether there are files that do not come back. */
export const leavesOut = ({ failed, elsewhere, suspect, gone }) =>
  failed > 0 || [elsewhere, suspect, gone].some((tally) => tally?.objects > 0);

/** The total is an estimate, so there is no share once it has been reached. */
export function searchProgress({ phase, scanned, expected }) {
  const label = t(`rewind.phase_${phase ?? "folder"}`);
  if (!scanned) return { label, text: label };
  if (scanned >= expected)
    return { label, text: `${label} · ${t("rewind.scanned", { n: scanned })}` };
  const share = scanned / expected;
  return { label, share, text: `${label} · ${percent(share)}` };
}

function shownProgress(job) {
  if (job.preview || !job.destination) return searchProgress(job);
  const waiting = job.waitingFor && t("restore.waiting", { why: job.waitingFor });
  const warning = job.isPaused ? t("retrieve.paused") : waiting;
  if (!job.totalBytes) return { ...searchProgress(job), warning };
  return { ...progressOf({ progress: { ...job, phase: "restore" } }), warning };
}

function titleOf({ by, prefix, to: time }) {
  const values = { prefix: sanitizeName(prefix), when: withZone(time) };
  if (by) return t("undo.since", values);
  return t(prefix ? "rewind.prefix_at" : "rewind.bucket_at", values);
}

function Replaced({ job: { by, newFolder, replaced } }) {
  if (!replaced?.objects) return null;
  if (by) return html`<p>${t("undo.replaced", { n: replaced.objects })}</p>`;
  return html`<${Tally} text=${newFolder ? "rewind.differ" : "rewind.replaced"} tally=${replaced} shown=${EXAMPLES} />`;
}

function adviceForGone(job, sources) {
  if (!user.administrator) return t("rewind.ask");
  if (job.destination || !sources.destinations.length) return t("rewind.gone_other_copy");
  return t("rewind.gone_backup");
}

/** The files that need the user's attention, each kind with what can be done about it. */
function Exceptions({ job, sources }) {
  const notice = (text, tally, advice) =>
    tally?.objects > 0 &&
    html`<${Notice} kind="warn"><${Tally} text=${text} tally=${tally} shown=${EXAMPLES} /><p>${advice}</p><//>`;
  const assumption = t(job.prefix ? "undo.assumed_folder" : "undo.assumed_bucket", {
    name: sanitizeName(job.prefix),
  });
  return html`
    ${notice("undo.unattributed", job.unattributed, assumption)}
    ${notice("rewind.elsewhere", job.elsewhere, t("rewind.elsewhere_advice"))}
    ${notice("rewind.gone", job.gone, adviceForGone(job, sources))}
    ${notice("undo.suspect", job.suspect, t("undo.suspect_why"))}`;
}

export function RestoreReport({ job, sources, close }) {
  const { destination, preview, newFolder, isPaused } = job;
  const [error, setError] = useState(null);
  const attempt = (work) => work.then(() => setError(null), setError);
  const pause = () =>
    attempt(change(isPaused ? "ResumeBackup" : "PauseBackup", undefined, { destination }));
  const isActive = isRunning(job) && !preview;
  const actions = html`<${AsyncButton} class="button small" run=${pause}>
    ${t(isPaused ? "destination.resume" : "destination.pause")}<//>`;
  const tally = (text, counted) =>
    counted?.objects > 0 && html`<${Tally} text=${text} tally=${counted} shown=${EXAMPLES} />`;
  const restored = html`<${Tally} text=${preview ? "rewind.to_restore" : "rewind.restored"} tally=${job.restored}
    shown=${LEAD_EXAMPLES} />`;
  const lead = job.restored?.objects > 0 && html`<div class="restore-lead">${restored}</div>`;
  const at = folderOf(job) + (newFolder ? `${newFolder}/` : "");
  const link = html`<a href=${to("buckets", job.bucketId, "files", { at })} onClick=${close}>${t("rewind.open")}</a>`;
  return html`<${Report} job=${job} lead=${lead} isIncomplete=${leavesOut(job)}
    texts="rewind" unlisted=${job.notSent?.objects}
    cancel=${isActive && { label: t("rewind.stop"), run: () => attempt(cancel(job)) }}
    actions=${isActive && destination && actions} progress=${isRunning(job) && shownProgress(job)}>
    <${Replaced} job=${job} />
    ${tally("rewind.beside", job.beside)}
    ${tally(preview ? "rewind.to_delete" : "rewind.deleted", job.deleted)}
    ${tally("retrieve.kept", job.kept)}${tally("retrieve.not_sent_count", job.notSent)}
    <${Exceptions} job=${job} sources=${sources} />
    ${job.namesFile && html`<p class="soft small-text">${t("retrieve.names_file", { path: job.namesFile })}</p>`}
    ${newFolder && job.restored.objects > 0 && html`<p>${t("rewind.into_folder", { name: sanitizeName(at) })}</p>`}
    <p class="soft small-text"><span>${titleOf(job)}</span>. ${t("rewind.uses", { name: sources.nameOf(destination) })}
      ${" "}${!preview && t("rewind.started", { when: dateTime(job.startedAt) })}
      ${" "}${isActive && t("rewind.continues")}</p>
    ${!preview && job.restored.objects > 0 && link}<${ErrorNotice} error=${error} /><//>`;
}
