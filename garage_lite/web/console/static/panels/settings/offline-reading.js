// Whether this box shows its own copy to the home network while it has no quorum.
import { onNode, useQuery } from "../../api.js";
import { QueryResult } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";

const variable = "offline-reading";

export const OfflineChoice = (input) => html`
  <label class="check"><input type="checkbox" name="offline" ...${input} />
    <span><strong>${t("offline.allow")}</strong><br />
      <span class="hint">${t("offline.allow_hint")}</span></span></label>`;

export function OfflineReading() {
  const result = useQuery(() => onNode("self", "GetWorkerVariable", { variable }), []);
  const toggle = async ({ target }) => {
    const value = target.checked ? "1" : "0";
    await withToast(() => onNode("self", "SetWorkerVariable", { variable, value }), t("saved"));
    await result.reload();
  };
  return html`<section class="card stack"><h2>${t("offline.allow_title")}</h2>
    <${QueryResult} result=${result}>${(values) =>
      html`<${OfflineChoice} checked=${values[variable] === "1"} onChange=${toggle} />`}<//></section>`;
}
