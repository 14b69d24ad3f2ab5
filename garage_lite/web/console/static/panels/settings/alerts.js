// Alert settings: who is notified of problems, and on which channels.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Check, DialogButton, Field } from "../../parts/dialog.js";
import { Card, QueryResult } from "../../parts/status.js";
import { toast, withToast } from "../../parts/toasts.js";
import { currentLanguage, serverText, t } from "../../texts.js";
import { html } from "../../view.js";

const MAIL_PORTS = { tls: 465, starttls: 587, none: 25 };
const MINUTES = [5, 15, 60, 240];

export function Alerts() {
  const result = useQuery(() => read("GetAlertSettings"), []);
  const set = async (body) => {
    await change("UpdateAlertSettings", { language: currentLanguage(), ...body });
    await result.reload();
  };
  const test = () => withToast(async () => {
    const sent = await change("SendTestAlert");
    for (const { by, error } of sent) toast(error ? serverText(error) : t("alerts.sent", { by: t(`alerts.${by}`) }), error ? "bad" : "good");
  });
  const remove = (channel) => () => withToast(() => set({ [channel]: { remove: true } }), t("saved"));
  return html`<${Card} title=${t("alerts.title")} hint=${t("alerts.hint")}>
    <${QueryResult} result=${result}>${({ webhook, mail, awaySeconds }) => html`
      ${webhook || mail ? html`<ul class="names">
        ${mail && html`<li key="mail"><span><strong>${t("alerts.mail")}</strong><br /><span class="soft">${mail.to.join(", ")}</span></span>
          <button class="button small" onClick=${remove("mail")}>${t("remove")}</button></li>`}
        ${webhook && html`<li key="webhook"><span><strong>${t("alerts.webhook")}</strong><br /><span class="soft">${webhook.host}</span></span>
          <button class="button small" onClick=${remove("webhook")}>${t("remove")}</button></li>`}</ul>` : html`<p class="soft">${t("alerts.none")}</p>`}
      <${Field} label=${t("alerts.away")} name="away">${(attributes) => html`
        <select ...${attributes} onChange=${(event) => withToast(() => set({ awaySeconds: Number(event.target.value) }), t("saved"))}>
          ${[...new Set([...MINUTES, Math.round(awaySeconds / 60)])].sort((a, b) => a - b).map((minutes) => html`
            <option key=${minutes} value=${minutes * 60} selected=${minutes * 60 === awaySeconds}>${t("alerts.minutes", { n: minutes })}</option>`)}</select>`}<//>
      <div class="row"><${Mail} mail=${mail} set=${set} />
        <${Webhook} set=${set} />
        ${(webhook || mail) && html`<${AsyncButton} class="button" run=${test}>${t("alerts.test")}<//>`}</div>`}<//><//>`;
}

function Webhook({ set }) {
  const submit = ({ url, plain }) => set({ webhook: { url, plain: Boolean(plain) } });
  return html`<${DialogButton} label=${t("alerts.set_webhook")} title=${t("alerts.webhook")} action=${t("save")} submit=${submit}>
    <${Field} label=${t("alerts.webhook_url")} hint=${t("alerts.webhook_hint")} name="url" type="url" required autofocus placeholder="https://ntfy.sh/my-garage" />
    <${Check} label=${t("alerts.webhook_plain")} name="plain" /><//>`;
}

function Mail({ mail, set }) {
  const submit = ({ host, port, security, user, password, sender, to }) =>
    set({ mail: { host, security, user, sender, to: to.split(/[\s,]+/).filter(Boolean), ...(port && { port: Number(port) }), ...(password && { password }) } });
  return html`<${DialogButton} label=${t("alerts.set_mail")} title=${t("alerts.mail")} action=${t("save")} submit=${submit} wide>
    <p class="hint">${t("alerts.mail_hint")}</p>
    <div class="grid">
      <${Field} label=${t("alerts.mail_to")} hint=${t("alerts.mail_to_hint")} name="to" required autofocus defaultValue=${mail?.to.join(" ") ?? ""} />
      <${Field} label=${t("alerts.mail_from")} name="sender" type="email" required defaultValue=${mail?.sender ?? ""} />
      <${Field} label=${t("alerts.mail_host")} name="host" required placeholder="smtp.example.org" defaultValue=${mail?.host ?? ""} />
      <${Field} label=${t("alerts.mail_port")} hint=${t("alerts.mail_port_hint")} name="port" type="number" min="1" max="65535"
        defaultValue=${mail && mail.port !== MAIL_PORTS[mail.security] ? mail.port : ""} />
      <${Field} label=${t("alerts.mail_security")} name="security">${(attributes) => html`<select ...${attributes}>${Object.keys(MAIL_PORTS).map((each) => html`
        <option key=${each} value=${each} selected=${each === mail?.security}>${t(`alerts.security_${each}`)}</option>`)}</select>`}<//>
      <${Field} label=${t("alerts.mail_user")} name="user" autocomplete="off" defaultValue=${mail?.user ?? ""} />
      <${Field} label=${t("alerts.mail_password")} hint=${mail?.hasPassword ? t("alerts.mail_password_kept") : null} name="password" type="password" autocomplete="new-password" />
    </div><//>`;
}
