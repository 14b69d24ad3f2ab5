// The overview panel: health, capacity, nodes and activity.
import { onNode, read, request, useQuery } from "../api.js";
import { healthSummary, isMissed, isRemoved, isUnsettled, membershipSummary, nodeName, withGroups } from "../cluster.js";
import { Plot } from "../parts/plot.js";
import { Events, FileSystemWarnings, Health, OnlyPaths, Problems, ZoneWarnings } from "../parts/problems.js";
import { Card, Notice, ProgressBar, QueryResult, Tag } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { to } from "../router.js";
import { bytes, expectedEnd, number, percent, rate, relative, serverText, t } from "../texts.js";
import { html, useState } from "../view.js";
import { hasBackup } from "./settings/backup/second-copy.js";
import { BackupSummary, fetchStatus, kitState, usePlaces } from "./settings/backup/summary.js";
import { UnusedDisk } from "./settings/backup/unused-disk.js";

const SPANS = ["hour", "day", "month"];
const HEALTH_SECONDS = 20;

/** A node that hangs keeps its connections open. Without a timeout, its last headline would stay. */
async function fetchHealth() {
  const options = { signal: AbortSignal.timeout?.(HEALTH_SECONDS * 1000) };
  const [health, status, current, membership] = await Promise.all([
    read("GetClusterHealth", {}, options), read("GetClusterStatus", { details: true }, options), read("ListClusterTroubles", { details: true }, options),
    read("GetNodeMembership", {}, options),
  ]);
  // The event log remembers the start of a long absence across restarts.
  for (const { node, since } of current.troubles.filter(({ detail }) => detail?.awayDays)) {
    Object.assign(status.nodes.find(({ id }) => id === node) ?? {}, { lastSeenSecsAgo: (Date.now() - new Date(since)) / 1000 });
  }
  // What a removed node knows of the others is out of date.
  const known = isRemoved(membership) ? [] : withGroups(status.nodes, membership);
  return { health, nodes: known.filter((node) => node.isUp || node.role || node.draining || node.inOtherGroup), current, membership };
}

async function fetchActivity() {
  const [workers, events] = await Promise.all([onNode("self", "ListWorkers", { busyOnly: true }), read("ListClusterEvents", { details: true })]);
  return { workers, events };
}

/**
 * Return the statistics, or null without a quorum. An abandoned request is aborted, because it
 * would hold one of the browser's six connections.
 */
export async function fetchStatistics(signal) {
  try {
    return await read("GetClusterStatistics", {}, { signal });
  } catch (error) {
    if (error.status === 503) return null;
    throw error;
  }
}

/** The health, with its problems, waits for no other request. */
export function Panel() {
  const result = useQuery(fetchHealth, [], 5);
  const statistics = useQuery(fetchStatistics, [], 5);
  const activity = useQuery(fetchActivity, [], 5);
  const update = useQuery(() => onNode("self", "GetUpdateStatus"), [], 60);
  const backups = useQuery(fetchStatus, [], 5);
  const places = usePlaces(backups.data);
  const kit = useQuery(kitState, []);
  // A node can be up but unable to serve reads, for example during recovery. The failed request is
  // better evidence than the reported health.
  const failsReads = statistics.data === null;
  const part = (query, show) => (!result.error || query.data) && html`
    <${QueryResult} result=${result.error ? { data: query.data } : query}>${show}<//>`;
  const headline = ({ health, nodes, current, membership }) => {
    if (result.error) return { kind: "warn", title: t("health.unknown"), text: t("health.unknown_text") };
    if (isUnsettled(membership)) return membershipSummary(membership);
    return healthSummary({ ...health, failsReads, hasBackup: backups.error ? false : hasBackup(backups.data, places) }, current, nodes);
  };
  return html`
    <${Title}>${t("shell.overview")}<//>
    <${QueryResult} result=${result}>${({ nodes, current, membership }) => html`
      <${Health} ...${headline(result.data)}>
        ${isUnsettled(membership) && html`<div><a class="button primary" href=${to("nodes", "membership")}>${t("membership.see")}</a></div>`}
        <${Problems} problems=${current.troubles} notices=${current.notices} nodes=${nodes} membership=${membership} reload=${() => Promise.all([result.reload(), activity.reload()])} /><//>
      <${NewVersion} data=${update.data} />
      <${OnlyPaths} names=${current.onlyPaths} />
      <${ZoneWarnings} warnings=${current.zoneWarnings} />
      <${FileSystemWarnings} warnings=${current.fileSystemWarnings} />
      ${!isUnsettled(membership) && nodes.every(({ isUp }) => isUp) && html`<${Protection} status=${backups.data} places=${places} kit=${kit.data} isCluster=${nodes.length > 1} />`}
      ${!failsReads && part(statistics, (data) => html`<div class="grid"><${Capacity} statistics=${data} nodes=${nodes} /><${Contents} ...${data} /></div>`)}
      ${nodes.length > 1 && html`<${Nodes} nodes=${nodes} />`}
      ${part(activity, ({ workers, events }) => html`${workers.length > 0 && html`<${Workers} workers=${workers} />`}<${Events} events=${events} />`)}`}<//>
    <${Traffic} />`;
}

function NewVersion({ data }) {
  const link = html`<a class="button small" href=${to("settings", "system")}>${t("shell.settings")}</a>`;
  return data?.available && !data.failed && html`<${Notice} action=${link}>${t("alert.update_available.text", data.available)}<//>`;
}

