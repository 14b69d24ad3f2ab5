// Overview answers three questions: whether the files are safe, how much room is left, and whether
// the devices are still sending. Advanced has the charts and the events.
import { onNode, read, request, useQuery } from "../api.js";
import { isRemoved, isUnsettled, withGroups } from "../cluster.js";
import { QueryResult } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { t } from "../texts.js";
import { html } from "../view.js";
import { Devices } from "./overview/devices.js";
import { fetchStatistics, Room } from "./overview/room.js";
import { Safety } from "./overview/safety.js";
import { fetchStatus, kitState, usePlaces } from "./settings/backup/summary.js";

const HEALTH_TIMEOUT_SECONDS = 20;
const SECONDS = 5;
const DISK_SECONDS = 15;
const SLOW_SECONDS = 60;

/** A node that hangs keeps its connections open. Without a timeout, its last answer would stay. */
async function fetchHealth() {
  const options = { signal: AbortSignal.timeout?.(HEALTH_TIMEOUT_SECONDS * 1000) };
  const [health, status, current, membership] = await Promise.all([
    read("GetClusterHealth", {}, options),
    read("GetClusterStatus", { details: true }, options),
    read("ListClusterTroubles", {}, options),
    read("GetNodeMembership", {}, options),
  ]);
  // The event log remembers the start of a long absence across restarts.
  for (const { node, since } of current.troubles.filter(({ detail }) => detail?.awayDays)) {
    const absent = status.nodes.find(({ id }) => id === node);
    if (absent) absent.lastSeenSecsAgo = (Date.now() - new Date(since)) / 1000;
  }
  // What a removed node knows of the others is out of date.
  const known = isRemoved(membership) ? [] : withGroups(status.nodes, membership);
  const nodes = known.filter(
    (node) => node.isUp || node.role || node.draining || node.inOtherGroup,
  );
  return { health, nodes, current, membership };
}

/** The problems wait for no request other than the one for the health. */
export function Panel() {
  const result = useQuery(fetchHealth, [], SECONDS);
  const statistics = useQuery(fetchStatistics, [], SECONDS);
  const backups = useQuery(fetchStatus, [], SECONDS);
  const others = {
    isStale: Boolean(result.error),
    // A node can be up but unable to serve reads, for example during recovery. The failed request
    // is better evidence than the reported health.
    failsReads: statistics.data === null,
    backups: backups.data,
    backupError: backups.error,
    places: usePlaces(backups.data),
    unusedDisk: useQuery(() => request("/api/backup/suggestion"), [], DISK_SECONDS).data,
    alerts: useQuery(() => read("GetAlertSettings"), [], SLOW_SECONDS).data,
    update: useQuery(() => onNode("self", "GetUpdateStatus"), [], SLOW_SECONDS).data,
    kit: useQuery(kitState, []).data,
  };
  const content = (data) => html`
    <${Safety} facts=${{ ...data, ...others }} reload=${result.reload} />
    <div class="grid questions">
      ${!others.failsReads && html`<${Room} result=${statistics} nodes=${data.nodes} isStale=${others.isStale} />`}
      ${!others.failsReads && !isUnsettled(data.membership) && html`<${Devices} isStale=${others.isStale} />`}</div>`;
  return html`<${Title}>${t("shell.overview")}<//><${QueryResult} result=${result}>${content}<//>`;
}
