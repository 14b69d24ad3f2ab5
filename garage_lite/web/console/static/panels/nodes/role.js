// Edits a node's role: its zone, position and capacity. Changes are only staged, and no data moves
// until they are applied.
import { change } from "../../api.js";
import { existingSpelling, nodeName, zoneNames } from "../../cluster.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { fromGigabytes, toGigabytes } from "../../parts/gigabytes.js";
import { geoTag, positionOf, WorldMap } from "../../parts/map.js";
import { bytes, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const GB = 1e9;

export function Role({ node, nodes, layout, close, reload }) {
  const staged = layout.stagedRoleChanges.find(({ id }) => id === node.id);
  const role = staged && !staged.remove ? staged : layout.roles.find(({ id }) => id === node.id);
  const [kind, setKind] = useState(role && role.capacity === null ? "gateway" : "storage");
  const [place, setPlace] = useState(positionOf(role?.tags));
  const zones = zoneNames(layout, node.id);
  const room = node.dataPartition?.total;
  const proposed = role?.capacity ?? (room ? Math.floor((room * 0.9) / GB) * GB : null);
  const submit = async ({ zone, capacity }) => {
    const tags = (role?.tags ?? []).filter((tag) => !tag.startsWith("geo:"));
    if (place) tags.push(geoTag(place));
    const size = kind === "gateway" ? null : fromGigabytes(capacity, proposed);
    await change("UpdateClusterLayout", { roles: [{ id: node.id, zone: existingSpelling(zone, zones), capacity: size, tags }] });
  };
  const remove = async () => {
    await change("UpdateClusterLayout", { roles: [{ id: node.id, remove: true }] });
    close();
    await reload();
  };
  const others = [...layout.roles, ...layout.stagedRoleChanges].filter(({ id }) => id !== node.id);
  const hasOtherRole = others.some((each) => !each.remove);
  const pin = place ? [{ id: node.id, name: nodeName(node), good: true, place }] : [];
  return html`
    <${FormDialog} title=${t("role.title", { name: nodeName(node) })} action=${t("role.stage")} close=${close} submit=${submit} reload=${reload} wide>
      <fieldset class="choices"><legend class="hidden-text">${t("role.kind")}</legend>${["storage", "gateway"].map((each) => html`
        <label key=${each} class="choice"><input type="radio" name="kind" value=${each} checked=${kind === each} onChange=${() => setKind(each)} />
          <span><strong>${t(`role.${each}`)}</strong><span class="hint">${t(`role.${each}_hint`)}</span></span></label>`)}</fieldset>
      <div class="grid">
        <${Field} label=${t("nodes.zone")} hint=${t("role.zone_hint")} name="zone" required defaultValue=${role?.zone ?? ""} list="zones" autocomplete="off" />
        ${kind === "storage" && html`<${Field} label=${t("role.capacity")} hint=${[t("role.capacity_hint"), room && t("role.disk", { total: bytes(room) })].filter(Boolean).join(" ")}
          name="capacity" type="number" min="1" step="any" required defaultValue=${proposed ? toGigabytes(proposed) : ""} />`}
      </div>
      <datalist id="zones">${zones.map((zone) => html`<option key=${zone} value=${zone} />`)}</datalist>
      <div class="stack tight"><strong>${t("role.place")}</strong><p class="hint">${t("role.place_hint")}</p>
        <${WorldMap} nodes=${pin} pick=${setPlace} />
        <${Coordinates} place=${place} set=${setPlace} /></div>
      ${hasOtherRole && layout.roles.some(({ id }) => id === node.id) && html`<button type="button" class="button quiet danger" onClick=${remove}>${t("role.remove")}</button>`}
      ${nodes.length > 1 ? null : html`<p class="soft small-text">${t("role.alone")}</p>`}
    <//>`;
}

/** Coordinate fields, as the keyboard alternative to clicking on the map. */
function Coordinates({ place, set }) {
  const typed = (name) => (value) => {
    if (value !== "") set({ latitude: 0, longitude: 0, ...place, [name]: value });
  };
  return html`<div class="grid">
    <${Field} label=${t("role.latitude")} name="latitude" type="number" min="-58" max="84" step="any" value=${place?.latitude.toFixed(2) ?? ""} onChange=${typed("latitude")} />
    <${Field} label=${t("role.longitude")} name="longitude" type="number" min="-180" max="180" step="any" value=${place?.longitude.toFixed(2) ?? ""} onChange=${typed("longitude")} /></div>`;
}
