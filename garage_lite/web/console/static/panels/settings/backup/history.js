// A destination's generations, and the settings that decide how many there are.
import { change, read, useQuery } from "../../../api.js";
import { Field, FormDialog, Password, VERBATIM } from "../../../parts/dialog.js";
import { Notice, QueryResult, Tag } from "../../../parts/status.js";
import { dateTime, serverText, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { BandwidthFields, bandwidthOf, TokenField } from "../../transfer/server.js";
import { IntervalField, useForce } from "./add.js";
import { RotateField } from "./plan.js";
import { contentsOf, namesOf } from "./summary.js";

const SUGGESTED = { last: 3, daily: 7, weekly: 4, monthly: 12 };
const PERIODS = Object.keys(SUGGESTED);
const COUNT_MAX = 400;

/** The list is read from the destination, so it loads only when the user opens it. */
export function History({ entry }) {
  const [isOpen, setOpen] = useState(false);
  const kept = PERIODS.filter((period) => entry.retention[period]).map((period) => t(`generations.kept_${period}`, { n: entry.retention[period] }));
  return html`<details onToggle=${(event) => setOpen(event.target.open)}>
    <summary>${entry.generations ? t("generations.count", { n: entry.generations }) : t("generations.title")}</summary>
    <div class="stack tight"><p class="hint">${t("generations.policy", { list: kept.join(", ") })}</p>
      ${isOpen && entry.generations !== 0 && html`<${Generations} entry=${entry} />`}</div></details>`;
}

function Generations({ entry: { destination, generations: count, lastGood, lastError, damagedGenerations } }) {
  const result = useQuery(() => read("ListBackupGenerations", { destination }), [destination, count, lastGood?.madeAt, lastError?.at, damagedGenerations.join()]);
  return html`<${QueryResult} result=${result}>${({ generations }) => html`<ul class="names">${generations.map((each) => html`
    <li key=${each.madeAt}><div><p>${dateTime(each.madeAt)} ${!each.isComplete && html`<${Tag} kind="warn">${t("generations.incomplete")}<//>`}
      ${each.isDamaged && html`<${Tag} kind="bad">${t("generations.damaged")}<//>`}</p>
      <p class="soft small-text">${contentsOf(each)}</p>
      ${each.leftOut.length > 0 && html`<p class="small-text">${t("plan.left_out", { names: namesOf(each.leftOut) })}</p>`}
      ${each.problems.map((problem) => html`<p key=${problem} class="small-text">${serverText(problem)}</p>`)}</div></li>`)}</ul>`}<//>`;
}

/** The dialog named "history" proposes the usual numbers instead of the current ones. */
export function SettingsDialog({ entry, title, dialog, ...form }) {
  const retention = dialog.name === "history" ? SUGGESTED : entry.retention;
  const [counts, setCounts] = useState(retention);
  const isLowered = PERIODS.some((period) => counts[period] < entry.retention[period]);
  const atRisk = isLowered ? entry.generations - Math.max(counts.last, 1) : 0;
  const [send, forceField] = useForce(entry.lastError);
  const submit = async (fields) => {
    const { accessKeyId, secretAccessKey, sessionToken } = fields;
    if (accessKeyId && !secretAccessKey && (sessionToken || accessKeyId.trim() !== entry.accessKeyId)) throw new Error(t("transfer.secret_needed"));
    await send(change("SetBackupSchedule", {
      destination: entry.destination, intervalSeconds: Number(fields.interval), force: Boolean(fields.force), ...bandwidthOf(fields),
      rotate: Boolean(fields.rotate),
      retention: Object.fromEntries(PERIODS.map((period) => [period, Number(fields[period])])),
      ...(secretAccessKey && { accessKeyId, secretAccessKey, sessionToken }),
    }, undefined, fields.password));
  };
  return html`<${FormDialog} title=${title} danger=${isLowered} ...${form} submit=${submit} success=${t("saved")}>
    <${IntervalField} seconds=${entry.intervalSeconds} /><${RotateField} entry=${entry} />
    <fieldset class="stack"><legend>${t("generations.how_many")}</legend>
      <div class="counts">${PERIODS.map((period) => html`<${Field} key=${period} label=${t(`generations.${period}`)} name=${period} type="number" required
        min=${period === "last" ? 1 : 0} max=${COUNT_MAX} defaultValue=${String(retention[period])} onValue=${(n) => setCounts({ ...counts, [period]: Number(n) || 0 })} />`)}</div>
      <p class="hint">${t("generations.hint")}</p>
      ${atRisk > 0 && html`<${Notice} kind="warn">${t("generations.deletes", { n: atRisk, total: entry.generations })}<//>`}</fieldset>
    ${entry.kind !== "folder" && html`<${BandwidthFields} bandwidth=${entry.bandwidth} />`}
    ${entry.kind === "s3" && html`<${Field} label=${t("key.id")} name="accessKeyId" required defaultValue=${entry.accessKeyId} ...${VERBATIM} />
      <${Field} label=${t("key.secret")} hint=${t("transfer.secret_kept")} name="secretAccessKey" type="password" autocomplete="new-password" />
      <${TokenField} />`}
    <${Password} autofocus=${false} />${forceField}<//>`;
}
