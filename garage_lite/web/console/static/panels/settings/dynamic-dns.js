// The dynamic DNS name, which follows the public address of this node's network.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Check, Field, FormDialog, VERBATIM } from "../../parts/dialog.js";
import { Choice } from "../../parts/list.js";
import { Notice, QueryResult, Tag } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { dateTime, serverText, t } from "../../texts.js";
import { html, useEffect, useState } from "../../view.js";

const KINDS = { current: "good", checking: "", failing: "warn", stopped: "bad" };

export function DynamicDns() {
  const result = useQuery(() => read("GetDynamicDns"), []);
  const [open, setOpen] = useState(false);
  useEffect(() => {
    if (!result.data?.settings) return undefined;
    const timer = setTimeout(result.reload, result.data.state === "checking" ? 1000 : 30_000);
    return () => clearTimeout(timer);
  }, [result.data]);
  const run = (operation, body) => () => reloadAfter(change(operation, body), result.reload);
  return html`<section class="card stack"><div><h2>${t("ddns.title")}</h2>
    <p class="hint">${t("ddns.hint")} <a href="/manual/cluster/remote-access#dynamic-dns" target="_blank">${t("network.manual")}</a></p></div>
    <${QueryResult} result=${result}>${({ state, error, settings, addresses, updatedAt }) => html`
      ${settings && html`<dl class="facts"><dt>${t("ddns.name")}</dt><dd>${settings.name} <${Tag} kind=${KINDS[state]}>${t(`ddns.state_${state}`)}<//></dd>
        ${updatedAt && html`<dt>${t("ddns.addresses")}</dt><dd>${addresses.join(", ") || "–"}</dd><dt>${t("ddns.updated")}</dt><dd>${dateTime(updatedAt)}</dd>`}</dl>`}
      ${error && html`<${Notice} kind="warn">${serverText(error)} ${settings && t(state === "stopped" ? "ddns.stopped" : "ddns.retries")}<//>`}
      <div class="row"><button class="button" onClick=${() => setOpen(true)}>${t(settings ? "ddns.change" : "ddns.set")}</button>
        ${settings && error && html`<${AsyncButton} class="button" run=${run("SetDynamicDns", {})}>${t("ddns.retry")}<//>`}
        ${(settings || error) && html`<${AsyncButton} class="button" run=${run("DeleteDynamicDns")}>${t("ddns.remove")}<//>`}</div>`}<//>
    ${open && html`<${Form} saved=${result.data.settings} close=${() => setOpen(false)} reload=${result.reload} />`}</section>`;
}

function Form({ saved, ...form }) {
  const [protocol, setProtocol] = useState(saved?.protocol ?? "duckdns");
  const kept = saved?.protocol === protocol ? saved : null;
  const submit = (fields) =>
    change("SetDynamicDns", { ...fields, secret: fields.secret || null, ipv6: Boolean(fields.ipv6) });
  const text = (name, more) => html`<${Field} key=${protocol + name} label=${more.label ?? t(`ddns.${name}`)} name=${name}
    defaultValue=${kept?.[name] ?? ""} ...${VERBATIM} ...${more} />`;
  return html`<${FormDialog} title=${t("ddns.title")} submit=${submit} ...${form}>
    <${Choice} label=${t("ddns.provider")} name="protocol" value=${protocol} setValue=${setProtocol}
      options=${["duckdns", "dyndns2"].map((value) => ({ value, text: t(`ddns.provider_${value}`) }))} />
    ${text("name", { required: true, hint: t("ddns.name_hint") })}
    ${protocol === "dyndns2" && [text("server", { required: true, hint: t("ddns.server_hint") }), text("username", { required: true })]}
    <${Field} label=${t(`ddns.secret_${protocol}`)} hint=${kept && t("ddns.secret_kept")} name="secret" type="password" required=${!kept} autocomplete="new-password" />
    ${protocol === "dyndns2" && text("checkUrl", { label: t("ddns.check"), hint: t("ddns.check_hint") })}
    <${Check} label=${t("ddns.ipv6")} name="ipv6" defaultChecked=${saved?.ipv6 ?? true} /><//>`;
}
