// Shows the progress of moving data after a layout change.
import { read, useQuery } from "../../api.js";
import { isMissed, nodeName } from "../../cluster.js";
import { ProgressBar } from "../../parts/status.js";
import { expectedEnd, inMinutes, t } from "../../texts.js";
import { html, useRef } from "../../view.js";

export function RebalanceProgress({ layout, nodes }) {
  const { data } = useQuery(() => read("GetClusterLayoutHistory"), [layout.version], 5);
  const most = useRef(0);
  const trackers = Object.entries(data?.updateTrackers ?? {});
  if (!trackers.length) return null;
  const waiting = trackers.filter(([, tracker]) => tracker.sync < data.currentVersion).map(([id]) => nodes.find((node) => node.id === id));
  const left = nodes.reduce((sum, node) => sum + (node.resyncQueueLen ?? 0), 0);
  const seconds = Math.max(...nodes.map((node) => node.resyncSecsLeft ?? 0));
  most.current = Math.max(most.current, left);
  const synced = 1 - waiting.length / trackers.length;
  const value = most.current ? (synced + 1 - left / most.current) / 2 : synced;
  const named = (some) => some.map(nodeName).join(", ");
  const involved = nodes.filter((node) => node.id in data.updateTrackers);
  const off = involved.filter(isMissed);
  const stuck = off.filter((node) => node.layoutWaitsFor && node.layoutWaitsFor !== "givingUp");
  // No node copies anything until all have acknowledged the new layout.
  const copying = data.minAck < data.currentVersion ? [] : waiting.filter((node) => node?.isUp);
  const sentences = [
    off.length > 0 && t("moving.off", { names: named(off) }),
    stuck.length > 0 && t("moving.stuck", { n: stuck.length, names: named(stuck) }),
    copying.length > 0 && t("moving.waiting", { names: named(copying) }),
    !waiting.length && !stuck.length && t("moving.ending"),
    seconds > 0 && t("moving.time", { time: inMinutes(seconds), when: expectedEnd(seconds) }),
  ];
  return html`<section class="card stack tight" role="status"><h2>${t("moving.title")}</h2>
    <${ProgressBar} value=${value} label=${t("moving.title")} />
    <p class="soft">${sentences.filter(Boolean).join(" ")}</p></section>`;
}