/** The backups, and a reminder of the recovery kit. A single node's backup holds all that a kit does. */
function Protection({ status, places, kit, isCluster }) {
  const link = html`<a class="button small" href=${to("advanced", "kit")}>${t("kit.title")}</a>`;
  return html`<${BackupSummary} status=${status} places=${places} isCluster=${isCluster} />
    <${UnusedDisk} />
    ${isCluster && kit && kit !== "current" && html`<${Notice} kind="warn" action=${link}>${t(`kit.${kit}`)}<//>`}`;
}

/** Show the space left for objects, and the used share of the disks of all storage nodes. */
function Capacity({ statistics, nodes }) {
  const disks = nodes.filter((node) => node.role?.capacity && node.dataPartition).map((node) => node.dataPartition);
  const total = disks.reduce((sum, disk) => sum + disk.total, 0);
  const used = total - disks.reduce((sum, disk) => sum + disk.available, 0);
  const share = total ? used / total : 0;
  const kind = share >= 0.95 ? "bad" : share >= 0.85 ? "warn" : "";
  return html`<${Card} kind="tight" title=${t("capacity.title")}>
    <p class="big">${statistics.dataAvail === null ? "–" : bytes(statistics.dataAvail)}</p>
    <p class="soft">${t("capacity.free")}</p>
    <${ProgressBar} value=${share} kind=${kind} label=${t("capacity.used", { share: percent(share) })} />
    <p class="soft small-text">${t("capacity.used", { share: percent(share) })}</p><//>`;
}

const Contents = ({ totalObjectBytes, totalObjectCount, bucketCount }) => html`
  <${Card} kind="tight" title=${t("contents.title")}>
    <p class="big">${bytes(totalObjectBytes)}</p>
    <p class="soft">${t("contents.objects", { n: totalObjectCount })}</p>
    <p><a href=${to("buckets")}>${t("contents.buckets", { n: bucketCount })}</a></p><//>`;

function Nodes({ nodes }) {
  return html`
    <section class="stack"><div class="spread"><h2>${t("shell.nodes")}</h2><a href=${to("nodes")}>${t("nodes.manage")}</a></div>
      <div class="card nodes">
        <table><thead><tr><th>${t("nodes.name")}</th><th>${t("nodes.state")}</th><th class="wide-only">${t("nodes.zone")}</th>
          <th class="number wide-only">${t("nodes.free")}</th></tr></thead>
        <tbody>${nodes.map((node) => html`<tr key=${node.id}><th scope="row">${nodeName(node)}</th><td><${NodeState} node=${node} /></td>
          <td class="wide-only">${node.role?.zone ?? "–"}</td>
          <td class="number wide-only">${node.dataPartition ? bytes(node.dataPartition.available) : "–"}</td></tr>`)}</tbody></table>
      </div></section>`;
}

export function NodeState({ node }) {
  if (node.inOtherGroup) return html`<${Tag} kind="warn">${t("nodes.other_group")}<//>`;
  if (!node.isUp) {
    if (node.formerTags && !isMissed(node)) return html`<${Tag}>${t("nodes.removed")}<//>`;
    const ago = node.lastSeenSecsAgo;
    return html`<${Tag} kind="bad">${ago === null ? t("nodes.off") : t("nodes.off_since", { when: relative(-ago) })}<//>`;
  }
  if (node.alarms?.length) return html`<${Tag} kind="warn">${node.alarms[0]}<//>`;
  if (!node.role) return html`<${Tag}>${t(node.draining ? "nodes.draining" : "nodes.no_role")}<//>`;
  if (node.resyncSecsLeft) return html`<${Tag} kind="good">${t("nodes.syncing_until", { when: expectedEnd(node.resyncSecsLeft) })}<//>`;
  return html`<${Tag} kind="good">${t(node.catchingUp ? "nodes.syncing" : "nodes.on")}<//>`;
}

const Workers = ({ workers }) => html`
  <section class="stack"><h2>${t("work.title")}</h2><ul class="card work">${workers.map((worker) => html`
    <li key=${worker.id}><span>${serverText(worker.name)}</span><span class="soft">${serverText(worker.progress ?? "")}
      ${worker.queueLength > 0 && ` ${t("work.left", { n: worker.queueLength })}`}</span></li>`)}</ul></section>`;

/** Show this node's traffic, from its in-memory history. */
function Traffic() {
  const [span, setSpan] = useState("hour");
  const result = useQuery(() => request("/api/history", { query: { span } }), [span], span === "hour" ? 10 : 60);
  return html`
    <section class="stack"><div class="spread"><h2>${t("traffic.title")}</h2>
      <div class="segments" role="group" aria-label=${t("traffic.span")}>${SPANS.map((each) => html`
        <button key=${each} aria-pressed=${each === span} onClick=${() => setSpan(each)}>${t(`traffic.${each}`)}</button>`)}</div></div>
      <${QueryResult} result=${result}>${({ times, received, sent, requests, errors, slowest }) => html`<div class="grid plots">
        <${Plot} title=${t("traffic.bytes")} times=${times} format=${rate} least=${10e3}
          series=${[{ name: t("traffic.received"), values: received }, { name: t("traffic.sent"), values: sent }]} />
        <${Plot} title=${t("traffic.requests")} times=${times} format=${(value) => t("traffic.per_minute", { n: Math.round(value * 60) })}
          series=${[{ name: t("traffic.all"), values: requests }, { name: t("traffic.errors"), values: errors }]} />
        <${Plot} title=${t("traffic.latency")} times=${times} least=${10} format=${(value) => `${number(value, value < 10 ? 1 : 0)} ms`}
          series=${[{ name: t("traffic.slowest"), values: slowest }]} /></div>`}<//>
    </section>`;
}
