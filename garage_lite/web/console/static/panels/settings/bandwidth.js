// The limit on the bandwidth that this node uses to send data to other nodes.
import { onNode, read, useQuery } from "../../api.js";
import { DialogButton, Field } from "../../parts/dialog.js";
import { QueryResult } from "../../parts/status.js";
import { number, t } from "../../texts.js";
import { html } from "../../view.js";
import { bandwidthOf, parseLimit } from "../transfer/server.js";

const VARIABLE = "peer-bandwidth";

export function Bandwidth() {
  const result = useQuery(async () => {
    const [health, variables] = await Promise.all([read("GetClusterHealth"), onNode("self", "GetWorkerVariable", { variable: VARIABLE })]);
    return { others: health.knownNodes - 1, limit: variables[VARIABLE] };
  }, []);
  if (!result.error && !result.data?.others) return null; // a single node sends nothing to peers
  const { megabits, from, to } = parseLimit(result.data?.limit ?? "");
  const submit = (fields) => onNode("self", "SetWorkerVariable", { variable: VARIABLE, value: bandwidthOf(fields).bandwidth });
  const values = { n: number(megabits ?? 0, 1), from, to };
  return html`<section class="card spread"><div class="grow"><h2>${t("line.title")}</h2><p class="hint">${t("line.hint")}</p>
    <${QueryResult} result=${result}>${({ limit }) => html`<p>${megabits === undefined ? limit : t(megabits ? (from ? "line.limit_hours" : "line.limit") : "line.none", values)}</p>`}<//></div>
    <${DialogButton} label=${t("line.set")} action=${t("save")} submit=${submit} reload=${result.reload} success=${t("saved")}>
      <${Field} label=${t("line.megabits")} hint=${t("line.megabits_hint")} name="megabits" type="number" min="1" max="7999" step="any" autofocus defaultValue=${megabits || ""} />
      <div class="grid"><${Field} label=${t("line.from")} name="from" type="time" defaultValue=${from} />
        <${Field} label=${t("line.to")} name="to" type="time" defaultValue=${to} /></div>
      <p class="hint">${t("line.hours_hint")}</p><//></section>`;
}
