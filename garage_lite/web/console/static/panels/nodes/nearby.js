// Lists unclaimed machines on the local network, which can be added with their setup code.
import { read, request, useQuery } from "../../api.js";
import { zoneNames } from "../../cluster.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Notice } from "../../parts/status.js";
import { toast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { OfflineChoice } from "../settings/offline-reading.js";

const SECONDS = 10;

export function Nearby() {
  const { data = [] } = useQuery(() => request("/api/nearby"), [], SECONDS);
  const [chosen, setChosen] = useState(null);
  const [added, setAdded] = useState([]); // their last announcement may still say that they are new
  const machines = data.filter((machine) => machine.isNew && machine.hosts.length > 0 && !added.includes(machine.instance));
  const pair = async ({ code, zone, offline }) => {
    const { hostname } = await request("/api/pairing/adopt", { body: { host: chosen.hosts[0], port: chosen.port, code, zone, offlineReading: Boolean(offline) } });
    setAdded((before) => [...before, chosen.instance]);
    toast(t("nearby.done", { name: hostname || chosen.name }));
  };
  // The dialog stays open if the machine leaves the list, so that its result is seen.
  return html`
    ${machines.length > 0 && html`<section class="card"><h2>${t("nearby.title")}</h2><ul class="names">${machines.map((machine) => html`
      <li key=${machine.instance}><strong>${machine.name}</strong><span class="soft">${machine.hosts[0]}</span>
        <button class="button small" onClick=${() => setChosen(machine)}>${t("nearby.take_in")}</button></li>`)}</ul></section>`}
    ${chosen && html`<${FormDialog} key="dialog" title=${t("nearby.take_in")} action=${t("nearby.take_in")} close=${() => setChosen(null)} submit=${pair}>
      <p>${t("nearby.hint")}</p>
      <${Field} label=${t("nearby.code")} name="code" required autofocus autocomplete="off" autocapitalize="characters" spellcheck="false" placeholder="7KQ2-9MXV" />
      <${ZoneField} /><${OfflineChoice} /><${SecondNodeWarning} /><//>`}`;
}

/** Tells the owner of a single node that a second one makes writes depend on both. */
export function SecondNodeWarning() {
  const { data: layout } = useQuery(() => read("GetClusterLayout"), []);
  const isAlone = layout?.roles.filter((role) => role.capacity !== null).length === 1;
  return isAlone && html`<${Notice} kind="warn">${t("network.two_nodes")}<//>`;
}

/** The field for the new node's place, which offers the existing ones. The node reuses their spelling. */
function ZoneField() {
  const { data: zones = [] } = useQuery(async () => zoneNames(await read("GetClusterLayout")), []);
  const hint = zones.length ? t("zones.existing", { names: zones.join(", ") }) : t("nearby.zone_hint");
  return html`<${Field} label=${t("nearby.zone")} hint=${hint} name="zone" required maxlength="100" list="nearby-zones" autocomplete="off" />
    <datalist id="nearby-zones">${zones.map((zone) => html`<option key=${zone} value=${zone} />`)}</datalist>`;
}
