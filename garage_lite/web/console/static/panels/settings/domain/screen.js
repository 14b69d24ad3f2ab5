// The screen "Domain and HTTPS", and the card in the settings that leads to it.
import { change, read, request, useQuery } from "../../../api.js";
import { Copyable } from "../../../parts/copy.js";
import { Check, DialogButton, Field, VERBATIM } from "../../../parts/dialog.js";
import { Icon } from "../../../parts/icon.js";
import { useJobs } from "../../../parts/job.js";
import { Card, Notice, QueryResult } from "../../../parts/status.js";
import { Title } from "../../../parts/title.js";
import { to } from "../../../router.js";
import { t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { Setup } from "./setup.js";
import { PublicConsole, Status } from "./status.js";

export function DomainCard() {
  const { data } = useQuery(() => read("GetPublicAddresses"), []);
  return html`<section class="card spread"><div class="grow"><h2>${t("domain.title")}</h2><p class="hint">${t("domain.hint")}</p>
    ${data?.s3Url && html`<p><code>${data.s3Url}</code></p>`}</div>
    <a class="button" href=${to("settings", "domain")}>${t("domain.open")}</a></section>`;
}

export function DomainScreen() {
  const result = useJobs(() => Promise.all([read("GetHttpsStatus"), read("GetPublicAddresses")]));
  const [editing, setEditing] = useState(false);
  const { reload } = result;
  const saved = async () => {
    await reload();
    setEditing(false);
  };
  return html`
    <a class="row back" href=${to("settings", "network")}><${Icon} name="back" />${t("shell.settings")}</a>
    <${Title}>${t("domain.title")}<//>
    <div class="stack narrow"><${QueryResult} result=${result}>${([status, addresses]) => html`
      ${!status.isLegoInstalled && html`<${Notice} kind="warn">${t("domain.no_lego")}<//>`}
      ${status.settings && !editing
        ? html`<${Status} status=${status} reload=${reload} edit=${() => setEditing(true)} />
          <${PublicConsole} status=${status} reload=${reload} />`
        : html`<${Setup} status=${status} saved=${saved} cancel=${status.settings && (() => setEditing(false))} />`}
      <${OwnProxy} addresses=${addresses} reload=${reload} />`}<//>
      <p><a href="/manual/https" target="_blank">${t("connect.more")}</a></p></div>`;
}

/** The S3 address of the owner's VPN, reverse proxy or tunnel. */
function OwnProxy({ addresses: { proxyUrl, proxyIsVpn, configuredUrl }, reload }) {
  const { data } = useQuery(() => request("/api/endpoints"), [proxyUrl]);
  const found = !proxyUrl && data && [data, ...data.others].find(({ reach }) => reach === "vpn")?.url;
  const submit = ({ url, vpn }) => change("SetPublicEndpoint", { url, vpn: !!vpn });
  return html`<${Card} title=${t("domain.proxy")} hint=${t("domain.proxy_hint")}>
    ${configuredUrl && html`<${Notice}>${t("domain.proxy_configured", { url: configuredUrl })}<//>`}
    ${found && html`<${Notice}>${t("domain.proxy_found", { url: found })}<//>`}
    ${proxyUrl && html`<${Copyable} text=${proxyUrl} label=${t("domain.proxy_url")} />`}
    <div><${DialogButton} label=${t(proxyUrl ? "domain.proxy_change" : "domain.proxy_set")} title=${t("domain.proxy")} action=${t("save")} submit=${submit} reload=${reload} success=${t("saved")}>
      <${Field} label=${t("domain.proxy_url")} hint=${t("domain.proxy_url_hint")} name="url" inputmode="url" autofocus
        ...${VERBATIM} placeholder="https://s3.example.org" defaultValue=${proxyUrl || found || ""} />
      <${Check} label=${t("domain.proxy_vpn")} name="vpn" defaultChecked=${proxyIsVpn || found} /><//></div><//>`;
}
