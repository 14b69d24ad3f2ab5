// The friends: boxes that hold this one's backup, or keep theirs here.
import { change, read, request, useQuery } from "../../api.js";
import { Copyable } from "../../parts/copy.js";
import { Check, Dialog, Field, FormDialog, Password, VERBATIM } from "../../parts/dialog.js";
import { fromGigabytes } from "../../parts/gigabytes.js";
import { Job, useJobs } from "../../parts/job.js";
import { Notice, QueryResult, Tag } from "../../parts/status.js";
import { bytes, dateTime, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { IntervalField, volumeFacts } from "./backup/add.js";
import { FriendOffer, OfferField, OwnNeed, SmallOffer, useBuckets } from "./backup/plan.js";
import { diskTitle } from "./backup/summary.js";
import { RecoverySheet } from "./backup/sheet.js";
import { fetchStatus, titleOf } from "./backup/summary.js";

const DAY = 86400;
const KINDS = { online: "good", offline: "warn", expired: "warn" };
const addressOf = (name) => `friend:${name}`;

async function fetchFriends() {
  const [friends, { destinations }] = await Promise.all([read("ListFriends"), fetchStatus()]);
  return friends.map((each) => ({ ...each, isScheduled: destinations.some(({ destination }) => destination === addressOf(each.name)) }));
}

export function Friends() {
  const result = useJobs(fetchFriends);
  const [dialog, setDialog] = useState(null);
  // A form closes itself after it has opened the dialog that follows it.
  const close = () => setDialog((now) => (now === dialog ? null : now));
  const next = async (following) => {
    await result.reload();
    setDialog(following);
  };
  return html`<section class="card stack"><div><h2>${t("friends.title")}</h2>
    <p class="hint">${t("friends.hint")} <a href="/manual/guide/two-homes" target="_blank">${t("friends.guide")}</a></p></div>
    <${QueryResult} result=${result}>${(friends) => friends.map((each) => html`
      <${Friend} key=${each.name} ...${each} open=${(view) => setDialog({ view, friend: each })} />`)}<//>
    <div class="row"><button class="button" onClick=${() => setDialog({ view: InviteDialog })}>${t("friends.invite")}</button>
      <button class="button" onClick=${() => setDialog({ view: AddDialog })}>${t("friends.add")}</button></div>
    ${dialog && html`<${dialog.view} ...${dialog} close=${close} next=${next} />`}</section>`;
}

function usage(where, { used, space, lastRunAt }) {
  const amount = used === null ? t("friends.unknown") : space === null ? bytes(used) : t("friends.used", { used: bytes(used), space: bytes(space) });
  return html`<dt>${t(where)}</dt><dd>${amount}${lastRunAt && ` · ${t("friends.last_run", { when: dateTime(lastRunAt) })}`}</dd>`;
}

const Friend = ({ name, state, expiresAt, here, there, isScheduled, import: carried, export: exported, open }) => html`<article class="stack transfer" aria-label=${name}>
  <div class="spread"><h3>${name}</h3><${Tag} kind=${KINDS[state]}>${t(`friends.state_${state}`)}<//></div>
  ${state === "invited" && html`<p class="soft small-text">${t("friends.until", { when: dateTime(expiresAt) })}</p>`}
  <dl class="facts">${here && usage("friends.here", here)}${there && usage("friends.there", there)}</dl>
  ${isScheduled && there?.used === 0 && html`<${Notice} kind="bad">${t("friends.gone")}<//>`}
  ${there?.space > 0 && html`<${FriendOffer} destination=${addressOf(name)} space=${there.space} />`}
  ${carried && html`<${CopyJob} isImport name=${name} ...${carried} />`}
  ${exported && html`<${CopyJob} name=${name} ...${exported} />`}
  <div class="row">${there && !isScheduled && html`<button class="button small primary" onClick=${() => open(ScheduleDialog)}>${t("friends.back_up")}</button>`}
    ${here && !here.lastRunAt && !carried?.isRunning && html`<button class="button small" onClick=${() => open(ImportDialog)}>${t("friends.import")}</button>`}
    ${here?.lastRunAt && !exported?.isRunning && html`<button class="button small" onClick=${() => open(ExportDialog)}>${t("friends.export")}</button>`}
    <button class="button small" onClick=${() => open(RemoveDialog)}>${t("friends.remove")}</button></div></article>`;

const CopyJob = ({ isImport, name, isRunning, isCanceled, doneBytes, totalBytes, error }) => html`<${Job} error=${!isCanceled && error}
  status=${isCanceled ? t("friends.copy_canceled") : !isRunning && !error && t(isImport ? "friends.imported" : "friends.exported")}
  cancel=${isRunning && { label: t("friends.copy_cancel"), question: t("friends.copy_question"), run: () => change("CancelFriendCopy", { name }) }}
  progress=${isRunning && { label: t(isImport ? "friends.import" : "friends.export"), share: doneBytes / (totalBytes || 1), text: t("friends.used", { used: bytes(doneBytes), space: bytes(totalBytes) }) }} />`;

const ImportDialog = (props) => html`<${CopyDialog} isImport path="/api/backup/carried" operation="ImportFriendBackup" ...${props} />`;
const ExportDialog = (props) => html`<${CopyDialog} path="/api/backup/carried-home" operation="ExportFriendBackup" ...${props} />`;

/** Copies a friend's backup from or to a disk or a folder. */
function CopyDialog({ isImport, path, operation, friend: { name }, close, next }) {
  const result = useQuery(() => request("/api/backup/disks"), []);
  const [picked, setPicked] = useState(null);
  const volumes = (result.data?.volumes ?? []).filter((each) => !each.holdsData);
  const volume = picked ?? volumes.find((each) => !each.isCurrent)?.id ?? "";
  const submit = async ({ folder, password }) => {
    if (volume) await request(path, { body: { name, volume, password } });
    else await change(operation, { name, folder: folder.trim() }, undefined, password);
    await next(null);
  };
  const choice = (id, title, text) => html`<label key=${id} class="choice">
    <input type="radio" name="place" checked=${id === volume} onChange=${() => setPicked(id)} />
    <span><strong>${title}</strong><span class="hint">${text}</span></span></label>`;
  return html`<${FormDialog} title=${t(isImport ? "friends.import" : "friends.export")} action=${t(isImport ? "friends.import_start" : "friends.export_start")} close=${close} submit=${submit}>
    <p class="hint">${t(isImport ? "friends.import_hint" : "friends.export_hint", { name })}</p><${QueryResult} result=${result}>${() => null}<//>
    <fieldset class="stack"><legend class="hidden-text">${t(isImport ? "friends.import_source" : "friends.export_source")}</legend>
      ${volumes.map((each) => choice(each.id, diskTitle(each), volumeFacts(each)))}
      ${choice("", t("storage.folder"), t("storage.elsewhere_hint"))}
      <div><button type="button" class="button small" onClick=${result.reload}>${t("restore.search")}</button></div></fieldset>
    ${!volume && html`<${Field} label=${t("backup.folder")} name="folder" required ...${VERBATIM} />`}
    <${Password} label=${t("friends.own_password")} autofocus=${false} /><//>`;
}

