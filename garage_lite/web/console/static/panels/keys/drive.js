// A computer's drive: what it opens, its address and login, and the steps for each system.
import { request, useQuery } from "../../api.js";
import { Address } from "../../parts/address.js";
import { Copyable } from "../../parts/copy.js";
import { Choice } from "../../parts/list.js";
import { Notice, QueryResult } from "../../parts/status.js";
import { sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";

/** What each system has in place of "http" in an address. */
const SCHEMES = { mac: null, windows: null, gnome: "dav", kde: "webdav" };

export const isDrive = ({ policy }) => policy?.includes('"GarageLiteDrive"');

/** `places` is the response of GET /api/drives. */
export function DrivePlace({ places }) {
  const [picked, pick] = useState();
  const [place, hasBin] = places.find(([path]) => path === picked) ?? places[0] ?? ["", true];
  const textOf = (path) => (path === "*/" ? t("drives.everywhere") : sanitizeName(path));
  return html`<${Choice} label=${t("drives.place")} name="place" value=${place} setValue=${pick}
      options=${places.map(([value]) => ({ value, text: textOf(value) }))} />
    ${!hasBin && html`<${Notice} kind="warn">${t("drives.no_bin")}<//>`}`;
}

export function Drive({ made: { accessKeyId: key, secretAccessKey, policy } }) {
  const result = useQuery(() => request("/api/drives/address", { query: { key } }), [key, policy]);
  const warning = (names) => `${t("drives.no_bin")} ${t("drives.no_bin_in", { names })}`;
  return html`<${QueryResult} result=${result}>${({
    withoutBin,
    isForApps,
    apps,
    ...address
  }) => html`
    ${withoutBin.length > 0 && html`<${Notice} kind="warn">${warning(withoutBin.join(", "))}<//>`}
    <dl class="facts">
      <dt>${t("drives.address")}</dt>
      <dd><${Address} of=${address} label=${t("drives.address")} />
        ${isForApps && html`<p class="hint">${t("drives.apps_too")}</p>`}</dd>
      ${
        apps &&
        html`<dt>${t("drives.apps_address")}</dt>
        <dd><${Address} of=${apps} label=${t("drives.apps_address")} />
          <p class="hint">${t("drives.apps_hint")}</p></dd>`
      }
      <dt>${t("drives.user")}</dt><dd><${Copyable} text=${key} label=${t("drives.user")} /></dd>
      <dt>${t("drives.secret")}</dt>
      <dd><${Copyable} text=${secretAccessKey} label=${t("drives.secret")} secret /></dd></dl>
    ${Object.keys(SCHEMES).map((system) => html`<${Steps} system=${system} address=${address} />`)}
    <a href="/manual/guide/drive" target="_blank">${t("drives.guide")}</a>`}<//>`;
}

function Steps({ system, address }) {
  const spelled = ({ url, reach }) => ({ url: url.replace("http", SCHEMES[system]), reach });
  const own = SCHEMES[system] && { ...spelled(address), others: address.others.map(spelled) };
  const limits = html`<p>${t("drives.limits")}</p>
    <a href="/static/explorer-limits.reg" download="explorer-limits.reg">${t("drives.limits_file")}</a>`;
  return html`<details name="system"><summary>${t(`drives.system_${system}`)}</summary>
    <div class="stack"><p>${t(`drives.steps_${system}`)}</p>
      ${own && html`<${Address} of=${own} label=${t("drives.address")} />`}
      ${system === "windows" && limits}</div></details>`;
}
