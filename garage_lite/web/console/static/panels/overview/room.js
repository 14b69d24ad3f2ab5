// "How much room is left?": the room for new files, and what is stored.
import { read } from "../../api.js";
import { Card, ProgressBar, QueryResult } from "../../parts/status.js";
import { to } from "../../router.js";
import { bytes, percent, t } from "../../texts.js";
import { html } from "../../view.js";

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

/** Return the used share of the disks of all storage nodes. */
function usedShare(nodes) {
  const storing = nodes.filter((node) => node.role?.capacity && node.dataPartition);
  const sum = (field) => storing.reduce((total, node) => total + node.dataPartition[field], 0);
  return sum("total") ? 1 - sum("available") / sum("total") : 0;
}

/** `isStale` says that the box does not answer, which the page has reported already. */
export function Room({ result, nodes, isStale }) {
  if (isStale && !result.data) return null;
  const share = usedShare(nodes);
  const kind = share >= 0.95 ? "bad" : share >= 0.85 ? "warn" : "";
  const used = t("capacity.used", { share: percent(share) });
  const content = ({ dataAvail, totalObjectBytes }) => html`<div class="stack tight">
    <p><span class="big">${dataAvail === null ? "–" : bytes(dataAvail)}</span>
      ${" "}<span class="soft">${t("capacity.free")}</span></p>
    <${ProgressBar} value=${share} kind=${kind} label=${used} />
    <p class="soft small-text">${used} ${t("capacity.stored", { size: bytes(totalObjectBytes) })}</p>
    <p><a href=${to("buckets", "space")}>${t("capacity.see")}</a></p></div>`;
  return html`<${Card} title=${t("capacity.title")}>
    <${QueryResult} result=${isStale ? { data: result.data } : result}>${content}<//><//>`;
}
