// The progress and the outcome of replacing or removing a disk.
import { onNode, request } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { DialogButton, Password } from "../../parts/dialog.js";
import { Job } from "../../parts/job.js";
import { LostFiles } from "../../parts/health.js";
import { Notice } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { bytes, number, serverText, t } from "../../texts.js";
import { html } from "../../view.js";

const isRunning = (report) => ["running", "waiting"].includes(report?.state);

function progressOf(report) {
  const { phase, bytesDone, bytesTotal, healedBlocks, unreadableBlocks, error } = report;
  const [done, total, format] =
    phase === "healing" ? [healedBlocks, unreadableBlocks, number] : [bytesDone, bytesTotal, bytes];
  return {
    label: t(`replace.${phase}`),
    share: total ? done / total : undefined,
    text: t("replace.copied", { done: format(done), total: format(total) }),
    warning: error && serverText(error),
  };
}

function boxProgress({ step, awaited, percent, report }, isOffline) {
  if (awaited) return { label: t("replace.awaited", { path: awaited }) };
  if (step === "prepare" && percent !== null)
    return { label: t("replace.copying_metadata"), share: percent / 100 };
  if (step === "prepare") return { label: t("replace.stopping") };
  if (isOffline) return { label: t("replace.starting") };
  return isRunning(report)
    ? progressOf(report)
    : { label: t(step === "empty" ? "replace.copying" : "replace.releasing") };
}

/** The job of this appliance, from its request to the unmounted disk. */
export function BoxJob({ job, isOffline, reload }) {
  const { plan, state, report } = job;
  const path = plan.disk;
  const progress = state === "running" && boxProgress(job, isOffline);
  const cancel = progress &&
    !(job.is_canceled || report?.gone || job.step === "release") && {
      label: t("replace.cancel"),
      question: t("replace.cancel_question"),
      run: () => request("/api/box/disk-job/cancel", { body: {} }).then(reload),
    };
  const dismiss = () => reloadAfter(request("/api/box/disk-job", { method: "DELETE" }), reload);
  const stuck = job.step === "empty" && job.awaited ? { disk: plan.data, state: "waiting" } : null;
  const hasMoved = plan.metadata && job.step !== "prepare" && !job.has_gone_back;
  return html`<section class="card stack">
    <div>
      <h2>${t(plan.target ? "replace.replacement" : "replace.removal")}</h2>
      <p class="mono">${path}</p>
    </div>
    <${Job}
      status=${progress && progress.label}
      progress=${progress}
      error=${job.failure && t("replace.failed", { path, why: job.failure })}
      cancel=${cancel}
      actions=${
        progress
          ? html`<${GiveUp} node="self" report=${stuck ?? report} reload=${reload} />`
          : html`<${AsyncButton} class="button small" run=${dismiss}>${t("close")}<//>`
      }
    >
      ${progress && html`<p class="hint">${t("job.wait")}</p>`}
      ${state === "finished" && report && html`<${Losses} report=${report} />`}
      ${state === "finished" && html`<p>${t("replace.adjust_limit")}</p>`}
      ${hasMoved && html`<p>${t("replace.metadata_moved", { path: plan.new_metadata })}</p>`}
      ${job.needs_consent && html`<p><a class="button" href="/maintenance/retry">${t("replace.retry")}</a></p>`}
      ${!job.has_gone_back && html`<${Unreadable} job=${job} />`}
      ${
        hasMoved &&
        job.unmarked[plan.metadata] &&
        html`<${Notice} kind="warn">${t("replace.unmarked")}<//>`
      }
      ${!progress && html`<${Ending} sentences=${job.ending} />`}
    <//>
  </section>`;
}

/** Shows `DiskJob.ending`, which the command prints too. */
function Ending({ sentences }) {
  const isGood = ["replace.unused", "replace.unplug", "replace.unmount"].includes(
    sentences.at(-1)[0],
  );
  const text = sentences.map(([key, path]) => t(key, { path })).join(" ");
  return html`<${Notice} kind=${isGood ? "good" : "warn"}>${text}<//>`;
}

function Unreadable({ job: { lost, unreadable } }) {
  const paths = lost.length ? lost : unreadable;
  if (!paths.length) return null;
  const text = t(lost.length ? "replace.lost_metadata" : "replace.unreadable");
  return html`<${Notice} kind=${lost.length ? "bad" : "warn"}>${text}<//>
    <details>
      <summary>${t("job.details")}</summary>
      ${paths.map((path) => html`<p key=${path} class="mono small-text">${path}</p>`)}
    </details>`;
}

function Losses({ report }) {
  const { healedBlocks, lostBlocks, lostFiles, lostFileCount } = report;
  return html`${healedBlocks > 0 && html`<p>${t("replace.healed", { count: number(healedBlocks) })}</p>`}
  ${(lostFileCount > 0 || lostBlocks > 0) && html`<${Notice} kind="bad">${t("replace.lost")}<//>`}
  ${lostFileCount > 0 && html`<${LostFiles} names=${lostFiles} total=${lostFileCount} />`}`;
}

/** A node's job that no appliance follows. */
export function NodeJob({ node, report, reload }) {
  if (report.state === "finished") {
    const { path, stillUsed, canUnplug, gone, error } = report;
    const sentences = [
      ["replace.unused", path],
      ...stillUsed.map((each) => [`replace.holds_${each.role}`, each.path]),
    ];
    if (error || (canUnplug && !gone))
      sentences.push([error ? "replace.keep" : "replace.unmount", path]);
    return html`<${Losses} report=${report} /><${Ending} sentences=${sentences} />`;
  }
  if (!isRunning(report)) return null;
  const progress = progressOf(report);
  const cancel = !report.gone && {
    label: t("replace.cancel"),
    question: t("replace.cancel_question"),
    run: () => onNode(node, "CancelDiskJob", { disk: report.disk }).then(reload),
  };
  const actions = html`<${GiveUp} node=${node} report=${report} reload=${reload} />`;
  return html`<${Job} status=${progress.label} progress=${progress} cancel=${cancel} actions=${actions} />`;
}

/** For a disk that fails altogether while it is being emptied. */
function GiveUp({ node, report, reload }) {
  if (report?.state !== "waiting" || report.phase === "healing") return null;
  const submit = ({ password }) =>
    onNode(node, "RemoveDisk", { disk: report.disk, gone: true }, password).then(reload);
  return html`<${DialogButton} label=${t("replace.give_up")} kind="small" danger submit=${submit}>
    <p>${t("replace.gone_intro")}</p>
    <${Password} />
  <//>`;
}
