// A bucket's website settings: whether it is enabled, its documents and its addresses.
import { change, request, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Field } from "../../parts/dialog.js";
import { Notice } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";

export function Tab({ bucket, reload }) {
  const [on, setOn] = useState(bucket.websiteAccess);
  const config = bucket.websiteConfig ?? {};
  const submit = async (event) => {
    event.preventDefault();
    const fields = Object.fromEntries(new FormData(event.target));
    const websiteAccess = on
      ? { enabled: true, indexDocument: fields.index || "index.html", errorDocument: fields.error || null }
      : { enabled: false };
    await withToast(async () => {
      await change("UpdateBucket", { websiteAccess }, { id: bucket.id });
      await reload();
    }, t("saved"));
  };
  return html`
    <form class="card stack narrow" onSubmit=${submit}>
      <label class="check"><input type="checkbox" checked=${on} onChange=${(event) => setOn(event.target.checked)} />
        <span><strong>${t("website.show")}</strong><br /><span class="hint">${t("website.show_hint")}</span></span></label>
      ${on && html`
        <${Notice} kind="warn">${t("website.public")}<//>
        <${Field} label=${t("website.index")} hint=${t("website.index_hint")} name="index" defaultValue=${config.indexDocument ?? "index.html"} required />
        <${Field} label=${t("website.error")} hint=${t("website.error_hint")} name="error" defaultValue=${config.errorDocument ?? ""} placeholder="404.html" />`}
      ${config.routingRules?.length > 0 && html`<p class="hint">${t("website.rules", { n: config.routingRules.length })}</p>`}
      <div class="actions"><button class="button primary">${t("save")}</button></div>
    </form>
    ${bucket.websiteAccess && html`<${Addresses} bucket=${bucket} reload=${reload} />`}`;
}

/**
 * Show the addresses of the website. A machine at home has no domain, so its hostname can be used
 * with the website port instead.
 */
function Addresses({ bucket, reload }) {
  const { data } = useQuery(() => request("/api/endpoints/sites"), []);
  const index = bucket.websiteConfig?.indexDocument ?? "index.html";
  const there = useQuery(() => request(`/api/objects/${bucket.id}/present`, { body: { keys: [index] } }), [index]);
  if (!data) return null;
  const { here, rootDomain } = data;
  if (!here) return html`<${Notice} kind="warn">${t("website.none")}<//>`;
  const own = new URL(here).hostname;
  const full = (name) => (rootDomain && !name.includes(".") ? `${name}.${rootDomain.replace(/^\./, "")}` : name);
  const addHostAlias = () => withToast(async () => {
    await change("AddBucketAlias", { bucketId: bucket.id, globalAlias: own });
    await reload();
  }, t("saved"));
  return html`<section class="stack narrow"><h2>${t("website.where")}</h2>
    ${there.data?.length === 0 && html`<${Notice} kind="warn">${t("website.no_index", { index })}<//>`}
    <ul class="names">${bucket.globalAliases.map((name) => html`<li key=${name}>
      ${name === own ? html`<a href=${here} target="_blank">${here}</a>` : html`<code>${full(name)}</code>`}</li>`)}</ul>
    <p>${t("website.where_hint")}</p>
    ${!bucket.globalAliases.includes(own) && (/^[\d.]+$|^\[/.test(own) ? html`<p>${t("website.by_name")}</p>`
      : html`<p>${t("website.here_hint")}</p><div><${AsyncButton} class="button" run=${addHostAlias}>${t("website.here", { address: here })}<//></div>`)}</section>`;
}
