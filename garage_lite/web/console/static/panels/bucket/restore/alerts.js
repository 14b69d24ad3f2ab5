// The alerts about mass changes: their notice, and the two ways to answer one.
import { request, useQuery } from "../../../api.js";
import { Check, Dialog, DialogButton, Form } from "../../../parts/dialog.js";
import { readAll } from "../../../parts/list.js";
import { ErrorNotice, Notice, QueryResult } from "../../../parts/status.js";
import { dateTime, sanitizeName, t } from "../../../texts.js";
import { user } from "../../../user.js";
import { html, useState } from "../../../view.js";
import { GoBackSteps, RestoreDialog, keepsVersions } from "./dialog.js";
import { UndoSteps } from "./undo.js";

const fetchAlerts = () => request("/api/mass-changes");

function authorName({ by, device, person }) {
  if (by === "anonymous") return t("mass.visitors");
  if (by === "/") return "admin";
  return sanitizeName(device || person || by);
}

function describe(alert) {
  const { bucket, folder, firstAt, until, device, person, deleted, replaced } = alert;
  const place = sanitizeName(`${bucket}/${folder}`.slice(0, -1));
  const name = authorName(alert);
  if (alert.isBack)
    return html`<strong>${t("mass.back", { place })}</strong> ${t("mass.back_earlier", { name })}`;
  const isAfter = (when) => new Date(until) > new Date(when);
  const limit = isAfter(Date.now()) ? "mass.until" : "mass.expired";
  return html`<strong>${t("mass.what", { deleted, replaced, place, when: dateTime(firstAt) })}</strong>
    ${" "}${device ? t("mass.device", { name }) : person && t("mass.person", { name })}
    ${" "}${until ? t(isAfter(firstAt) ? limit : "mass.no_versions", { when: dateTime(until) }) : t("mass.no_limit")}`;
}

/** Shows one alert at a time, first those whose files are not back yet. */
export function MassChanges({ alerts, error, reload, isShown }) {
  const [undone, undo] = useState(null);
  const [chosenId, choose] = useState(null);
  const ordered = [...alerts].sort((a, b) => Boolean(a.isBack) - Boolean(b.isBack));
  const alert = ordered.find(({ id }) => id === chosenId) ?? ordered[0];
  const position = ordered.indexOf(alert) + 1;
  const next = html`<button class="button small quiet" onClick=${() => choose(ordered[position]?.id)}>
    ${t("mass.next", { position, total: ordered.length })}</button>`;
  const actions =
    alert &&
    html`<div class="row">
      <button class="button small ${alert.isBack ? "" : "primary"}" onClick=${() => undo(alert)}>
        ${t("mass.undo")}</button>
      <${Answer} key=${alert.id} alert=${alert} label=${t("mass.intended")} reload=${reload}
        offersUnwatch=${alert.canUnwatch && !alert.isBack} />
      ${ordered.length > 1 && next}</div>`;
  const notice = alert
    ? html`<${Notice} kind=${alert.isBack ? "" : "bad"} action=${actions}>${describe(alert)}<//>`
    : html`<${ErrorNotice} error=${error} />`;
  return html`${isShown && html`<div class="banner">${notice}</div>`}
    ${undone && html`<${Undo} key="undo" alert=${undone} reload=${reload} close=${() => undo(null)} />`}`;
}

function Answer({ alert, label, reload, offersUnwatch }) {
  const submit = (fields) => {
    const body = { id: alert.id, stopWatching: Boolean(fields.stopWatching) };
    return request("/api/mass-changes/answer", { body });
  };
  const names = { name: authorName(alert), place: sanitizeName(alert.bucket) };
  const unwatch = html`
    <${Check} name="stopWatching" label=${t("mass.unwatch", names)} hint=${t("mass.unwatch_hint")} />`;
  return html`<${DialogButton} kind="small" action=${t("mass.close")} danger ...${{ label, submit, reload }}>
    <p>${describe(alert)}</p><p>${t("mass.gives_up")}</p>${offersUnwatch && unwatch}<//>`;
}

