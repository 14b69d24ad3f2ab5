// The heartbeat: a request each minute to a monitoring service, which notices when it stops.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { DialogButton, Field } from "../../parts/dialog.js";
import { Card, Notice, QueryResult } from "../../parts/status.js";
import { toast, withToast } from "../../parts/toasts.js";
import { serverText, t } from "../../texts.js";
import { html } from "../../view.js";

export function Heartbeat() {
  const result = useQuery(() => read("GetAlertSettings"), []);
  const set = async (heartbeat) => {
    await change("UpdateAlertSettings", { heartbeat });
    await result.reload();
  };
  const test = () =>
    withToast(async () => {
      const { error } = await change("SendTestHeartbeat");
      toast(error ? serverText(error) : t("heartbeat.sent"), error ? "bad" : "good");
      await result.reload();
    });
  const remove = () => withToast(() => set({ remove: true }), t("saved"));
  const content = ({ heartbeat }) => html`
    ${heartbeat && html`<${Address} heartbeat=${heartbeat} remove=${remove} />`}
    ${!heartbeat && html`<p class="soft">${t("heartbeat.none")}</p>`}
    <div class="row">
      <${DialogButton} label=${t("heartbeat.set")} title=${t("heartbeat.title")} action=${t("save")} submit=${set}>
        <${Field} label=${t("heartbeat.url")} hint=${t("heartbeat.url_hint")} name="url" type="url" required autofocus
          placeholder="https://hc-ping.com/…" />
      <//>
      ${heartbeat && html`<${AsyncButton} class="button" run=${test}>${t("heartbeat.test")}<//>`}
    </div>`;
  return html`<${Card} title=${t("heartbeat.title")} hint=${t("heartbeat.hint")}>
    <${QueryResult} result=${result}>${content}<//>
  <//>`;
}

const Address = ({ heartbeat, remove }) => html`
  <ul class="names"><li>
    <span><strong>${heartbeat.host}</strong><br />
      <span class="soft">${t("heartbeat.sender", { name: heartbeat.sender })}</span></span>
    <button class="button small" onClick=${remove}>${t("remove")}</button>
  </li></ul>
  ${heartbeat.error && html`<${Notice} kind="warn">${serverText(heartbeat.error)}<//>`}`;