const NameField = (attributes) => html`<${Field} label=${t("friends.name")} name="name" required maxlength="40" ...${attributes} />`;

function InviteDialog({ close, next }) {
  const submit = async ({ name, space, password }) =>
    next({ view: CodeDialog, invitation: await change("InviteFriend", { name, space: fromGigabytes(space) }, undefined, password) });
  return html`<${FormDialog} title=${t("friends.invite")} action=${t("friends.make_code")} close=${close} submit=${submit}>
    <${NameField} autofocus />
    <${OfferField} label=${t("friends.space")} hint=${t("friends.space_hint")} required />
    <${Password} label=${t("friends.own_password")} autofocus=${false} /><//>`;
}

const CodeDialog = ({ invitation: { name, code, addresses, isLocalOnly, expiresAt }, close }) => html`
  <${Dialog} title=${t("friends.code_for", { name })} close=${close} done=${close}>
    ${isLocalOnly && html`<${Notice} kind="warn">${t("friends.local_only", { addresses: addresses.join(", ") })}<//>`}
    <p>${t("friends.send", { when: dateTime(expiresAt) })}</p><${Copyable} text=${code} label=${t("friends.code")} /><${OwnNeed} /><//>`;

/** Schedule a backup to a friend, and return the dialog with its recovery sheet if it is new. */
async function schedule(friend, fields) {
  const { sheet } = await request("/api/backup/schedule", { body: { ...fields, address: addressOf(friend.name) } });
  return sheet ? { view: SheetDialog, friend, sheet, isTyped: Boolean(fields.passphrase) } : null;
}

