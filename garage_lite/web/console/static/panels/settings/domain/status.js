// The state of a domain that is set up: its addresses and certificates, and the public console.
import { change } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { Copyable } from "../../../parts/copy.js";
import { Check, DialogButton, FormDialog } from "../../../parts/dialog.js";
import { Job } from "../../../parts/job.js";
import { Card, Notice, Tag } from "../../../parts/status.js";
import { withToast } from "../../../parts/toasts.js";
import { date, dateTime, serverText, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { CheckResult, useCheck } from "./check.js";

const KINDS = { valid: "good", pending: "", failed: "bad", expired: "bad" };

export function Status({ status, reload, edit }) {
  const { settings: { domain, challenge, routerPorts }, certificates, errors, s3Url } = status;
  const check = useCheck();
  const act = (operation, body, done) => () => withToast(() => change(operation, body).finally(reload), done);
  const remove = () => change("DeleteHttpsSettings");
  const hasFailed = errors.length > 0 || certificates.some((each) => each.error);
  return html`<${Card} title=${domain}>
    ${s3Url && html`<dl class="facts"><dt>${t("domain.s3")}</dt><dd><${Copyable} text=${s3Url} label=${t("domain.s3")} /></dd></dl>`}
    ${errors.map((error) => html`<${Notice} key=${error} kind="bad">${serverText(error)}<//>`)}
    <h3>${t("domain.certificates")}</h3>
    <ul class="names">${certificates.map((each) => html`<${Certificate} key=${each.name} ...${each} />`)}</ul>
    <div class="row">
      ${hasFailed && html`<${AsyncButton} class="button primary" run=${act("RenewCertificates", {})}>${t("domain.retry")}<//>`}
      <${AsyncButton} class="button" run=${() => check.run(domain, challenge).then(reload)}>${t("domain.check")}<//>
      <button class="button" onClick=${edit}>${t("domain.change")}</button>
      <${DialogButton} label=${t("domain.remove")} action=${t("remove")} danger submit=${remove} reload=${reload}>
        <p>${t("domain.remove_hint", { domain })}</p><//></div>
    <${CheckResult} check=${check} />
    ${routerPorts ? html`<div class="spread"><p class="grow">${t("domain.router_on")}</p>
        <${AsyncButton} class="button small" run=${act("SetRouterWebPorts", { open: false }, t("saved"))}>${t("domain.router_stop")}<//></div>`
      : check.report?.canAskRouter && html`<div>
        <${AsyncButton} class="button" run=${act("SetRouterWebPorts", { open: true }, t("domain.router_done"))}>${t("domain.router_ask")}<//></div>`}<//>`;
}

const Certificate = ({ name, state, isBusy, expiresAt, nextAttemptAt, error }) => html`<li><div class="stack tight grow">
  <div class="spread"><code>${name}</code><${Tag} kind=${isBusy ? "" : KINDS[state]}>${t(`domain.state_${isBusy ? "busy" : state}`)}<//></div>
  ${expiresAt && html`<p class="soft small-text">${t(state === "valid" ? "domain.expires" : "domain.expired", { date: date(expiresAt) })}${" "}
    ${state === "valid" && !error && !isBusy && nextAttemptAt && t("domain.renews", { date: date(nextAttemptAt) })}</p>`}
  <${Job} error=${error && serverText(error)} nextRun=${error && !isBusy && nextAttemptAt && t("domain.next", { when: dateTime(nextAttemptAt) })} /></div></li>`;

export function PublicConsole({ status: { settings, consoleUrl }, reload }) {
  const [confirming, setConfirming] = useState(false);
  const host = `console.${settings.domain}`;
  const set = async (publicConsole) => {
    await change("SetHttpsSettings", { publicConsole });
    await reload();
  };
  const toggle = (event) => {
    event.preventDefault(); // the box shows the saved setting only
    if (settings.publicConsole) withToast(() => set(false), t("saved"));
    else setConfirming(true);
  };
  return html`<${Card} title=${t("domain.console")}>
    <${Check} strong label=${t("domain.console_switch")} hint=${t("domain.console_hint", { host })}
      checked=${settings.publicConsole} onClick=${toggle} />
    ${settings.publicConsole && (consoleUrl ? html`<p><a href=${consoleUrl} target="_blank">${consoleUrl}</a></p>`
      : html`<p class="soft">${t("domain.console_pending", { host })}</p>`)}
    ${confirming && html`<${FormDialog} title=${t("domain.console_switch")} action=${t("domain.console_confirm")} danger close=${() => setConfirming(false)} submit=${() => set(true)}>
      <p>${t("domain.console_warning", { host })}</p><//>`}<//>`;
}
