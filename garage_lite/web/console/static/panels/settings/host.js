// Controls the host's clock, Wi-Fi, name and power, for owners who have no shell on it.
import { request, useQuery } from "../../api.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { QueryResult } from "../../parts/status.js";
import { reloadAfter, toast } from "../../parts/toasts.js";
import { dateTime, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const POWER_COMMANDS = { restart: "restart_box", off: "switch_off" };

export function Host() {
  const result = useQuery(() => request("/api/box"), []);
  const [open, setOpen] = useState("");
  const setClock = () => reloadAfter(request("/api/box/clock", { body: { now: Date.now() / 1000 } }), result.reload);
  const join = async (fields) => {
    await request("/api/box/wifi", { body: { ...fields, country: fields.country.toUpperCase() } });
    toast(t("box.joining"));
  };
  const power = async () => {
    await request("/api/box/power", { body: { verb: POWER_COMMANDS[open] } });
    toast(t(`box.${open}_done`));
  };
  const rename = async ({ hostname }) => toast(t("machine.renamed", await request("/api/box/name", { body: { name: hostname } })));
  const close = () => setOpen("");
  const button = (name) => html`<button class="button" onClick=${() => setOpen(name)}>${t(`box.${name}`)}</button>`;
  return html`<section class="card stack"><h2>${t("box.title")}</h2>
    <${QueryResult} result=${result}>${({ now, synchronised, wifi, managed, hostname }) => html`
      ${hostname && html`<p>${t("machine.name_is", { name: hostname })}</p>`}
      <p>${t("box.clock", { when: dateTime(now * 1000) })} ${synchronised !== null && t(synchronised ? "box.clock_kept" : "box.clock_lost")}</p>
      ${managed && html`<div class="row">
        ${synchronised === false && html`<button class="button" onClick=${setClock}>${t("box.clock_set")}</button>`}
        ${wifi && button("wifi")}<button class="button" onClick=${() => setOpen("rename")}>${t("machine.rename")}</button>
        ${button("restart")}${button("off")}
        <a class="button" href="/disks">${t("machine.disk_title")}</a>
        <a class="button" href="/api/box/report" download>${t("machine.report")}</a>
        <a class="button" href="/maintenance/again">${t("setup.again")}</a></div>
        <p class="hint">${t("machine.report_hint")}</p>`}`}<//>
    ${open === "rename" && html`<${FormDialog} title=${t("machine.rename_title")} action=${t("machine.rename_action")} close=${close} submit=${rename}>
      <${Field} label=${t("machine.name")} hint=${t("machine.name_hint")} name="hostname" required autofocus autocomplete="off" autocapitalize="none" spellcheck="false" /><//>`}
    ${open === "wifi" && html`<${FormDialog} title=${t("box.wifi")} action=${t("box.wifi")} close=${close} submit=${join}>
      <${Field} label=${t("box.network")} name="network" required autofocus maxlength="32" autocomplete="off" />
      <${Field} label=${t("box.passphrase")} hint=${t("box.passphrase_hint")} name="passphrase" type="password" minlength="8" maxlength="63" autocomplete="off" />
      <${Field} label=${t("box.country")} hint=${t("box.country_hint")} name="country" maxlength="2" pattern="[A-Za-z]{2}" autocomplete="country" /><//>`}
    ${open in POWER_COMMANDS && html`<${FormDialog} title=${t(`box.${open}`)} action=${t(`box.${open}`)} danger=${open === "off"} close=${close} submit=${power}>
      <p>${t(`box.${open}_hint`)}</p><//>`}</section>`;
}
