// A destination's buckets, its space and the rotation of its disk.
import { change, useQuery } from "../../../api.js";
import { Copyable } from "../../../parts/copy.js";
import { Check, Field, FormDialog, Password } from "../../../parts/dialog.js";
import { fromGigabytes } from "../../../parts/gigabytes.js";
import { Choice, PagedList } from "../../../parts/list.js";
import { Notice, QueryResult } from "../../../parts/status.js";
import { bytes, dateTime, number, serverText, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { fetchStatus, namesOf, titleOf, usePlaces } from "./summary.js";

const useEstimate = (destination) =>
  useQuery(() => change("GetBackupEstimate", { destination }), [destination]);

/** Return the fields of SetBackupSchedule that the owner has changed, the list of buckets to show,
 * and the estimate for the chosen ones. A new destination shows the list in a closed section. */
export function useBuckets(destination, initial = {}) {
  const result = useEstimate(destination);
  const [picked, setPicked] = useState(initial);
  const buckets = result.data?.buckets ?? [];
  const isIncluded = ({ id, isLeftOut }) => picked[id] ?? !isLeftOut;
  const size = buckets.filter(isIncluded).reduce((sum, each) => sum + each.bytes, 0);
  // A new destination may hold a backup that left other buckets out, so all are named for it.
  const named = buckets.filter(({ id }) => !destination || id in picked);
  const idsWith = (state) => named.filter((each) => isIncluded(each) === state).map(({ id }) => id);
  const box = (each) =>
    html`<${Check} key=${each.id} label=${`${namesOf([each])} · ${bytes(each.bytes)}`}
      checked=${isIncluded(each)} onChange=${(event) => setPicked({ ...picked, [each.id]: event.target.checked })} />`;
  const list = html`<${QueryResult} result=${result}>${() => html`<fieldset class="stack">
    <legend class="hidden-text">${t("plan.buckets")}</legend>
    <${PagedList} items=${buckets} textOf=${({ name }) => name}>${(shown) => shown.map(box)}<//>
    <p class="hint">${t("plan.buckets_hint")}</p></fieldset>`}<//>`;
  const title = result.data ? t("plan.total", { size: bytes(size) }) : t("plan.buckets");
  return {
    picked,
    fields: { leaveOut: idsWith(false), include: idsWith(true) },
    field: destination
      ? html`<p>${title}</p>${list}`
      : html`<details><summary>${title}</summary>${list}</details>`,
    estimate: result.data && { bytes: size, spaceFactor: result.data.spaceFactor },
  };
}

export function BucketsDialog({ entry: { destination }, title, ...form }) {
  const buckets = useBuckets(destination);
  const submit = ({ password }) =>
    change("SetBackupSchedule", { destination, ...buckets.fields }, undefined, password);
  return html`<${FormDialog} title=${title} ...${form} submit=${submit} success=${t("saved")}>
    ${buckets.field}<${Password} autofocus=${false} /><//>`;
}

/** The choice of a folder with which a new disk takes turns. Its value is `rotateWith`. */
export function RotateWithField() {
  const { data } = useQuery(fetchStatus, []);
  const places = usePlaces(data);
  const folders = (data?.destinations ?? []).filter(({ kind }) => kind === "folder");
  if (!folders.length) return null;
  const option = (to) => ({ value: to.destination, text: titleOf(to, places[to.destination]) });
  return html`<${Choice} label=${t("plan.rotate_with")} hint=${t("plan.rotate_hint")} name="rotateWith"
    before=${[{ value: "", text: t("plan.rotate_none") }]} options=${folders.map(option)} />`;
}

export const RotateField = ({ entry }) =>
  entry.kind === "folder" &&
  html`<${Check} label=${t("plan.rotate")} hint=${t("plan.rotate_hint")}
    name="rotate" defaultChecked=${Boolean(entry.rotation)} />`;

function Rotation({ isAway, isAwayTooLong, oldestBackupAt, awayDaysMax }) {
  if (isAwayTooLong) {
    return html`<${Notice} kind="warn">${t("plan.away_too_long", { when: dateTime(oldestBackupAt) })}<//>`;
  }
  return html`<p class="soft">${t(isAway ? "plan.away" : "plan.rotated", { days: awayDaysMax })}</p>`;
}

function OldVersions({ days, problem, rule }) {
  if (!problem) return html`<p class="soft">${t("plan.versions_expire", { n: days })}</p>`;
  return html`<${Notice} kind="warn">${t("plan.versions_stay", { why: serverText(problem), days })}<//>
    <${Copyable} text=${rule} label=${t("plan.rule")} />`;
}

/** What a destination's card says about these things. A failed run has better figures. */
export function PlanNotices({ entry: { leftOut, rotation, oldVersions, shortage, lastError } }) {
  const figures = shortage && {
    size: bytes(shortage.neededBytes),
    free: bytes(shortage.freeBytes),
  };
  return html`${leftOut.length > 0 && html`<p>${t("plan.left_out", { names: namesOf(leftOut) })}</p>`}
    ${rotation && html`<${Rotation} ...${rotation} />`}
    ${oldVersions && html`<${OldVersions} ...${oldVersions} />`}
    ${figures && !lastError && html`<${Notice} kind="warn">${t("plan.shortage", figures)}<//>`}`;
}

const needOf = (estimate) => ({
  size: bytes(estimate.bytes),
  space: bytes(estimate.bytes * estimate.spaceFactor),
});

/** The field for the space that the owner offers, with what that is enough for. */
export function OfferField({ hint, ...attributes }) {
  const factor = useEstimate().data?.spaceFactor;
  const [space, setSpace] = useState(0);
  const typed = (value) => setSpace(fromGigabytes(value));
  const rule = factor && t("plan.offer_rule", { factor: number(factor, 1) });
  const suits = factor && space > 0 && t("plan.offer_suits", { size: bytes(space / factor) });
  return html`<${Field} hint=${[hint, rule, suits].filter(Boolean).join(" ")}
    name="space" type="number" min="0" step="any" onValue=${typed} ...${attributes} />`;
}

/** How much space to ask a friend for. */
export function OwnNeed() {
  const { data } = useEstimate();
  return data?.bytes > 0 && html`<p>${t("plan.need", needOf(data))}</p>`;
}

/** A warning if a friend's `space` is less than the `estimate` needs. */
export function SmallOffer({ estimate, space }) {
  if (!estimate || !space || space >= estimate.bytes * estimate.spaceFactor) return null;
  const effect = t(space < estimate.bytes ? "plan.small_for_data" : "plan.small_for_history");
  return html`<${Notice} kind="warn">${effect} ${t("plan.need", needOf(estimate))}<//>`;
}

export function FriendOffer({ destination, space }) {
  return html`<${SmallOffer} estimate=${useEstimate(destination).data} space=${space} />`;
}
