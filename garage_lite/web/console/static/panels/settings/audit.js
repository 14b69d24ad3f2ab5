// The audit log: changes made through this console, with their client address and result.
import { request, useQuery } from "../../api.js";
import { QueryResult, Tag } from "../../parts/status.js";
import { dateTime, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const SHOWN = 8; // more entries would push the other settings out of view

/** Describe an action. Admin API operations keep their names, which the manual explains. */
const describeAction = (action) => ({
  "POST /login": t("audit.login"), "POST /logout": t("audit.logout"),
  "POST /setup/claim": t("audit.claim"), "POST /api/password": t("audit.password"), "POST /api/update": t("audit.update"),
  "PUT /api/update": t("audit.upload"), "POST /api/box/clock": t("box.clock_set"), "POST /api/box/wifi": t("box.wifi"),
  "POST /api/box/power": t("box.power"), "POST /api/backup/schedule": t("backup.set_up"), "POST /api/backup/off": t("backup.switch_off"),
  "POST /setup/restore": t("restore.title"),
})[action] ?? describeFileAction(action) ?? action;

function describeFileAction(action) {
  const what = action.match(/^POST \/api\/objects\/\w+\/(delete|share)$/)?.[1];
  return what && t(`audit.${what}`);
}

export function Audit() {
  const result = useQuery(() => request("/api/audit"), []);
  const [shown, setShown] = useState(SHOWN);
  return html`<section class="card stack"><div><h2>${t("audit.title")}</h2><p class="hint">${t("audit.hint")}</p></div>
    <${QueryResult} result=${result}>${(lines) => lines.length === 0 ? html`<p class="soft">${t("audit.none")}</p>`
      : html`<ul class="names">${lines.slice(0, shown).map((line, index) => html`<li key=${index}>
        <span><strong>${describeAction(line.action)}</strong> ${line.status >= 400 && html`<${Tag} kind="warn">${t("audit.refused")}<//>`}<br />
          <span class="soft small-text">${dateTime(line.at * 1000)} · ${line.address}${line.about && ` · ${line.about.slice(0, 16)}`}</span></span></li>`)}</ul>
        ${lines.length > shown && html`<div><button class="button small" onClick=${() => setShown(shown * 4)}>${t("files.more")}</button></div>`}`}<//></section>`;
}
