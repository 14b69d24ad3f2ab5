// Adds a destination: a disk, a folder or an S3 server.
import { request, useQuery } from "../../../api.js";
import { Check, Field, FormDialog, Password, VERBATIM } from "../../../parts/dialog.js";
import { MoreOptions } from "../../../parts/folded.js";
import { Notice, QueryResult, Tag } from "../../../parts/status.js";
import { bytes, duration, sanitizeName, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { TokenField } from "../../transfer/server.js";
import { RotateWithField, useBuckets } from "./plan.js";
import { diskTitle } from "./summary.js";

const DAY = 86400;
const INTERVALS = [3600, 6 * 3600, DAY, 7 * DAY];
const FOLDER = "folder";
const SERVER = "server";

export const volumeFacts = ({ size, fileSystem, label }) =>
  [bytes(size), fileSystem, sanitizeName(label)].filter(Boolean).join(" · ");

export const IntervalField = ({ seconds: current = DAY }) => html`
  <${Field} label=${t("backup.interval")} name="interval">${(
    attributes,
  ) => html`<select ...${attributes}>
    ${[...new Set([...INTERVALS, current])]
      .sort((a, b) => a - b)
      .map(
        (seconds) => html`
      <option key=${seconds} value=${seconds} selected=${seconds === current}>${duration(seconds)}</option>`,
      )}</select>`}<//>`;

const FolderFields = () => html`<div class="stack">
  <${Field} label=${t("backup.folder")} name="folder" required placeholder="/mnt/usb/garage-backup" ...${VERBATIM} />
  <${Check} label=${t("backup.allow_same_disk")} name="allowSameDisk" /></div>`;

const ServerFields = () => html`<div class="stack">
  <${Field} label=${t("destination.address")} hint=${t("destination.address_hint")} name="address"
    required inputmode="url" ...${VERBATIM} />
  <${Field} label=${t("key.id")} name="accessKeyId" required ...${VERBATIM} />
  <${Field} label=${t("key.secret")} name="secretAccessKey" type="password" required autocomplete="new-password" />
  <${TokenField} />
  <${Field} label=${t("key.region")} hint=${t("transfer.region_hint")} name="region" ...${VERBATIM} />
  <p class="hint">${t("destination.always_encrypted")}</p></div>`;

/** Return `send`, which wraps a request, and a checkbox that appears once the node has refused the
 * destination with a message that offers the option --force. */
export function useForce(lastError) {
  const [isOffered, setOffered] = useState(lastError?.messageCode === "backup.needs_force");
  const send = (pending) =>
    pending.catch((error) => {
      setOffered(error.coded?.messageCode === "backup.needs_force");
      throw error;
    });
  return [
    send,
    isOffered &&
      html`<${Check} label=${t("destination.force")} hint=${t("destination.force_hint")} name="force" />`,
  ];
}

/** Return the name of the text that says why a volume can't be chosen, if it can't. */
function obstacleOf({ holdsData, isCurrent }) {
  if (holdsData) return "backup.holds_data";
  return isCurrent ? "destination.in_use" : null;
}

/**
 * Return the disk to preselect: an empty one that is not failing. A formatted disk is never taken,
 * because only mounting it would show whether it has files.
 */
function defaultDisk(disks, suggested) {
  const empty = disks.filter(({ state, health }) => state === "empty" && health !== "failing");
  const [largest] = empty.sort((a, b) => b.size - a.size);
  return empty.find(({ name }) => name === suggested) ?? largest;
}

function Place({ id, title, text, tag, disabled, chosen, choose }) {
  return html`<label class="choice">
    <input type="radio" name="place" checked=${id === chosen} disabled=${disabled}
      onChange=${() => choose(id)} />
    <span><strong>${title}</strong><span class="hint">${text}</span>${tag && html`<br />${tag}`}</span></label>`;
}

function DiskChoices({ volumes, disks, choice }) {
  const tag = (kind, text) => html`<${Tag} kind=${kind}>${t(text)}<//>`;
  const volume = (each) => {
    const obstacle = obstacleOf(each);
    return html`<${Place} key=${each.id} id=${each.id} title=${diskTitle(each)} text=${volumeFacts(each)} ...${choice}
      tag=${obstacle ? tag("warn", obstacle) : tag("good", "backup.kept")} disabled=${Boolean(obstacle)} />`;
  };
  const diskTags = ({ state, health }) => [
    state === "full" ? tag("bad", "disk.erases") : tag("warn", "backup.empty"),
    health === "failing" && [" ", tag("bad", "disk.failing")],
  ];
  const disk = (
    each,
  ) => html`<${Place} key=${each.id} id=${each.id} title=${diskTitle(each)} ...${choice}
    text=${[bytes(each.size), sanitizeName(each.holds)].filter(Boolean).join(" · ")}
    tag=${diskTags(each)} />`;
  return [...volumes.map(volume), ...disks.map(disk)];
}

const OtherPlaces = ({ choice }) => html`
  <${Place} id=${SERVER} title=${t("destination.server")} text=${t("destination.server_hint")} ...${choice} />
  ${choice.chosen === SERVER && html`<${ServerFields} />`}
  <${Place} id=${FOLDER} title=${t("storage.folder")} text=${t("storage.elsewhere_hint")} ...${choice} />
  ${choice.chosen === FOLDER && html`<${FolderFields} />`}
  <p class="hint">${t("destination.friend_hint")}</p>`;

/** Return the fields of /api/backup/schedule that name the chosen place. */
function placeFields(chosen, disk, allowSameDisk) {
  if (chosen === FOLDER) return { allowSameDisk: Boolean(allowSameDisk) };
  if (chosen === SERVER) return {};
  return disk ? { disk: chosen } : { volume: chosen };
}

/** `added` gets the response of /api/backup/schedule. `suggested` names the disk that the box has recommended. */
export function AddDialog({ close, added, suggested }) {
  const result = useQuery(() => request("/api/backup/disks"), []);
  const [picked, setPicked] = useState(null);
  const [encrypt, setEncrypt] = useState(true);
  // The choice that turned out to hold an encrypted backup
  const [locked, setLocked] = useState(null);
  const [send, forceField] = useForce();
  const buckets = useBuckets();
  const { volumes = [], disks = [] } = result.data ?? {};
  const chosen = picked ?? defaultDisk(disks, suggested)?.id;
  const choice = { chosen, choose: setPicked };
  const disk = disks.find(({ id }) => id === chosen);
  const hasDisk = disks.length > 0 || volumes.some((each) => !obstacleOf(each));
  const submit = async (form) => {
    // Some of the choices are folded away, where the browser can't report a missing one.
    if (!chosen) throw new Error(t("destination.choose"));
    const { interval, allowSameDisk, force, ...typed } = form;
    const options = { encrypt, force: Boolean(force), intervalSeconds: Number(interval) };
    const body = {
      ...typed,
      ...placeFields(chosen, disk, allowSameDisk),
      ...buckets.fields,
      ...options,
    };
    try {
      await added(await send(request("/api/backup/schedule", { body })));
    } catch (error) {
      if (error.code !== "PassphraseRequired") throw error;
      setLocked(chosen);
      throw new Error(
        t(form.passphrase ? "restore.wrong_passphrase" : "destination.has_encrypted"),
        { cause: error },
      );
    }
  };
  const search = html`<button type="button" class="button small" onClick=${result.reload}>
    ${t("restore.search")}</button>`;
  const otherPlaces = html`<${OtherPlaces} choice=${choice} />`;
  const encryption = html`<${Check} label=${t("destination.encrypt")} hint=${t("destination.encrypt_hint")}
    checked=${encrypt} onChange=${(event) => setEncrypt(event.target.checked)} />`;
  const fields = html`<fieldset class="stack"><legend class="hidden-text">${t("backup.place")}</legend>
      <${DiskChoices} volumes=${volumes} disks=${disks} choice=${choice} />
      ${!hasDisk && html`<${Notice} action=${search}>${t("destination.no_disk")}<//>${otherPlaces}`}</fieldset>
    ${
      disk?.state === "full" &&
      html`<${Field} label=${t("disk.erase", { disk: disk.name })}
      hint=${t("disk.erase_hint")} name="confirmation" required ...${VERBATIM} />`
    }
    ${
      chosen &&
      locked === chosen &&
      html`<${Field} label=${t("sheet.passphrase")}
      hint=${t("restore.passphrase_hint")} name="passphrase" ...${VERBATIM} />`
    }
    <${MoreOptions}>${hasDisk && html`${otherPlaces}<div>${search}</div>`}
      ${chosen !== SERVER && encryption}${buckets.field}
      ${chosen !== SERVER && html`<${RotateWithField} />`}<${IntervalField} /><//>
    ${chosen !== SERVER && !encrypt && html`<${Notice} kind="warn">${t("backup.private")}<//>`}
    <${Password} label=${t("people.own_password")} autofocus=${false} />${forceField}`;
  return html`<${FormDialog} title=${t("destination.where")} action=${t(disk ? "backup.format" : "save")}
      danger=${disk?.state === "full"} close=${close} submit=${submit}>
    <${QueryResult} result=${result}>${() => null}<//>${(result.data || result.error) && fields}<//>`;
}
