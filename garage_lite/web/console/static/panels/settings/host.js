// Controls the host's clock, Wi-Fi, name and power, for owners who have no shell on it.
import { request, useQuery } from "../../api.js";
import { DialogButton, Field, VERBATIM } from "../../parts/dialog.js";
import { Card, QueryResult } from "../../parts/status.js";
import { reloadAfter, toast } from "../../parts/toasts.js";
import { dateTime, t } from "../../texts.js";
import { html } from "../../view.js";

export function Host() {
  const result = useQuery(() => request("/api/box"), []);
  const setClock = () => reloadAfter(request("/api/box/clock", { body: { now: Date.now() / 1000 } }), result.reload);
  const join = (fields) => request("/api/box/wifi", { body: { ...fields, country: fields.country.toUpperCase() } });
  const power = (verb) => request("/api/box/power", { body: { verb } });
  const rename = async ({ hostname }) => toast(t("machine.renamed", await request("/api/box/name", { body: { name: hostname } })));
  const button = (name, verb) => html`<${DialogButton} label=${t(`box.${name}`)} danger=${name === "off"}
    submit=${() => power(verb)} success=${t(`box.${name}_done`)}>
    <p>${t(`box.${name}_hint`)}</p><//>`;
  return html`<${Card} title=${t("box.title")}>
    <${QueryResult} result=${result}>${({ now, synchronised, wifi, managed, hostname }) => html`
      ${hostname && html`<p>${t("machine.name_is", { name: hostname })}</p>`}
      <p>${t("box.clock", { when: dateTime(now * 1000) })} ${synchronised !== null && t(synchronised ? "box.clock_kept" : "box.clock_lost")}</p>
      ${managed && html`<div class="row">
        ${synchronised === false && html`<button class="button" onClick=${setClock}>${t("box.clock_set")}</button>`}
        ${wifi && html`<${DialogButton} label=${t("box.wifi")} submit=${join} success=${t("box.joining")}>
          <${Field} label=${t("box.network")} name="network" required autofocus maxlength="32" autocomplete="off" />
          <${Field} label=${t("box.passphrase")} hint=${t("box.passphrase_hint")} name="passphrase" type="password" minlength="8" maxlength="63" autocomplete="off" />
          <${Field} label=${t("box.country")} hint=${t("box.country_hint")} name="country" maxlength="2" pattern="[A-Za-z]{2}" autocomplete="country" /><//>`}
        <${DialogButton} label=${t("machine.rename")} title=${t("machine.rename_title")} action=${t("machine.rename_action")} submit=${rename}>
          <${Field} label=${t("machine.name")} hint=${t("machine.name_hint")} name="hostname" required autofocus ...${VERBATIM} /><//>
        ${button("restart", "restart_box")}${button("off", "switch_off")}
        <a class="button" href="/disks">${t("machine.disk_title")}</a>
        <a class="button" href="/api/box/report" download>${t("machine.report")}</a>
        <a class="button" href="/maintenance/again">${t("setup.again")}</a></div>
        <p class="hint">${t("machine.report_hint")}</p>`}`}<//><//>`;
}
