// The alerts about mass changes: their banners, and the two ways to answer one.
import { request, useQuery } from "../../../api.js";
import { Dialog, DialogButton, Form } from "../../../parts/dialog.js";
import { readAll } from "../../../parts/list.js";
import { ErrorNotice, Notice, QueryResult } from "../../../parts/status.js";
import { dateTime, sanitizeName, t } from "../../../texts.js";
import { user } from "../../../user.js";
import { html, useState } from "../../../view.js";
import { GoBack } from "./dialog.js";

const fetchAlerts = () => request("/api/mass-changes");
const answer = ({ id }) => request("/api/mass-changes/answer", { body: { id } });

function describe({ bucket, folder, firstAt, until, device, ...counts }) {
  const place = sanitizeName(`${bucket}/${folder}`.slice(0, -1));
  const isAfter = (when) => new Date(until) > new Date(when);
  const limit = isAfter(Date.now()) ? "mass.until" : "mass.expired";
  return html`<strong>${t("mass.what", { ...counts, place, when: dateTime(firstAt) })}</strong>
    ${" "}${device && t("mass.device", { name: sanitizeName(device) })}
    ${" "}${until ? t(isAfter(firstAt) ? limit : "mass.no_versions", { when: dateTime(until) }) : t("mass.no_limit")}`;
}

export function Banners({ alerts, error, reload }) {
  const [undone, undo] = useState(null);
  const actions = (alert) => html`<div class="row">
    <button class="button small primary" onClick=${() => undo(alert)}>${t("mass.undo")}</button>
    <${Answer} alert=${alert} label=${t("mass.intended")} reload=${reload} /></div>`;
  const banner = (alert) => html`<div key=${alert.id} class="page banner">
    <${Notice} kind="bad" action=${actions(alert)}>${describe(alert)}<//></div>`;
  return html`${alerts.map(banner)}<${ErrorNotice} error=${error} />
    ${undone && html`<${Undo} key="undo" alert=${undone} reload=${reload} close=${() => undo(null)} />`}`;
}

const Answer = ({
  alert,
  ...form
}) => html`<${DialogButton} kind="small" action=${t("mass.close")} danger
  submit=${() => answer(alert)} ...${form}><p>${describe(alert)}</p><p>${t("mass.gives_up")}</p><//>`;

function Undo({ alert, reload, close }) {
  const { accessKeyId, bucketId, before } = alert;
  const [prefix, setPrefix] = useState(alert.folder);
  const [isDecided, decide] = useState(!accessKeyId);
  const keys = useQuery((signal) => readAll("ListKeysInfo", signal), []);
  const isOutOfReach = accessKeyId && keys.data?.every((key) => key.accessKeyId !== accessKeyId);
  const name = sanitizeName(alert.device ?? accessKeyId ?? "");
  const outcome = (job) => html`<${Outcome} key=${job?.id} ...${{ alert, job, reload }} />`;
  const widen = html`<button class="button small" onClick=${() => setPrefix("")}>${t("mass.widen")}</button>`;
  const check = ({ to, restored, warnings }) => {
    if (Date.parse(to) > Date.parse(before))
      return html`<${Notice} kind="bad">${t("mass.too_late")}<//>`;
    const mayLack = restored.objects < alert.deleted + alert.replaced || warnings.length > 0;
    return prefix && mayLack && html`<${Notice} kind="warn" action=${widen}>${t("mass.moved")}<//>`;
  };
  if (isDecided || isOutOfReach)
    return html`<${GoBack} key=${prefix} scope=${{ prefix }} time=${before} ...${{ bucketId, outcome, check, close }}>
      ${isOutOfReach && !user.administrator && html`<${Notice} kind="warn">${t("mass.ask", { name })}<//>`}<//>`;
  const disconnect = () => request("/api/devices/lost", { body: { accessKeyId } });
  return html`<${Dialog} title=${t("mass.disconnect_first", { name })} close=${close}>
    <${QueryResult} result=${keys}>${() => html`<${Form} action=${t("mass.disconnect")} danger
      close=${close} submit=${disconnect} done=${() => decide(true)}><p>${t("mass.disconnect_hint")}</p><//>`}<//>
    <div class="actions"><button class="button" onClick=${() => decide(true)}>${t("mass.stay")}</button></div><//>`;
}

/** An answer releases the backups' kept generation, so any doubt leaves it to the user. */
const undoes = (job, alert) =>
  job?.state === "finished" &&
  !(job.failed || job.warnings.length || alert.others) &&
  job.restored.objects >= alert.deleted + alert.replaced &&
  alert.folder.startsWith(job.prefix) &&
  Date.parse(job.to) === Date.parse(alert.before) &&
  Date.parse(job.startedAt) >= Date.parse(alert.lastAt);

function Outcome({ alert, job, reload }) {
  const result = useQuery(async () => {
    const open = (await fetchAlerts()).find(({ id }) => id === alert.id);
    if (open && !undoes(job, open)) return open;
    if (open) await answer(open);
    return reload().then(() => null);
  }, []);
  const button = html`<${Answer} alert=${result.data} label=${t("mass.close")} reload=${result.reload} />`;
  return html`<${QueryResult} result=${result}>${(open) => html`
    <${Notice} kind=${open ? "" : "good"} action=${open && button}>${t(open ? "mass.open" : "mass.closed")}
      ${" "}${open?.others > 0 && t("mass.others", { n: open.others })}<//>`}<//>`;
}

/** The warning in a form that removes old versions from these buckets. */
export function OpenAlerts({ buckets }) {
  const { data = [], error } = useQuery(fetchAlerts, []);
  const open = data.filter(({ bucketId }) => buckets.some(({ id }) => id === bucketId));
  return html`<${ErrorNotice} error=${error} />
    ${open.map(({ bucket }) => html`<${Notice} kind="bad">${t("mass.warning", { name: sanitizeName(bucket) })}<//>`)}`;
}
