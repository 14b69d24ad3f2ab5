// The report of a restore or of its preview.
import { change } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { ErrorNotice } from "../../../parts/status.js";
import { to } from "../../../router.js";
import { dateTime, sanitizeName, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { progressOf } from "../../settings/backup/summary.js";
import { Report, Tally, withZone } from "../bucket-job.js";
import { cancel, isRunning } from "./sources.js";

export const folderOf = ({ prefix }) => prefix.replace(/[^/]*$/, "");

function shownProgress(job) {
  const waiting = job.waitingFor && t("restore.waiting", { why: job.waitingFor });
  const warning = job.isPaused ? t("retrieve.paused") : waiting;
  return { ...progressOf({ progress: { ...job, phase: "restore" } }), warning };
}

export function RestoreReport({ job, sourceName, close }) {
  const { destination, preview, newFolder, isPaused } = job;
  const [error, setError] = useState(null);
  const attempt = (work) => work.then(() => setError(null), setError);
  const pause = () =>
    attempt(change(isPaused ? "ResumeBackup" : "PauseBackup", undefined, { destination }));
  const isActive = isRunning(job) && !preview;
  const actions = html`<${AsyncButton} class="button small" run=${pause}>
    ${t(isPaused ? "destination.resume" : "destination.pause")}<//>`;
  const tally = (text, counted) =>
    counted?.objects > 0 && html`<${Tally} text=${text} tally=${counted} shown=${3} />`;
  const scope = { prefix: sanitizeName(job.prefix), when: withZone(job.to) };
  const at = folderOf(job) + (newFolder ? `${newFolder}/` : "");
  const link = html`<a href=${to("buckets", job.bucketId, "files", { at })} onClick=${close}>${t("rewind.open")}</a>`;
  return html`<${Report} job=${job} title=${t(job.prefix ? "rewind.prefix_at" : "rewind.bucket_at", scope)}
    texts="rewind" unlisted=${job.notSent?.objects}
    cancel=${isActive && { label: t("rewind.stop"), run: () => attempt(cancel(job)) }}
    ...${isActive && destination && { actions, progress: shownProgress(job) }}>
    <p>${t("rewind.uses", { name: sourceName(destination) })}
      ${" "}${!preview && t("rewind.started", { when: dateTime(job.startedAt) })}
      ${" "}${isActive && t("rewind.continues")}</p>
    ${tally(preview ? "rewind.to_restore" : "rewind.restored", job.restored)}
    ${tally(newFolder ? "rewind.differ" : "rewind.replaced", job.replaced)}
    ${tally(preview ? "rewind.to_delete" : "rewind.deleted", job.deleted)}
    ${tally("retrieve.kept", job.kept)}${tally("retrieve.not_sent_count", job.notSent)}
    ${job.namesFile && html`<p class="soft small-text">${t("retrieve.names_file", { path: job.namesFile })}</p>`}
    ${newFolder && job.restored.objects > 0 && html`<p>${t("rewind.into_folder", { name: sanitizeName(at) })}</p>`}
    ${!preview && job.restored.objects > 0 && link}<${ErrorNotice} error=${error} /><//>`;
}
