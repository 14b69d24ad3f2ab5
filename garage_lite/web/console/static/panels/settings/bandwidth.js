// The limit on the bandwidth that this node uses to send data to other nodes.
import { onNode, read, useQuery } from "../../api.js";
import { DialogButton, Field } from "../../parts/dialog.js";
import { QueryResult } from "../../parts/status.js";
import { toast } from "../../parts/toasts.js";
import { number, t } from "../../texts.js";
import { html } from "../../view.js";

const VARIABLE = "peer-bandwidth";
const BYTES = { "": 1, K: 1e3, M: 1e6, G: 1e9 };
export const MEGABIT = 125_000;

/**
 * Parse a limit into form values. Return {} for a schedule with several periods, which only the
 * command line can set.
 */
export function parseLimit(text) {
  const [, digits, unit, ...hours] = text.match(/^(\d+)([KMG]?)(?: +(\d+:\d+)-(\d+:\d+))?$/) ?? [];
  const [from, to] = hours.map((hour) => hour?.padStart(5, "0") ?? "");
  return digits ? { megabits: (digits * BYTES[unit]) / MEGABIT, from, to } : {};
}

export function Bandwidth() {
  const result = useQuery(async () => {
    const [health, variables] = await Promise.all([read("GetClusterHealth"), onNode("self", "GetWorkerVariable", { variable: VARIABLE })]);
    return { others: health.knownNodes - 1, limit: variables[VARIABLE] };
  }, []);
  if (!result.error && !result.data?.others) return null; // a single node sends nothing to peers
  const { megabits, from, to } = parseLimit(result.data?.limit ?? "");
  const submit = async (fields) => {
    const hours = fields.from || fields.to ? ` ${fields.from || "00:00"}-${fields.to || "00:00"}` : "";
    const value = fields.megabits ? `${Math.round(fields.megabits * MEGABIT)}${hours}` : "0";
    await onNode("self", "SetWorkerVariable", { variable: VARIABLE, value });
    await result.reload();
    toast(t("saved"));
  };
  const values = { n: number(megabits ?? 0, 1), from, to };
  return html`<section class="card spread"><div class="grow"><h2>${t("line.title")}</h2><p class="hint">${t("line.hint")}</p>
    <${QueryResult} result=${result}>${({ limit }) => html`<p>${megabits === undefined ? limit : t(megabits ? (from ? "line.limit_hours" : "line.limit") : "line.none", values)}</p>`}<//></div>
    <${DialogButton} label=${t("line.set")} action=${t("save")} submit=${submit}>
      <${Field} label=${t("line.megabits")} hint=${t("line.megabits_hint")} name="megabits" type="number" min="1" max="7999" step="any" autofocus defaultValue=${megabits || ""} />
      <div class="grid"><${Field} label=${t("line.from")} name="from" type="time" defaultValue=${from} />
        <${Field} label=${t("line.to")} name="to" type="time" defaultValue=${to} /></div>
      <p class="hint">${t("line.hours_hint")}</p><//></section>`;
}
