// The nodes panel: each node's state and role, and the effects of staged layout changes.
import { change, read, useQuery } from "../api.js";
import { durabilityText, isMissed, isRemoved, lacksCopies, nodeName, withGroups } from "../cluster.js";
import { FormDialog } from "../parts/dialog.js";
import { Icon } from "../parts/icon.js";
import { positionOf, WorldMap } from "../parts/map.js";
import { OnlyPaths, ZoneWarnings } from "../parts/health.js";
import { Notice, ProgressBar, QueryResult } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { to } from "../router.js";
import { bytes, number, percent, t } from "../texts.js";
import { user } from "../user.js";
import { html, useState } from "../view.js";
import { NewAddress } from "./nodes/address.js";
import { Gone } from "./nodes/gone.js";
import { Invitations } from "./nodes/invitations.js";
import { Limit } from "./nodes/limit.js";
import { Membership, MembershipNotice } from "./nodes/membership.js";
import { MissingBlocks } from "./nodes/missing.js";
import { RebalanceProgress } from "./nodes/rebalance.js";
import { Role } from "./nodes/role.js";
import { Staged } from "./nodes/staged.js";
import { NodeState } from "./nodes/state.js";

const fetchNodes = async () => {
  const requests = [read("GetClusterStatus", { details: true }), read("GetClusterLayout", { details: true }), read("ListClusterTroubles"), read("GetNodeMembership")];
  const [status, layout, current, membership] = await Promise.all(requests);
  user.inCluster = layout.roles.length > 1; // for the navigation, after a node was added
  const isUnused = (node) => !node.isUp && !node.role;
  const nodes = withGroups(status.nodes, membership).sort((a, b) => isUnused(a) - isUnused(b));
  return { nodes, layout, membership, pending: lacksCopies(current), onlyPaths: current.onlyPaths };
};

export const Panel = ({ parts }) => parts[0] === "gone" ? html`<${Gone} />`
  : parts[0] === "membership" ? html`<${Membership} />`
  : parts[0] === "missing" && parts[1] ? html`<${MissingBlocks} key=${parts[1]} node=${parts[1]} />` : html`<${Title}>${t("shell.nodes")}<//><${Nodes} />`;

export function Nodes() {
  const result = useQuery(fetchNodes, [], 5);
  const [editing, setEditing] = useState(null);
  const [limiting, setLimiting] = useState(null);
  const [dialing, setDialing] = useState(null);
  const [leaving, setLeaving] = useState(null);
  // A removed node's layout is out of date, and it can neither change that nor invite anyone.
  if (result.data && isRemoved(result.data.membership)) return html`<${MembershipNotice} membership=${result.data.membership} />`;
  return html`
    <div class="stack"><${Invitations} /></div>
    <${QueryResult} result=${result}>${({ nodes, layout, membership, pending, onlyPaths }) => {
      const shown = nodes.filter(({ role }) => role).map((node) => ({ id: node.id, name: nodeName(node), good: node.isUp, place: positionOf(node.role?.tags) }));
      const staged = layout.stagedRoleChanges.length > 0 || layout.stagedParameters;
      return html`
        <${MembershipNotice} membership=${membership} />
        ${staged && html`<${Staged} nodes=${nodes} layout=${layout} pending=${pending} reload=${result.reload} />`}
        ${nodes.length === 1 && html`<${Notice}>${t("destination.or_cluster")} <a href="/manual/guide/keep-safe" target="_blank">${t("backup.guide")}</a><//>`}
        <${RebalanceProgress} layout=${layout} nodes=${nodes} />
        <${OnlyPaths} names=${onlyPaths} />
        <${ZoneWarnings} warnings=${layout.zoneWarnings} />
        <p class="soft">${durabilityText(layout.durability, pending)}</p>
        <ul class="node-cards">${nodes.map((node) => html`<${Node} key=${node.id} node=${node} layout=${layout} edit=${() => setEditing(node)} limit=${() => setLimiting(node)} dial=${() => setDialing(node)} leave=${() => setLeaving(node)} />`)}</ul>
        ${shown.length > 0 && shown.every(({ place }) => place) && html`<div class="card"><${WorldMap} nodes=${shown} /></div>`}
        ${leaving && html`<${RemoveNodeDialog} node=${leaving} close=${() => setLeaving(null)} reload=${result.reload} />`}
        ${dialing && html`<${NewAddress} node=${dialing} close=${() => setDialing(null)} reload=${result.reload} />`}
        ${limiting && html`<${Limit} node=${limiting} close=${() => setLimiting(null)} reload=${result.reload} />`}
        ${editing && html`<${Role} node=${editing} nodes=${nodes} layout=${layout} close=${() => setEditing(null)} reload=${result.reload} />`}`;
    }}<//>`;
}

