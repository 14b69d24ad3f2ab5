// Scheduled backups of a single node: their state, their place and interval, and verification.
import { change, read, request, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Job, useJobs } from "../../parts/job.js";
import { Notice, QueryResult, Tag } from "../../parts/status.js";
import { reloadAfter, toast } from "../../parts/toasts.js";
import { to } from "../../router.js";
import { bytes, dateTime, duration, percent, relative, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const DAY = 86400;
const INTERVALS = [3600, 6 * 3600, DAY, 7 * DAY];
const FOLDER = "folder";

const fetchStatus = () => read("GetBackupStatus");

/** The overview's summary. The overview's list of problems shows errors. */
export function BackupSummary() {
  const { data: status } = useQuery(fetchStatus, [], 5);
  if (!status || status.unavailableReason) return null;
  const link = html`<a class="button small" href=${to("settings")}>${t("backup.title")}</a>`;
  if (!status.schedule && !status.lastGood) return html`<${Notice} action=${link}>${t("backup.none_hint")}<//>`;
  return html`<section class="card stack tight"><div class="spread"><h2>${t("backup.title")}</h2><a href=${to("settings")}>${t("backup.manage")}</a></div>
    <${LastGood} status=${status} />${!status.schedule && html`<p class="soft">${t("backup.off")}</p>`}<${Job} progress=${progressOf(status)} /></section>`;
}

const LastGood = ({ status: { lastGood, isOverdue } }) => html`<div>
  <p><strong>${lastGood ? t("backup.last_good", { when: relative(-lastGood.ageSeconds) }) : t("backup.never")}</strong>
    ${" "}${isOverdue && html`<${Tag} kind="bad">${t("backup.overdue")}<//>`}</p>
  ${lastGood && html`<p class="soft small-text">${dateTime(lastGood.madeAt)} · ${t("contents.objects", { n: lastGood.objects })} · ${bytes(lastGood.bytes)}</p>`}</div>`;

function progressOf({ isRunning, progress }) {
  if (!isRunning) return null;
  const phase = progress ? t(`backup.phase_${progress.phase}`) : t("backup.running");
  const share = progress?.total ? progress.done / progress.total : 0;
  return { label: phase, share, text: progress?.total > 0 ? `${phase} · ${percent(share)} · ${bytes(progress.bytes)}` : phase };
}

export function Backup() {
  const result = useJobs(fetchStatus);
  const folder = result.data?.schedule?.folder;
  const { data: place } = useQuery(() => request("/api/backup/place"), [folder]);
  const [dialog, setDialog] = useState(null);
  const close = () => setDialog(null);
  const start = (operation) => () => reloadAfter(change(operation), result.reload);
  const save = async (path, body) => {
    await request(path, { body });
    await result.reload();
    toast(t("saved"));
  };
  return html`<section class="card stack"><div><h2>${t("backup.title")}</h2><p class="hint">${t("backup.hint")}</p></div>
    <${QueryResult} result=${result}>${(status) => {
      const { schedule, lastGood, lastError, lastVerification, isRunning, unavailableReason } = status;
      if (unavailableReason && !schedule) return html`<p class="soft">${t("backup.cluster")}</p>`;
      return html`<div class="stack"><${LastGood} status=${status} />
        ${schedule ? html`<p>${t("backup.schedule", { interval: duration(schedule.intervalSeconds) })} <span class="mono">${sanitizeName(folder)}</span></p>`
          : html`<p class="soft">${t("backup.off")}</p>`}
        ${lastGood && lastGood.folder !== folder && html`<p class="soft">${t("backup.last_in")} <span class="mono">${sanitizeName(lastGood.folder)}</span></p>`}
        ${place?.sharesDisk && html`<${Notice} kind="warn">${t("backup.same_disk")}<//>`}
        <${Job} progress=${progressOf(status)}
          error=${lastError && lastError.message !== lastVerification?.error && t("backup.failed", { when: dateTime(lastError.at), why: lastError.message })} />
        ${lastVerification && html`<${Notice} kind=${lastVerification.error ? "bad" : "good"}>
          ${t(lastVerification.error ? "backup.verify_failed" : "backup.verified", { when: dateTime(lastVerification.at), why: lastVerification.error })}<//>`}
        <div class="row">
          ${schedule && !isRunning && html`<${AsyncButton} key="now" class="button" run=${start("StartBackup")}>${t("backup.now")}<//>`}
          ${schedule?.lastGoodAt && !isRunning && html`<${AsyncButton} key="verify" class="button" run=${start("VerifyBackup")}>${t("backup.verify")}<//>`}
          <button key="set" class="button" onClick=${() => setDialog("schedule")}>${t(schedule ? "backup.change" : "backup.set_up")}</button>
          ${schedule && html`<button key="off" class="button" onClick=${() => setDialog("off")}>${t("backup.switch_off")}</button>`}</div></div>`;
    }}<//>
    ${dialog === "schedule" && html`<${ScheduleDialog} schedule=${result.data.schedule} close=${close} save=${save} />`}
    ${dialog === "off" && html`<${FormDialog} title=${t("backup.switch_off")} action=${t("backup.switch_off")} close=${close} submit=${(fields) => save("/api/backup/off", fields)}>
      <p>${t("backup.off_hint")}</p><${PasswordField} /><//>`}</section>`;
}

const PasswordField = () => html`<${Field} label=${t("settings.password")} name="password" type="password" required autocomplete="current-password" />`;

function ScheduleDialog({ schedule, close, save }) {
  const result = useQuery(() => request("/api/backup/disks"), []);
  const [picked, setPicked] = useState(null);
  const { volumes = [], disks = [] } = result.data ?? {};
  // A disk that must be formatted is never preselected.
  const proposed = volumes.find((each) => (schedule ? each.isCurrent : !each.holdsData));
  const chosen = picked ?? proposed?.id ?? FOLDER;
  const disk = disks.find(({ id }) => id === chosen);
  const current = schedule?.intervalSeconds ?? DAY;
  const submit = ({ password, interval, folder, allowSameDisk, confirmation }) => save("/api/backup/schedule", {
    password, intervalSeconds: Number(interval),
    ...(chosen === FOLDER ? { folder, allowSameDisk: Boolean(allowSameDisk) } : disk ? { disk: chosen, confirmation } : { volume: chosen }),
  });
  const choice = (id, title, text, tag, disabled) => html`<label key=${id} class="choice">
    <input type="radio" name="place" checked=${id === chosen} disabled=${disabled} onChange=${() => setPicked(id)} />
    <span><strong>${title}</strong><span class="hint">${text}</span>${tag && html`<br />${tag}`}</span></label>`;
  const title = ({ model, kind, name }) => `${sanitizeName(model) || t(`storage.kind_${kind}`)} (${name})`;
  return html`<${FormDialog} title=${t("backup.set_up")} action=${t(disk ? "backup.format" : "save")} danger=${Boolean(disk)} close=${close} submit=${submit}>
    <p>${t("backup.private")}</p>
    <${QueryResult} result=${result}>${() => null}<//>
    ${(result.data || result.error) && html`<fieldset class="stack"><legend class="hidden-text">${t("backup.place")}</legend>
      ${volumes.map((each) => choice(each.id, title(each), [bytes(each.size), each.fileSystem, sanitizeName(each.label)].filter(Boolean).join(" · "),
        html`<${Tag} kind=${each.holdsData ? "warn" : "good"}>${t(each.holdsData ? "backup.holds_data" : "backup.kept")}<//>`, each.holdsData))}
      ${disks.map((each) => choice(each.id, title(each), [bytes(each.size), sanitizeName(each.holds)].filter(Boolean).join(" · "),
        html`<${Tag} kind=${each.state === "full" ? "bad" : "warn"}>${t(each.state === "full" ? "disk.erases" : "backup.empty")}<//>`))}
      ${choice(FOLDER, t("storage.folder"), t("storage.elsewhere_hint"))}
      <div><button type="button" class="button small" onClick=${result.reload}>${t("restore.search")}</button></div></fieldset>
      ${chosen === FOLDER && html`<div class="stack">
        <${Field} label=${t("backup.folder")} name="folder" required autocomplete="off" spellcheck=${false} placeholder="/mnt/usb/garage-backup" defaultValue=${schedule?.folder ?? ""} />
        <label class="check"><input type="checkbox" name="allowSameDisk" /><span>${t("backup.allow_same_disk")}</span></label></div>`}
      ${disk?.state === "full" && html`<${Field} label=${t("disk.erase", { disk: disk.name })} hint=${t("disk.erase_hint")} name="confirmation" required autocomplete="off" autocapitalize="none" />`}`}
    <${Field} label=${t("backup.interval")} name="interval">${(attributes) => html`<select ...${attributes}>
      ${[...new Set([...INTERVALS, current])].sort((a, b) => a - b).map((seconds) => html`
        <option key=${seconds} value=${seconds} selected=${seconds === current}>${duration(seconds)}</option>`)}</select>`}<//>
    <${PasswordField} /><//>`;
}
