// The address and the login of a drive, on its key's page.
import { request, useQuery } from "../../api.js";
import { Address } from "../../parts/address.js";
import { Copyable } from "../../parts/copy.js";
import { Notice, QueryResult } from "../../parts/status.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";

export const useDriveAddress = ({ accessKeyId: key, policy }) =>
  useQuery(() => request("/api/drives/address", { query: { key } }), [key, policy]);

/** `names` are the buckets in which the drive deletes files permanently. */
export const NoBinWarning = ({ names }) =>
  names.length > 0 &&
  html`<${Notice} kind="warn">${t("drives.no_bin")} ${t("drives.no_bin_in", { names: names.join(", ") })}<//>`;

export function Drive({ made }) {
  const appsAddress = (apps) => html`<dt>${t("drives.apps_address")}</dt>
    <dd><${Address} of=${apps} label=${t("drives.apps_address")} /><p class="hint">${t("drives.apps_hint")}</p></dd>`;
  const content = ({ withoutBin, isForApps, apps, ...address }) => html`
    <${NoBinWarning} names=${withoutBin} />
    <dl class="facts">
      <dt>${t("drives.address")}</dt>
      <dd><${Address} of=${address} label=${t("drives.address")} />
        ${isForApps && html`<p class="hint">${t("drives.apps_too")}</p>`}</dd>
      ${apps && appsAddress(apps)}
      <dt>${t("drives.user")}</dt><dd><${Copyable} text=${made.accessKeyId} label=${t("drives.user")} /></dd>
      <dt>${t("drives.secret")}</dt>
      <dd><${Copyable} text=${made.secretAccessKey} label=${t("drives.secret")} secret /></dd></dl>`;
  return html`<${QueryResult} result=${useDriveAddress(made)}>${content}<//>`;
}