function RemoveNodeDialog({ node, ...form }) {
  const submit = () => change("RemoveClusterNode", { id: node.id });
  return html`<${FormDialog} title=${t("nodes.leave_sure", { name: nodeName(node) })} action=${t("remove")} danger submit=${submit} ...${form}>
    <p>${t(node.inOtherGroup ? "nodes.leave_other_group" : "nodes.leave_hint")}</p><//>`;
}

function Node({ node, layout, edit, limit, dial, leave }) {
  const disk = node.dataPartition;
  const role = layout.roles.find(({ id }) => id === node.id);
  const used = disk ? 1 - disk.available / disk.total : 0;
  return html`
    <li class="card stack">
      <div class="spread"><h2>${nodeName(node)}</h2><${NodeState} node=${node} /></div>
      ${disk && html`<div class="stack tight"><${ProgressBar} value=${used} kind=${used >= 0.95 ? "bad" : used >= 0.85 ? "warn" : ""} label=${t("capacity.used", { share: percent(used) })} />
        <p class="soft small-text">${t("nodes.disk", { free: bytes(disk.available), total: bytes(disk.total) })}</p></div>`}
      <dl class="facts small-text">
        <dt>${t("nodes.zone")}</dt><dd>${role?.zone ?? "–"}</dd>
        <dt>${t("nodes.capacity")}</dt><dd>${role ? role.capacity === null ? t("nodes.gateway") : bytes(role.capacity) : node.formerTags || node.inOtherGroup ? "–" : t("nodes.no_role")}</dd>
        ${node.isUp && html`<dt>${t("limit.name")}</dt><dd>${node.storageLimit ? bytes(node.storageLimit.limit) : t("limit.none")}</dd>`}
        <dt>${t("nodes.address")}</dt><dd class="mono">${node.addr ?? "–"}</dd>
        ${node.roundTripMsec !== undefined && html`<dt>${t("nodes.distance")}</dt><dd>${number(node.roundTripMsec, 1)} ms${node.relayed ? ` (${t("nodes.relayed")})` : ""}</dd>`}
        <dt>${t("nodes.version")}</dt><dd>${node.garageVersion ?? "–"}</dd>
        <dt>${t("nodes.id")}</dt><dd class="mono">${node.id.slice(0, 16)}</dd></dl>
      <div class="actions">${role || node.isUp
        ? html`<button class="button small" onClick=${edit}><${Icon} name="settings" />${t(role ? "nodes.change" : "nodes.give_role")}</button>`
        : !node.draining && html`<button class="button small" onClick=${leave}><${Icon} name="trash" />${t("remove")}</button>`}
        ${!node.inOtherGroup && html`<button class="button small" onClick=${node.isUp ? limit : dial}>${t(node.isUp ? "limit.name" : "rescue.address")}</button>`}
        ${isMissed(node) && html`<a class="button small" href=${to("nodes", "gone")}>${t("offline.gone", { n: 1 })}</a>`}</div>
    </li>`;
}
