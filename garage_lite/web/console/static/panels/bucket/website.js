// A bucket's website settings: whether it is enabled, its documents and its addresses.
import { change, request, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Check, Field, withFields } from "../../parts/dialog.js";
import { Notice } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { to } from "../../router.js";
import { t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useState } from "../../view.js";

const POLL_SECONDS = 5;
const SUGGESTED_CACHE_SECONDS = 10;

export function Tab({ bucket, reload }) {
  const [on, setOn] = useState(bucket.websiteAccess);
  const config = bucket.websiteConfig ?? {};
  const wasSinglePage = config.singlePage ?? false;
  const otherRules = (config.routingRules?.length ?? 0) - Number(wasSinglePage);
  const submit = async (fields) => {
    const websiteAccess = on
      ? { enabled: true, indexDocument: fields.index || "index.html", errorDocument: fields.error || null }
      : { enabled: false };
    // Sent only if the user changed it, because it may have been set elsewhere meanwhile.
    const singlePage = "singlePage" in fields;
    if (on && singlePage !== wasSinglePage) websiteAccess.singlePage = singlePage;
    const body = { websiteAccess };
    const cacheSeconds = Number(fields.cache);
    if (on && cacheSeconds !== (bucket.websiteCacheSeconds ?? 0)) body.websiteCacheSeconds = cacheSeconds;
    await reloadAfter(change("UpdateBucket", body, { id: bucket.id }), reload, t("saved"));
  };
  return html`
    <form class="card stack narrow" onSubmit=${withFields(submit)}>
      <${Check} strong label=${t("website.show")} hint=${t("website.show_hint")}
        checked=${on} onChange=${(event) => setOn(event.target.checked)} />
      ${on && html`
        <${Notice} kind="warn">${t("website.public")}<//>
        <${Field} label=${t("website.index")} hint=${t("website.index_hint")} name="index" defaultValue=${config.indexDocument ?? "index.html"} required />
        <${Field} label=${t("website.error")} hint=${t("website.error_hint")} name="error" defaultValue=${config.errorDocument ?? ""} placeholder="404.html" />
        <${Check} label=${t("website.single_page")} hint=${t("website.single_page_hint")}
          name="singlePage" key=${wasSinglePage} defaultChecked=${wasSinglePage} />
        <${Field} label=${t("website.cache")} hint=${t("website.cache_hint")} name="cache" type="number" min="0" max="86400"
          defaultValue=${bucket.websiteCacheSeconds ?? (bucket.websiteAccess ? 0 : SUGGESTED_CACHE_SECONDS)} />`}
      ${otherRules > 0 && html`<p class="hint">${t("website.rules", { n: otherRules })}</p>`}
      <div class="actions"><button class="button primary">${t("save")}</button></div>
    </form>
    ${bucket.websiteAccess && html`<${Addresses} bucket=${bucket} reload=${reload} />`}`;
}

/**
 * Show the addresses of the website: those under the owner's domain, and those on the website port.
 * Without a domain, the machine's hostname can be used with that port.
 */
function Addresses({ bucket, reload }) {
  const { data } = useQuery(() => request("/api/endpoints/sites"), [], POLL_SECONDS);
  const index = bucket.websiteConfig?.indexDocument ?? "index.html";
  const there = useQuery(() => request(`/api/objects/${bucket.id}/present`, { body: { keys: [index] } }), [index]);
  if (!data) return null;
  const { here, rootDomain, public: all } = data;
  const sites = (all ?? []).filter(({ alias }) => bucket.globalAliases.includes(alias));
  const conflicts = bucket.websiteConflicts ?? [];
  const others = bucket.globalAliases.filter((name) => !sites.some(({ host }) => host === name));
  const isOwn = (url) => url && !conflicts.some(({ host }) => host === new URL(url).hostname);
  const screen = user.administrator ? html`<a href=${to("settings", "domain")}>${t("domain.title")}</a>` : t("people.ask_domain");
  return html`<section class="stack narrow"><h2>${t("website.where")}</h2>
    ${there.data?.length === 0 && html`<${Notice} kind="warn">${t("website.no_index", { index })}<//>`}
    ${conflicts.map(({ host, alias, heldBy }) => html`<${Notice} key=${host} kind="bad">
      ${t(heldBy ? "website.conflict_with" : "website.conflict", { host, name: alias, other: heldBy })}<//>`)}
    <ul class="names">
      ${sites.map(({ host, url }) => html`<li key=${host}>${url ? html`<${Link} url=${url} />` : html`<span>${t("domain.site_pending", { host })} ${screen}</span>`}</li>`)}
      ${here && others.map((name) => portAddress(name, here, rootDomain)).filter(isOwn).map((url) => html`<li key=${url}><${Link} url=${url} /></li>`)}</ul>
    ${all ? html`<p>${t("domain.site_own_name")}</p>` : html`
      ${here ? html`<${OnHostname} bucket=${bucket} here=${here} reload=${reload} />` : html`<${Notice} kind="warn">${t("website.none")}<//>`}
      <p>${user.administrator && t("domain.site_set_up")} ${screen}</p>`}</section>`;
}

const Link = ({ url }) => html`<a href=${url} target="_blank">${url}</a>`;

/** Return the address of an alias on the website port, or null if the alias is not a host name. */
function portAddress(name, here, rootDomain) {
  const { protocol, hostname, port } = new URL(here);
  const isHost = name === hostname || name.includes(".");
  if (!isHost && !rootDomain) return null;
  return `${protocol}//${isHost ? name : `${name}.${rootDomain.replace(/^\./, "")}`}${port && `:${port}`}`;
}

function OnHostname({ bucket, here, reload }) {
  const own = new URL(here).hostname;
  if (!user.administrator || bucket.globalAliases.includes(own)) return null;
  if (/^[\d.]+$|^\[/.test(own)) return html`<p>${t("website.by_name")}</p>`;
  const addAlias = () => reloadAfter(change("AddBucketAlias", { bucketId: bucket.id, globalAlias: own }), reload, t("saved"));
  return html`<p>${t("website.here_hint")}</p><div><${AsyncButton} class="button" run=${addAlias}>${t("website.here", { address: here })}<//></div>`;
}
