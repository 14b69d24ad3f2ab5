// An appliance's addresses, and the checks and repairs that otherwise need the command line.
import { onNode, request, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { DialogButton, Field, VERBATIM } from "../../parts/dialog.js";
import { Card, QueryResult } from "../../parts/status.js";
import { reloadAfter, toast, withToast } from "../../parts/toasts.js";
import { dateTime, number, t } from "../../texts.js";
import { html } from "../../view.js";

const SCRUB_WORKER = "Block scrub worker";
const POLL_SECONDS = 10;

export function Addresses() {
  const result = useQuery(() => request("/api/box/addresses"), []);
  if (!result.error && !result.data) return null; // the node has a configuration file of its own
  const submit = async (body) => {
    const { restart } = await request("/api/box/addresses", { body });
    toast(t(restart === "none" ? "saved" : `machine.restart_${restart}`));
  };
  const field = (name) => html`<${Field} label=${t(`machine.${name}`)} hint=${t(`machine.${name}_hint`)} name=${name}
    defaultValue=${result.data[name]} ...${VERBATIM} />`;
  return html`<${Card} title=${t("machine.addresses")}>
    <${QueryResult} result=${result}>${(addresses) => html`<dl class="facts">
      <dt>${t("machine.peers")}</dt><dd>${addresses.peers || t("machine.automatic")}</dd>
      <dt>${t("machine.console")}</dt><dd>${addresses.console || t("machine.none")}</dd></dl>
      <div class="row"><${DialogButton} label=${t("machine.addresses_change")} action=${t("save")} submit=${submit} reload=${result.reload}>
        ${field("peers")}${field("console")}<//></div>`}<//><//>`;
}

async function readScrub() {
  const [variables, workers] = await Promise.all([onNode("self", "GetWorkerVariable", {}), onNode("self", "ListWorkers", {})]);
  const worker = workers.find(({ name }) => name === SCRUB_WORKER);
  return {
    progress: worker?.progress,
    isIncomplete: Boolean(worker?.undone && !worker.progress),
    completed: Date.parse(variables["scrub-last-completed"]),
    damaged: Number(variables["scrub-corruptions_detected"]),
  };
}

export function Maintenance() {
  const result = useQuery(readScrub, [], POLL_SECONDS);
  const isAppliance = useQuery(() => request("/api/box/addresses"), []).data;
  const launch = (repairType) => onNode("self", "LaunchRepairOperation", { repairType });
  const scrub = (command) => () => reloadAfter(launch({ scrub: command }), result.reload, t(`machine.scrub_${command}_done`));
  const repair = () => withToast(async () => {
    await launch("tables");
    await onNode("self", "RetryBlockResync", { all: true });
    await launch("blocks");
  }, t("machine.repair_done"));
  return html`<${Card} title=${t("machine.maintenance")} hint=${t("machine.maintenance_hint")}>
    <${QueryResult} result=${result}>${({ progress, isIncomplete, completed, damaged }) => html`
      <dl class="facts"><dt>${t("machine.scrub_last")}</dt><dd>${completed ? dateTime(completed) : t("machine.scrub_never")}</dd>
        ${progress && html`<dt>${t("machine.scrub_current")}</dt><dd>${t("machine.scrub_percent", { percent: number(Math.floor(parseFloat(progress))) })}</dd>`}
        <dt>${t("machine.scrub_damaged")}</dt><dd>${number(damaged)}</dd></dl>
      ${isIncomplete && html`<p class="notice warn">${t("machine.scrub_incomplete")}</p>`}
      <div class="row"><${AsyncButton} class="button" run=${scrub(progress ? "cancel" : "start")}>${t(progress ? "machine.scrub_cancel" : "machine.scrub_start")}<//>
        <${AsyncButton} class="button" run=${repair}>${t("machine.repair")}<//>
        ${isAppliance && html`<a class="button" href="/maintenance/repair">${t("job.repair")}</a>`}</div>`}<//><//>`;
}
