// Adds a destination: a disk, a folder or an S3 server.
import { request, useQuery } from "../../../api.js";
import { Check, Field, FormDialog, Password, VERBATIM } from "../../../parts/dialog.js";
import { Notice, QueryResult, Tag } from "../../../parts/status.js";
import { bytes, duration, sanitizeName, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { TokenField } from "../../transfer/server.js";
import { RotateWithField, useBuckets } from "./plan.js";
import { diskTitle } from "./unused-disk.js";

const DAY = 86400;
const INTERVALS = [3600, 6 * 3600, DAY, 7 * DAY];
const FOLDER = "folder";
const SERVER = "server";

export const volumeFacts = ({ size, fileSystem, label }) => [bytes(size), fileSystem, sanitizeName(label)].filter(Boolean).join(" · ");

export const IntervalField = ({ seconds: current = DAY }) => html`
  <${Field} label=${t("backup.interval")} name="interval">${(attributes) => html`<select ...${attributes}>
    ${[...new Set([...INTERVALS, current])].sort((a, b) => a - b).map((seconds) => html`
      <option key=${seconds} value=${seconds} selected=${seconds === current}>${duration(seconds)}</option>`)}</select>`}<//>`;

const FolderFields = () => html`<div class="stack">
  <${Field} label=${t("backup.folder")} name="folder" required placeholder="/mnt/usb/garage-backup" ...${VERBATIM} />
  <${Check} label=${t("backup.allow_same_disk")} name="allowSameDisk" /></div>`;

const ServerFields = () => html`<div class="stack">
  <${Field} label=${t("destination.address")} hint=${t("destination.address_hint")} name="address" required inputmode="url" ...${VERBATIM} />
  <${Field} label=${t("key.id")} name="accessKeyId" required ...${VERBATIM} />
  <${Field} label=${t("key.secret")} name="secretAccessKey" type="password" required autocomplete="new-password" />
  <${TokenField} />
  <${Field} label=${t("key.region")} hint=${t("transfer.region_hint")} name="region" ...${VERBATIM} />
  <p class="hint">${t("destination.always_encrypted")}</p></div>`;

/** Return `send`, which wraps a request, and a checkbox that appears once the node has refused the
 * destination with a message that offers the option --force. */
export function useForce(lastError) {
  const [isOffered, setOffered] = useState(lastError?.messageCode === "backup.needs_force");
  const send = (pending) => pending.catch((error) => {
    setOffered(error.coded?.messageCode === "backup.needs_force");
    throw error;
  });
  return [send, isOffered && html`<${Check} label=${t("destination.force")} hint=${t("destination.force_hint")} name="force" />`];
}

/** `added` gets the response of /api/backup/schedule. `suggested` names the disk that the owner has chosen. */
export function AddDialog({ close, added, suggested }) {
  const result = useQuery(() => request("/api/backup/disks"), []);
  const [picked, setPicked] = useState(null);
  const [encrypt, setEncrypt] = useState(true);
  const [locked, setLocked] = useState(null); // the choice that turned out to hold an encrypted backup
  const [send, forceField] = useForce();
  const buckets = useBuckets();
  const { volumes = [], disks = [] } = result.data ?? {};
  const obstacle = (volume) => (volume.holdsData ? "backup.holds_data" : volume.isCurrent && "destination.in_use");
  const onSuggested = volumes.filter((each) => each.disk === suggested && !obstacle(each)).sort((a, b) => b.size - a.size)[0];
  // A disk that must be formatted is preselected only if the owner chose it and it is empty.
  const chosen = picked ?? (onSuggested ?? disks.find(({ name, state }) => name === suggested && state === "empty"))?.id ?? volumes.find((each) => !obstacle(each))?.id ?? FOLDER;
  const disk = disks.find(({ id }) => id === chosen);
  const submit = async ({ place, interval, allowSameDisk, force, ...fields }) => {
    const where = chosen === FOLDER ? { allowSameDisk: Boolean(allowSameDisk) } : chosen === SERVER ? {} : { [disk ? "disk" : "volume"]: chosen };
    try {
      const body = { ...fields, ...where, ...buckets.fields, encrypt, force: Boolean(force), intervalSeconds: Number(interval) };
      await added(await send(request("/api/backup/schedule", { body })));
    } catch (error) {
      if (error.code !== "PassphraseRequired") throw error;
      setLocked(chosen);
      throw new Error(t(fields.passphrase ? "restore.wrong_passphrase" : "destination.has_encrypted"));
    }
  };
  const choice = (id, title, text, tag, disabled) => html`<label key=${id} class="choice">
    <input type="radio" name="place" checked=${id === chosen} disabled=${disabled} onChange=${() => setPicked(id)} />
    <span><strong>${title}</strong><span class="hint">${text}</span>${tag && html`<br />${tag}`}</span></label>`;
  return html`<${FormDialog} title=${t("destination.where")} action=${t(disk ? "backup.format" : "save")} danger=${Boolean(disk)} close=${close} submit=${submit}>
    <${QueryResult} result=${result}>${() => null}<//>
    ${(result.data || result.error) && html`<fieldset class="stack"><legend class="hidden-text">${t("backup.place")}</legend>
      ${volumes.map((each) => choice(each.id, diskTitle(each), volumeFacts(each),
        html`<${Tag} kind=${obstacle(each) ? "warn" : "good"}>${t(obstacle(each) || "backup.kept")}<//>`, Boolean(obstacle(each))))}
      ${disks.map((each) => choice(each.id, diskTitle(each), [bytes(each.size), sanitizeName(each.holds)].filter(Boolean).join(" · "),
        html`<${Tag} kind=${each.state === "full" ? "bad" : "warn"}>${t(each.state === "full" ? "disk.erases" : "backup.empty")}<//>`))}
      ${choice(FOLDER, t("storage.folder"), t("storage.elsewhere_hint"))}
      ${choice(SERVER, t("destination.server"), t("destination.server_hint"))}
      <p class="hint">${t("destination.friend_hint")}</p>
      <div><button type="button" class="button small" onClick=${result.reload}>${t("restore.search")}</button></div></fieldset>
      ${chosen === FOLDER && html`<${FolderFields} />`}${chosen === SERVER && html`<${ServerFields} />`}
      ${disk?.state === "full" && html`<${Field} label=${t("disk.erase", { disk: disk.name })} hint=${t("disk.erase_hint")} name="confirmation" required ...${VERBATIM} />`}
      ${chosen !== SERVER && html`<${Check} label=${t("destination.encrypt")} hint=${t("destination.encrypt_hint")} checked=${encrypt} onChange=${(event) => setEncrypt(event.target.checked)} />`}
      ${chosen !== SERVER && !encrypt && html`<${Notice} kind="warn">${t("backup.private")}<//>`}
      ${locked === chosen && html`<${Field} label=${t("sheet.passphrase")} hint=${t("restore.passphrase_hint")} name="passphrase" ...${VERBATIM} />`}
      ${buckets.field}${chosen !== SERVER && html`<${RotateWithField} />`}
      <${IntervalField} /><${Password} autofocus=${false} />${forceField}`}<//>`;
}