/** Offers to disconnect the alert's device, and then restores. */
function Undo({ alert, reload, close }) {
  const { accessKeyId, bucketId } = alert;
  const [isDecided, decide] = useState(!accessKeyId);
  const [isByFolder, setByFolder] = useState(!alert.hasVersions);
  const keys = useQuery((signal) => readAll("ListKeysInfo", signal), []);
  const isOutOfReach = accessKeyId && keys.data?.every((key) => key.accessKeyId !== accessKeyId);
  const name = authorName(alert);
  const title = isByFolder ? t("rewind.title") : t("undo.title", { name });
  const goBack = () => setByFolder(true);
  const steps = (loaded) => html`<${Steps} ...${{ alert, loaded, reload, isByFolder, goBack }} />`;
  if (isDecided || isOutOfReach)
    return html`<${RestoreDialog} ...${{ title, bucketId, steps, close }}>
      ${isOutOfReach && !user.administrator && html`<${Notice} kind="warn">${t("mass.ask", { name })}<//>`}<//>`;
  const disconnect = () => request("/api/devices/lost", { body: { accessKeyId } });
  return html`<${Dialog} title=${t("mass.disconnect_first", { name })} close=${close}>
    <${QueryResult} result=${keys}>${() => html`<${Form} action=${t("mass.disconnect")} danger
      close=${close} submit=${disconnect} done=${() => decide(true)}><p>${t("mass.disconnect_hint")}</p><//>`}<//>
    <div class="actions"><button class="button" onClick=${() => decide(true)}>${t("mass.stay")}</button></div><//>`;
}

/** Only versions record their author. Without them, the alert's folder goes back in time. */
function Steps({ alert, loaded, reload, isByFolder, goBack }) {
  const { by, folder, before } = alert;
  const outcome = (job) => html`<${Outcome} key=${job?.id} alert=${alert} reload=${reload} />`;
  if (!isByFolder && keepsVersions(loaded.bucket)) {
    const author = { by, folder, name: authorName(alert) };
    return html`<${UndoSteps} ...${loaded} ...${{ author, alert, outcome, goBack }} />`;
  }
  const isLate = (job) => Date.parse(job.to) > Date.parse(before);
  const check = (job) => isLate(job) && html`<${Notice} kind="bad">${t("mass.too_late")}<//>`;
  return html`<${GoBackSteps} ...${loaded} scope=${{ prefix: folder }} time=${before} ...${{ outcome, check }} />`;
}

/** Says whether the node has ended the alert. */
function Outcome({ alert, reload }) {
  const result = useQuery(async () => {
    const [alerts] = await Promise.all([fetchAlerts(), reload()]);
    return alerts.find(({ id }) => id === alert.id) ?? null;
  }, []);
  const notice = (open) => {
    if (!open) return html`<${Notice} kind="good">${t("mass.closed")}<//>`;
    const label = t(open.isBack ? "mass.earlier_intended" : "mass.close");
    const button = html`<${Answer} alert=${open} label=${label} reload=${result.reload} />`;
    return html`<${Notice} action=${button}>
      ${t(open.isBack ? "mass.open_earlier" : "mass.open", { name: authorName(open) })}<//>`;
  };
  return html`<${QueryResult} result=${result}>${notice}<//>`;
}

/** The warning in a form that removes old versions from these buckets. */
export function OpenAlerts({ buckets }) {
  const { data = [], error } = useQuery(fetchAlerts, []);
  const open = data.filter(({ bucketId }) => buckets.some(({ id }) => id === bucketId));
  return html`<${ErrorNotice} error=${error} />
    ${open.map(({ bucket }) => html`<${Notice} kind="bad">${t("mass.warning", { name: sanitizeName(bucket) })}<//>`)}`;
}
