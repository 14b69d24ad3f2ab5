// The state of the backups in brief, and the names of their destinations.
import { read } from "../../../api.js";
import { emit } from "../../../events.js";
import { Tag } from "../../../parts/status.js";
import { bytes, dateTime, duration, percent, relative, sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";
import { useDisks } from "./second-copy.js";

const NAMES_MAX = 20;

/** Return the status, and pass it on to the sidebar. */
export async function fetchStatus() {
  const status = await read("GetBackupStatus");
  emit("backup-status", status);
  return status;
}

/** Return the state of this node's recovery kit: "current", "old" or "missing". */
export async function kitState() {
  const [kits, info] = await Promise.all([read("ListRecoveryKits"), read("GetNodeInfo", { node: "self" })]);
  const [self] = Object.keys(info.success);
  const kit = kits.find(({ node }) => node === self);
  return kit?.isCurrent ? "current" : kit?.madeAt ? "old" : "missing";
}

/** Return what the console knows about the disk of each folder, by address. Destinations that would
 * have the same title get `sharesTitle`. */
export function usePlaces(status) {
  const places = { ...useDisks(status) };
  const titles = (status?.destinations ?? []).map((each) => [each.destination, titleOf(each, places[each.destination])]);
  for (const [address, title] of titles) {
    if (titles.filter((other) => other[1] === title).length > 1) places[address] = { ...places[address], sharesTitle: true };
  }
  return places;
}

/** Return a destination's name for people, such as "Disk WD Elements". */
export function titleOf({ destination, kind }, place) {
  if (kind === "friend") return t("backup.at_friend", { name: sanitizeName(destination.replace("friend:", "")) });
  if (kind === "s3") return t("backup.at_server", { name: sanitizeName(destination.split("/").slice(2, place?.sharesTitle ? undefined : 3).join("/")) });
  const name = sanitizeName(place?.sharesTitle ? destination : destination.split("/").at(-1));
  if (!place?.isDisk) return t(place?.isDisk === false ? "backup.in_folder" : "backup.in_disk_or_folder", { name });
  const title = place.diskName ? t("backup.on_disk", { name: sanitizeName(place.diskName) }) : t("backup.on_a_disk");
  return place.sharesTitle ? `${title} (${name})` : title;
}

export const diskTitle = ({ model, kind, name }) => `${sanitizeName(model) || t(`storage.kind_${kind}`)} (${name})`;

export function namesOf(items) {
  const names = items.slice(0, NAMES_MAX).map(({ name }) => sanitizeName(name)).join(", ");
  return items.length > NAMES_MAX ? `${names} ${t("loss.more", { n: items.length - NAMES_MAX })}` : names;
}

export const contentsOf = ({ objects, bytes: size }) => `${t("contents.objects", { n: objects })} · ${bytes(size)}`;

export const LastGood = ({ lastGood, isOverdue, generations, state }) => html`<div>
  <p>${lastGood ? t("backup.last_good", { when: relative(-lastGood.ageSeconds) }) : t(state === "running" ? "backup.first_running" : generations ? "backup.none_recent" : "backup.never")}
    ${" "}${isOverdue && html`<${Tag} kind="bad">${t("backup.overdue")}<//>`}
    ${" "}${state === "paused" && html`<${Tag} kind="warn">${t("backup.paused")}<//>`}</p>
  ${lastGood && html`<p class="soft small-text">${dateTime(lastGood.madeAt)} · ${contentsOf(lastGood)}</p>`}</div>`;

export function progressOf({ state, progress, waiting, isPaused }) {
  if (!progress && !waiting && ["idle", "paused", "waiting"].includes(state)) return null;
  const phase = isPaused ? t("backup.paused") : progress ? t(`backup.phase_${progress.phase}`) : t(`backup.state_${state}`);
  const { done, total, bytes: size, totalBytes, secondsLeft } = progress ?? {};
  const share = totalBytes ? Math.min(1, size / totalBytes) : total ? done / total : undefined;
  const unit = secondsLeft > 7200 ? 3600 : 60;
  const amounts = [
    share !== undefined && percent(share),
    totalBytes ? t("backup.size_of", { size: bytes(size), whole: bytes(Math.max(size, totalBytes)) }) : size > 0 && bytes(size),
    secondsLeft > 0 && t("backup.time_left", { time: duration(Math.ceil(secondsLeft / unit) * unit) }),
  ];
  return { label: phase, share, text: [phase, ...amounts].filter(Boolean).join(" · ") };
}
