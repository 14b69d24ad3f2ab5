// The two steps that set up a domain: check it, then request its certificates.
import { change } from "../../../api.js";
import { Check, Field, Form, VERBATIM, withFields } from "../../../parts/dialog.js";
import { Notice } from "../../../parts/status.js";
import { withToast } from "../../../parts/toasts.js";
import { t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { CheckResult, useCheck } from "./check.js";

const HTTP = "http-01";
const DNS = "dns-01";
const LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory";
const LETS_ENCRYPT_TERMS = "https://letsencrypt.org/repository/";
const SECRET = /KEY|TOKEN|SECRET|PASSWORD/;

export function Setup({ status, saved, cancel }) {
  const old = status.settings ?? {};
  const [domain, setDomain] = useState(old.domain ?? "");
  const [challenge, setChallenge] = useState(old.challenge ?? HTTP);
  const check = useCheck();
  // The second step stays on the screen during another check, so that its fields keep their values.
  const [hasChecked, setHasChecked] = useState(false);
  if (check.report && !hasChecked) setHasChecked(true);
  const submit = () => check.run(domain, challenge);
  const edit = (set) => (event) => {
    set(event.target.value);
    check.clear();
  };
  return html`
    <form class="card stack" onSubmit=${withFields(submit)}><h2>${t("domain.step_check")}</h2>
      <${Field} label=${t("domain.name")} hint=${t("domain.name_hint")} name="domain" required inputmode="url" ...${VERBATIM}
        placeholder="box.example.org" value=${domain} onInput=${edit(setDomain)} />
      <fieldset class="stack tight"><legend>${t("domain.challenge")}</legend>${[[HTTP, "http"], [DNS, "dns"]].map(([value, name]) => html`
        <label key=${value} class="check"><input type="radio" name="challenge" value=${value} checked=${challenge === value} onChange=${edit(setChallenge)} />
          <span><strong>${t(`domain.${name}`)}</strong><br /><span class="hint">${t(`domain.${name}_hint`)}</span></span></label>`)}</fieldset>
      <div class="row"><button class="button ${check.report ? "" : "primary"}" disabled=${check.busy}>${t(check.report ? "domain.check_again" : "domain.check")}</button>
        ${cancel && html`<button type="button" class="button" onClick=${cancel}>${t("cancel")}</button>`}</div>
      <${CheckResult} check=${check} /></form>
    ${hasChecked && html`<${Request} old=${old} status=${status} challenge=${challenge} report=${check.report} saved=${saved} />`}`;
}

function Request({ old, status, challenge, report, saved }) {
  const [directory, setDirectory] = useState(old.directoryUrl ?? LETS_ENCRYPT);
  const isLetsEncrypt = [LETS_ENCRYPT, ""].includes(directory.trim());
  const isDoubtful = ["unknown", "problem"].includes(report?.verdict);
  const submit = async (fields) => {
    await change("SetHttpsSettings", settingsOf(fields, report.domain, challenge, old));
    if (fields.router) await withToast(() => change("SetRouterWebPorts", { open: true }), t("domain.router_done"));
  };
  const action = t(isDoubtful ? "domain.anyway" : "domain.request");
  return html`<${Form} kind="card" action=${action} disabled=${!report} submit=${submit} reload=${saved}><h2>${t("domain.step_request")}</h2>
    <${Field} label=${status.isEmailRequired ? t("domain.email") : `${t("domain.email")} ${t("domain.optional")}`} hint=${t("domain.email_hint")}
      name="email" type="email" required=${status.isEmailRequired} defaultValue=${old.email ?? ""} />
    ${challenge === DNS && html`<${Provider} old=${old} providers=${status.dnsProviders} unavailable=${status.unavailableDnsProviders} />`}
    ${report?.canAskRouter && html`<${Check} label=${t("domain.router_ask")} name="router" />`}
    <details><summary>${t("domain.advanced")}</summary><div class="stack">
      <${Field} label=${t("domain.directory")} name="directoryUrl" inputmode="url" ...${VERBATIM} value=${directory} onInput=${(event) => setDirectory(event.target.value)} />
      <${Field} label=${t("domain.root")} hint=${t("domain.root_hint")} name="caCertificate">${(attributes) => html`
        <textarea ...${attributes} class="mono" rows="3" ...${VERBATIM} defaultValue=${old.caCertificate ?? ""}></textarea>`}<//>
      ${challenge === DNS && html`
        <${Field} label=${t("domain.resolver")} hint=${t("domain.resolver_hint")} name="dnsResolver" ...${VERBATIM} defaultValue=${old.dnsResolver ?? ""} />
        <${Check} label=${t("domain.propagation")} name="dnsPropagationCheck" defaultChecked=${old.dnsPropagationCheck ?? true} />`}</div></details>
    <${Check} label=${t(isLetsEncrypt ? "domain.terms_default" : "domain.terms")} name="acceptTerms" required />
    <p class="hint">${t("domain.logs")} ${isLetsEncrypt && html`<a href=${LETS_ENCRYPT_TERMS} target="_blank" rel="noreferrer">${t("domain.terms_read")}</a>`}</p>
    ${!report && html`<p class="soft">${t("domain.check_first")}</p>`}
    ${isDoubtful && html`<${Notice}>${t("domain.anyway_hint")}<//>`}<//>`;
}

/** Return the body of SetHttpsSettings. Saved credentials are kept if all their fields are empty. */
function settingsOf(fields, domain, challenge, old) {
  const { email, directoryUrl, caCertificate, dnsProvider, dnsResolver } = fields;
  const common = { domain, challenge, email, directoryUrl, caCertificate, acceptTerms: Boolean(fields.acceptTerms) };
  if (challenge !== DNS) return common;
  const typed = Object.entries(fields).filter(([name, value]) => /^[A-Z]/.test(name) && value);
  const keeps = !typed.length && dnsProvider === old.dnsProvider;
  return {
    ...common, dnsProvider, dnsResolver, dnsPropagationCheck: Boolean(fields.dnsPropagationCheck),
    ...(!keeps && { dnsCredentials: Object.fromEntries(typed) }),
  };
}

function Provider({ old, providers, unavailable }) {
  const [code, setCode] = useState(old.dnsProvider ?? "");
  const provider = providers.find((each) => each.code === code);
  const isSaved = code === old.dnsProvider;
  const credential = (name, isRequired) => html`
    <${Field} key=${name} label=${isRequired ? name : `${name} ${t("domain.optional")}`} name=${name} required=${isRequired && !isSaved}
      ...${VERBATIM} ...${SECRET.test(name) && { type: "password", autocomplete: "new-password" }} />`;
  return html`
    <${Field} label=${t("domain.provider")} hint=${t("domain.provider_hint")} name="dnsProvider">${(attributes) => html`
      <select ...${attributes} required onChange=${(event) => setCode(event.target.value)}><option value="" selected=${!code}></option>
        ${providers.map((each) => html`<option key=${each.code} value=${each.code} selected=${each.code === code}>${each.name}</option>`)}</select>`}<//>
    ${unavailable.length > 0 && html`<p class="hint">${t("domain.provider_missing", { names: unavailable.join(", ") })}</p>`}
    ${provider && html`<div class="stack">
      <p class="hint">${t(isSaved ? "domain.credentials_kept" : "domain.credentials_hint")}</p>
      ${provider.required.map((name) => credential(name, true))}${provider.optional.map((name) => credential(name, false))}</div>`}`;
}
