// Starts an import in two steps: the source with its credentials, and then its buckets.
import { change, errorText } from "../../api.js";
import { Check, Dialog, Field, Password, VERBATIM, withFields } from "../../parts/dialog.js";
import { PagedList } from "../../parts/list.js";
import { sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { ConnectionFields, ServerFields } from "./server.js";

export function ImportDialog({ close, started }) {
  const [source, setSource] = useState(null);
  const [error, setError] = useState(null);
  const [busy, setBusy] = useState(false);
  const submitted = (step) => withFields(async (fields) => {
    setBusy(true);
    setError(null);
    await step(fields).catch(setError);
    setBusy(false);
  });
  const connect = async ({ named, ...access }) => {
    const typed = [...new Set(named.split(/[\s,]+/).filter(Boolean))];
    if (typed.length) return setSource({ access, buckets: typed, isListed: false });
    const { buckets } = await change("ListImportSourceBuckets", access);
    setSource({ access, buckets, isListed: true });
  };
  const start = async (fields) => {
    const chosen = JSON.parse(fields.buckets);
    if (source.buckets.length && !chosen.length) throw new Error(t("transfer.choose_one"));
    // Without names, the import also takes the keys that have no bucket.
    const buckets = source.isListed && chosen.length === source.buckets.length ? [] : chosen;
    const options = { versions: "versions" in fields, overwrite: "overwrite" in fields, ignoreEtags: "ignoreEtags" in fields };
    await started(await change("StartImport", { ...source.access, buckets, ...options }, undefined, fields.password));
    close();
  };
  const back = () => {
    setError(null);
    setSource(null);
  };
  const footer = (leave, leaveText, action) => html`
    ${error && html`<p class="error" role="alert">${errorText(error)}</p>`}
    <div class="actions"><button type="button" class="button" onClick=${leave}>${leaveText}</button>
      <button class="button primary" disabled=${busy}>${busy ? t("transfer.connecting") : action}</button></div>`;
  // The first form stays in the page, so that going back keeps what was typed.
  return html`<${Dialog} title=${t("transfer.import_new")} close=${close}>
    <div hidden=${Boolean(source)}><form class="stack" onSubmit=${submitted(connect)}>
      <${SourceFields} />${!source && footer(close, t("cancel"), t("transfer.next"))}</form></div>
    ${source && html`<form class="stack" onSubmit=${submitted(start)}>
      <${Choices} buckets=${source.buckets} />${footer(back, t("transfer.back"), t("transfer.start"))}</form>`}<//>`;
}

function SourceFields() {
  const [isGarage, setGarage] = useState(false);
  return html`<${ServerFields} />
    <${Field} label=${t("transfer.named")} hint=${t("transfer.named_hint")} name="named" ...${VERBATIM} />
    <${Check} label=${t("transfer.garage")} hint=${t("transfer.garage_hint")} checked=${isGarage} onChange=${(event) => setGarage(event.target.checked)} />
    ${isGarage && html`<div class="stack">
      <${Field} label=${t("transfer.admin_url")} hint=${t("transfer.admin_url_hint")} name="garageAdminUrl" required ...${VERBATIM} />
      <${Field} label=${t("transfer.admin_token")} name="garageAdminToken" type="password" required autocomplete="new-password" /></div>`}
    <${ConnectionFields} />`;
}

function Choices({ buckets }) {
  const [chosen, setChosen] = useState(new Set(buckets));
  const [replaces, setReplaces] = useState(false);
  const toggle = (name) => setChosen((now) => new Set(now.has(name) ? [...now].filter((each) => each !== name) : [...now, name]));
  const isAll = chosen.size === buckets.length;
  return html`<fieldset class="stack tight"><legend>${t("shell.buckets")}</legend>
      ${!buckets.length && html`<p class="soft">${t("transfer.no_buckets")}</p>`}
      ${buckets.length > 1 && html`<div><button type="button" class="button small" onClick=${() => setChosen(new Set(isAll ? [] : buckets))}>
        ${t(isAll ? "transfer.select_none" : "transfer.select_all")}</button></div>`}
      <${PagedList} items=${buckets} textOf=${String}>${(shown) => shown.map((name) => html`
        <${Check} key=${name} label=${sanitizeName(name)} checked=${chosen.has(name)} onChange=${() => toggle(name)} />`)}<//>
      <input type="hidden" name="buckets" value=${JSON.stringify(buckets.filter((name) => chosen.has(name)))} /></fieldset>
    <fieldset class="stack tight"><legend>${t("transfer.options")}</legend>
      <${Check} label=${t("transfer.versions")} hint=${t("transfer.versions_hint")} name="versions" />
      <${Check} label=${t("transfer.overwrite")} hint=${t("transfer.overwrite_hint")} name="overwrite"
        onChange=${({ target }) => setReplaces(target.checked)} />${replaces && html`<${Password} label=${t("people.own_password")} />`}
      <${Check} label=${t("transfer.ignore_etags")} hint=${t("transfer.ignore_etags_hint")} name="ignoreEtags" /></fieldset>
    <p class="hint">${t("transfer.settings_hint")}</p>`;
}
