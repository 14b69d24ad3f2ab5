// Whether this box shows its own copy to the home network while it has no quorum.
import { onNode, useQuery } from "../../api.js";
import { Check } from "../../parts/dialog.js";
import { Card, QueryResult } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";

const variable = "offline-reading";

export const OfflineChoice = (input) => html`
  <${Check} strong label=${t("offline.allow")} hint=${t("offline.allow_hint")} name="offline" ...${input} />`;

export function OfflineReading() {
  const result = useQuery(() => onNode("self", "GetWorkerVariable", { variable }), []);
  const toggle = async ({ target }) => {
    const value = target.checked ? "1" : "0";
    await withToast(() => onNode("self", "SetWorkerVariable", { variable, value }), t("saved"));
    await result.reload();
  };
  return html`<${Card} title=${t("offline.allow_title")}>
    <${QueryResult} result=${result}>${(values) =>
      html`<${OfflineChoice} checked=${values[variable] === "1"} onChange=${toggle} />`}<//><//>`;
}
