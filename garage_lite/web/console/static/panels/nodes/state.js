// The tag that says whether a node is online, and what it is doing.
import { isMissed } from "../../cluster.js";
import { Tag } from "../../parts/status.js";
import { expectedEnd, relative, t } from "../../texts.js";
import { html } from "../../view.js";

export function NodeState({ node }) {
  if (node.inOtherGroup) return html`<${Tag} kind="warn">${t("nodes.other_group")}<//>`;
  if (node.isTooOld) return html`<${Tag} kind="bad">${t("nodes.too_old")}<//>`;
  if (!node.isUp) {
    if (node.formerTags && !isMissed(node)) return html`<${Tag}>${t("nodes.removed")}<//>`;
    const ago = node.lastSeenSecsAgo;
    const text = ago === null ? t("nodes.off") : t("nodes.off_since", { when: relative(-ago) });
    return html`<${Tag} kind="bad">${text}<//>`;
  }
  if (node.alarms?.length) return html`<${Tag} kind="warn">${node.alarms[0]}<//>`;
  if (!node.role) return html`<${Tag}>${t(node.draining ? "nodes.draining" : "nodes.no_role")}<//>`;
  if (node.resyncSecsLeft) {
    const text = t("nodes.syncing_until", { when: expectedEnd(node.resyncSecsLeft) });
    return html`<${Tag} kind="good">${text}<//>`;
  }
  return html`<${Tag} kind="good">${t(node.catchingUp ? "nodes.syncing" : "nodes.on")}<//>`;
}
