// Staged layout changes: what they are, how much data would move and how long that would take, and
// which failures the cluster survives before and after.
import { change, useQuery } from "../../api.js";
import { durabilityText, nodeName, PARTITIONS } from "../../cluster.js";
import { DialogButton, Password } from "../../parts/dialog.js";
import { ZoneWarnings } from "../../parts/health.js";
import { Card, ErrorNotice, Notice, QueryResult } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { bytes, duration, serverText, t } from "../../texts.js";
import { NumberInput } from "../../typed.js";
import { html, useState } from "../../view.js";
import { fetchStatistics } from "../overview/room.js";

/**
 * Estimate the data that each node receives, as [{id, bytes}], from the stored bytes and the node's
 * new partitions.
 */
function incomingBytes(statistics, storedBytes) {
  return statistics.zones.flatMap((zone) => zone.nodes).filter((node) => node.newPartitions)
    .map((node) => ({ id: node.id, bytes: (storedBytes * node.newPartitions) / PARTITIONS }));
}

export function Staged({ nodes, layout, pending, reload }) {
  const changes = JSON.stringify([layout.stagedRoleChanges, layout.stagedParameters]);
  const result = useQuery(() => change("PreviewClusterLayoutChanges", undefined, { details: true }), [changes]);
  // The changes can be applied without the estimate, which may fail or take long during an outage.
  const statistics = useQuery(fetchStatistics, [changes]);
  const stored = statistics.data?.totalObjectBytes ?? null;
  const names = Object.fromEntries(nodes.map((node) => [node.id, nodeName(node)]));
  const offline = nodes.filter((node) => node.role?.capacity && !node.isUp).map(nodeName).join(", ");
  const discard = () => reloadAfter(change("RevertClusterLayout"), reload, t("staged.discarded"));
  const drop = html`<button class="button quiet danger" onClick=${discard}>${t("staged.discard")}</button>`;
  return html`
    <${Card} kind="staged" title=${t("staged.title")} hint=${t("staged.hint")}>
      <ul class="names">${layout.stagedRoleChanges.map((role) => html`<li key=${role.id}>
        <strong>${names[role.id] ?? role.id.slice(0, 8)}</strong><span>${describeChange(role, layout)}</span></li>`)}</ul>
      ${offline && html`<${Notice} kind="warn">${t("staged.offline", { names: offline })}<//>`}
      ${!result.error && html`<${ErrorNotice} error=${statistics.error} reload=${statistics.reload} />`}
      <${QueryResult} result=${result}>${(preview) => preview.error
        ? html`<${Notice} kind="warn">${serverText(preview.error)}<//><div class="actions">${drop}</div>`
        : html`<${ChangePreview} ...${{ preview, stored, names, layout, pending, reload, drop }} />`}<//>
    <//>`;
}

function describeChange(role, layout) {
  if (role.remove) return t("staged.removed");
  const before = layout.roles.find(({ id }) => id === role.id);
  const size = role.capacity === null ? t("nodes.gateway") : bytes(role.capacity);
  return t(before ? "staged.changed" : "staged.added", { zone: role.zone, size });
}

function ChangePreview({ preview, stored, names, layout, pending, reload, drop }) {
  const [speed, setSpeed] = useState(50);
  const moves = stored === null ? [] : incomingBytes(preview.statistics, stored); // unknown without a quorum
  const most = Math.max(0, ...moves.map((move) => move.bytes));
  const seconds = (most * 8) / (speed * 1e6);
  const apply = ({ password }) => change("ApplyClusterLayout", { version: layout.version + 1 }, {}, password);
  return html`
    <div class="grid compare">
      <div><h3>${t("staged.before")}</h3><p>${durabilityText(layout.durability, pending)}</p></div>
      <div><h3>${t("staged.after")}</h3><p>${durabilityText(preview.newLayout.durability, true)}</p>
        <p class="soft">${t("staged.room", { size: bytes(preview.statistics.effectiveCapacity) })}</p></div></div>
    <${ZoneWarnings} warnings=${preview.newLayout.zoneWarnings} />
    ${moves.length > 0 && html`
      <div class="stack tight"><h3>${t("staged.moves")}</h3>
        <ul class="names">${moves.map((move) => html`<li key=${move.id}><strong>${names[move.id] ?? move.id.slice(0, 8)}</strong>
          <span>${t("staged.receives", { size: bytes(move.bytes) })}</span></li>`)}</ul>
        <div class="speed"><label for="speed">${t("staged.speed")}</label>
          <${NumberInput} id="speed" min="1" max="100000" step="any" defaultValue=${speed} onValue=${(value) => value && setSpeed(value)} />
          <strong>${t("staged.takes", { time: duration(seconds) })}</strong></div></div>`}
    <div class="actions">${drop}<${DialogButton} label=${t("staged.apply")} kind="primary" action=${t("staged.start")} submit=${apply} reload=${reload}>
      <p>${t("staged.start_hint")}</p><${Password} /><//></div>`;
}