function AddDialog({ close, next }) {
  const buckets = useBuckets();
  const submit = async ({ code, name, space, isCarried, password }) => {
    const friend = await change("AddFriend", { code, name, space: fromGigabytes(space) }, undefined, password);
    if (!friend.there || isCarried) return next(null);
    return next(await schedule(friend, { password, ...buckets.fields, intervalSeconds: DAY }).catch((failure) => ({ view: ScheduleDialog, friend, failure, picked: buckets.picked })));
  };
  return html`<${FormDialog} title=${t("friends.add")} action=${t("friends.accept")} close=${close} submit=${submit}>
    <${Field} label=${t("friends.code")} hint=${t("friends.code_hint")} name="code">${(attributes) => html`<textarea ...${attributes} ...${VERBATIM} rows="4" required autofocus />`}<//>
    <${NameField} />
    <${OfferField} label=${t("friends.return")} hint=${t("friends.return_hint")} />
    ${buckets.field}
    <${Check} label=${t("friends.carry")} hint=${t("friends.carry_hint")} name="isCarried" />
    <${Password} label=${t("friends.own_password")} autofocus=${false} /><//>`;
}

/** `failure` is why the backup could not be scheduled when the friend was added. */
function ScheduleDialog({ friend, failure, picked, close, next }) {
  const buckets = useBuckets(undefined, picked);
  const [isLocked, setLocked] = useState(failure?.code === "PassphraseRequired");
  const submit = async ({ interval, ...fields }) => {
    try {
      await next(await schedule(friend, { ...fields, ...buckets.fields, intervalSeconds: Number(interval) }));
    } catch (error) {
      if (error.code !== "PassphraseRequired") throw error;
      setLocked(true);
      throw new Error(t(fields.passphrase ? "restore.wrong_passphrase" : "friends.has_backup"));
    }
  };
  return html`<${FormDialog} title=${t("backup.at_friend", friend)} close=${close} submit=${submit}>
    ${failure && html`<${Notice} kind="warn">${isLocked ? t("friends.has_backup") : t("friends.not_scheduled", { why: failure.message })}<//>`}
    <p class="hint">${t("friends.encrypted")}</p>
    ${isLocked && html`<${Field} label=${t("sheet.passphrase")} hint=${t("restore.passphrase_hint")} name="passphrase" ...${VERBATIM} />`}
    ${buckets.field}<${SmallOffer} estimate=${buckets.estimate} space=${friend.there?.space} />
    <${IntervalField} /><${Password} label=${t("friends.own_password")} /><//>`;
}

function SheetDialog({ friend, sheet, isTyped, close }) {
  const entry = { destination: addressOf(friend.name), kind: "friend", isPassphraseConfirmed: isTyped };
  return html`<${RecoverySheet} entry=${entry} title=${titleOf(entry)} dialog=${{ sheet }} close=${close} reload=${() => null} />`;
}

function RemoveDialog({ friend: { name, here, there }, close, next }) {
  const submit = async ({ deleteBackup, password }) => {
    await change("RemoveFriend", { name, deleteBackup: Boolean(deleteBackup) }, undefined, password);
    await next(null);
  };
  return html`<${FormDialog} title=${t("friends.remove_title", { name })} action=${t("friends.remove")} danger close=${close} submit=${submit}>
    <p>${t("friends.remove_hint")}</p>${there && html`<${Notice} kind="warn">${t("friends.remove_there")}<//>`}
    ${here && here.used !== 0 && html`<${Check} label=${t("friends.delete") + (here.used ? ` (${bytes(here.used)})` : "")} hint=${t("friends.delete_hint", here)} name="deleteBackup" />`}
    <${Password} label=${t("friends.own_password")} /><//>`;
}
