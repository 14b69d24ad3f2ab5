// The scheduled backups: each destination with its state, its history and its actions.
import { change, read, request, useQuery } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { FormDialog, Password } from "../../../parts/dialog.js";
import { Job, useJobs } from "../../../parts/job.js";
import { openMenu } from "../../../parts/menu.js";
import { Notice, QueryResult, Tag } from "../../../parts/status.js";
import { reloadAfter } from "../../../parts/toasts.js";
import { parseRoute, to } from "../../../router.js";
import { dateTime, duration, sanitizeName, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { AddDialog } from "./add.js";
import { Checked } from "./checked.js";
import { History, SettingsDialog } from "./history.js";
import { PassphraseDialog } from "./passphrase.js";
import { BucketsDialog, PlanNotices } from "./plan.js";
import { RecoverySheet } from "./sheet.js";
import { fetchStatus, LastGood, progressOf, titleOf, usePlaces } from "./summary.js";
import { TrialRestore } from "./trial.js";

export function Backup() {
  const result = useJobs(fetchStatus);
  const places = usePlaces(result.data);
  const { data: layout } = useQuery(() => read("GetClusterLayout"), []);
  const suggested = parseRoute().query.get("disk");
  const [isAdding, setAdding] = useState(suggested !== null);
  const closeAdding = () => {
    if (suggested !== null) history.replaceState(null, "", to("settings", "backups"));
    setAdding(false);
  };
  const [dialog, setDialog] = useState(null);
  const chosen = result.data?.destinations.find(({ destination }) => destination === dialog?.destination);
  const added = async ({ destination, sheet }) => {
    await result.reload();
    if (sheet) setDialog({ name: "sheet", destination, sheet });
  };
  const ChosenDialog = chosen && !isAdding && DIALOGS[dialog.name];
  return html`<section class="card stack"><div><h2>${t("backup.title")}</h2>
    <p class="hint">${t(layout?.roles.length > 1 ? "destination.cluster_hint" : "backup.hint")} <a href="/manual/guide/keep-safe" target="_blank">${t("backup.guide")}</a></p></div>
    <${QueryResult} result=${result}>${({ destinations, lastGood, isTrialRestore, unavailableReason }) => html`<div class="stack">
      ${isTrialRestore && html`<${TrialRestore} />`}
      ${!isTrialRestore && unavailableReason && html`<${Notice} kind="warn">${t("destination.unavailable", { why: unavailableReason })}<//>`}
      ${destinations.map((each) => html`<${Destination} key=${each.destination} entry=${each} place=${places[each.destination]} reload=${result.reload}
        open=${(name) => setDialog({ name, destination: each.destination })} />`)}
      ${!destinations.length && html`<${LastGood} lastGood=${lastGood} /><p class="soft">${t("backup.off")}</p>
        ${lastGood && html`<p class="soft">${t("backup.last_in")} <span class="mono">${sanitizeName(lastGood.folder)}</span></p>`}`}
      <div class=${destinations.length ? "stack transfer" : ""}>
        ${destinations.length > 0 && destinations.every(({ kind }) => kind === "folder") && html`<p class="hint">${t("destination.only_here")}</p>`}
        <div><button class="button ${destinations.length ? "" : "primary"}" onClick=${() => setAdding(true)}>${t(destinations.length ? "destination.add" : "backup.set_up")}</button></div></div></div>`}<//>
    ${isAdding && html`<${AddDialog} suggested=${suggested} close=${closeAdding} added=${added} />`}
    ${ChosenDialog && html`<${ChosenDialog} entry=${chosen} title=${titleOf(chosen, places[chosen.destination])} dialog=${dialog}
      close=${() => setDialog(null)} reload=${result.reload} />`}</section>`;
}

const isIdle = ({ rotation, state }) => !rotation?.isAway && state === "idle";

function Destination({ entry, place, open, reload }) {
  const { destination, lastError, lastVerification, isEncrypted, waiting } = entry;
  const start = (operation) => () => reloadAfter(change(operation, undefined, { destination }), reload);
  const opener = (name, text) => html`<button key=${name} class="button small" onClick=${() => open(name)}>${text}</button>`;
  const isPaused = entry.state === "paused";
  const mayRun = isIdle(entry) || (entry.state === "verifying" && !entry.isRunRequested);
  const needsForce = lastError?.messageCode === "backup.needs_force";  // The verified backup may be gone.
  const verdict = lastVerification?.error ? "backup.verify_failed" : lastVerification?.isSample ? "destination.sampled" : "backup.verified";
  return html`<article class="stack transfer" aria-label=${sanitizeName(destination)}>
    <div><div class="spread"><h3>${titleOf(entry, place)}</h3>
      <${Tag} kind=${isEncrypted ? "good" : ""}>${t(isEncrypted ? "destination.encrypted" : "destination.plain")}<//></div>
      ${entry.kind !== "friend" && !place?.isDisk && !place?.sharesTitle && html`<p class="soft small-text mono">${sanitizeName(destination)}</p>`}</div>
    <${LastGood} ...${entry} /><${PlanNotices} entry=${entry} />
    ${!entry.isPassphraseConfirmed && html`<${Notice} kind="warn" action=${opener("confirm", t("sheet.confirm"))}>${t("sheet.unconfirmed")}<//>`}
    ${entry.suggestsHistory && html`<${Notice} action=${opener("history", t("generations.keep"))}>${t("generations.suggestion")}<//>`}
    ${place?.sharesDisk && html`<${Notice} kind="warn">${t("backup.same_disk")}<//>`}
    ${place?.plainCopy && html`<${Notice} kind="warn">${t("destination.plain_copy", { path: place.plainCopy })}<//>`}
    ${entry.pausedAt && html`<${Notice} kind="warn">${t("destination.paused", { when: dateTime(entry.pausedAt) })}<//>`}
    <${Job} status=${entry.isRestorePaused && t("destination.restore_paused")} progress=${entry.restoreProgress && progressOf({ progress: entry.restoreProgress, isPaused: entry.isRestorePaused })} />
    <${Job} status=${waiting && t(`destination.waiting_${waiting.reason}`, { job: t(`destination.job_${waiting.job}`) })}
      progress=${!waiting && progressOf(entry)} nextRun=${t("destination.interval", { interval: duration(entry.intervalSeconds) })}
      error=${lastError && lastError.message !== lastVerification?.error && t("backup.failed", { when: dateTime(lastError.at), why: lastError.message })} />
    ${needsForce && html`<p class="hint">${t("destination.force_how")}</p>`}
    ${lastVerification && (lastVerification.error || !needsForce) && html`<${Notice} kind=${lastVerification.error ? "bad" : "good"}>
      ${t(verdict, { when: dateTime(lastVerification.at), why: lastVerification.error })}<//>`}
    ${entry.damagedGenerations.length > 0 && html`<${Notice} kind="warn">${t("generations.lacking", { list: entry.damagedGenerations.map((each) => dateTime(each)).join(" · ") })}<//>`}
    <${Checked} check=${entry.check} />
    <${History} entry=${entry} />
    <div class="row">
      ${(mayRun || isPaused) && html`<${AsyncButton} key="main" class="button primary" run=${start(isPaused ? "ResumeBackup" : "StartBackup")}>
        ${t(isPaused ? "destination.resume" : "backup.now")}<//>`}
      <button key="menu" class="button" aria-haspopup="menu"
        onClick=${(event) => openMenu(event, menuOf(entry, titleOf(entry, place), open, start))}>${t("destination.more")}</button></div></article>`;
}

/** `open(name)` opens one of DIALOGS, and `start(operation)` returns a function that calls it. */
function menuOf(entry, title, open, start) {
  const isHere = !entry.rotation?.isAway;
  const hasBackup = Boolean(entry.lastGood) || entry.generations > 0;
  const dialog = (icon, text, name) => ({ icon, text: t(text), run: () => open(name) });
  const files = to("settings", "backup", { destination: entry.destination });
  const items = [
    hasBackup && isHere && { icon: "history", text: t("retrieve.title"), href: files },
    hasBackup && isIdle(entry) && { icon: "check", text: t("backup.verify"), run: start("VerifyBackup") },
    dialog("file", "sheet.title", "sheet"),
    entry.isEncrypted && dialog("lock", "sheet.change", "passphrase"),
    isHere && dialog("folders", "plan.choose", "buckets"),
    isHere && dialog("settings", "destination.change", "settings"),
    entry.state !== "paused" && { icon: "pause", text: t("destination.pause"), run: start("PauseBackup") },
    dialog("close", "destination.off", "off"),
  ];
  return { title, items };
}

function OffDialog({ entry: { destination, isEncrypted }, title, ...form }) {
  const submit = ({ password }) => request("/api/backup/off", { body: { password, destination } });
  return html`<${FormDialog} title=${title} action=${t("backup.switch_off")} submit=${submit} ...${form}>
    <p>${t("backup.off_hint")}</p>${isEncrypted && html`<${Notice} kind="warn">${t("destination.off_encrypted")}<//>`}<${Password} /><//>`;
}

const DIALOGS = { off: OffDialog, buckets: BucketsDialog, settings: SettingsDialog, history: SettingsDialog, sheet: RecoverySheet, confirm: RecoverySheet, passphrase: PassphraseDialog };
