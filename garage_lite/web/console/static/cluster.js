// Describes the cluster's state in words, for the overview and the layout pages. Does no I/O.
import { t } from "./texts.js";

export const PARTITIONS = 256;

/**
 * Return a node's name: the first tag without a colon of its current or last role, else its hostname,
 * else its id. All flashed boxes have the same hostname, so an offline node without a role adds its id.
 */
export function nodeName({ role, formerTags, hostname, id, isUp }) {
  const fallback = hostname && !role && isUp === false ? `${hostname} (${id.slice(0, 8)})` : hostname;
  return (role?.tags ?? formerTags)?.find((tag) => !tag.includes(":")) ?? fallback ?? id.slice(0, 8);
}

/** Return whether a node is offline and the cluster still counts on it. */
export const isMissed = ({ isUp, role, layoutWaitsFor }) => !isUp && Boolean(role || (layoutWaitsFor && layoutWaitsFor !== "givingUp"));

/** Return the values `n` and `names` of a text about nodes that the Admin API has named. */
export const named = (nodes) => ({ n: nodes.length, names: nodes.map(({ name }) => name).join(", ") });

/**
 * Mark the nodes that serve in the other group of a split cluster. They are connected, but of no use
 * here. The split is also an alarm, in words for a shell, so the console's own notice replaces those.
 */
export function withGroups(nodes, { otherGroup }) {
  if (!otherGroup.length) return nodes;
  return nodes.map((node) => (otherGroup.some(({ id }) => id === node.id) ? { ...node, isUp: false, inOtherGroup: true } : { ...node, alarms: [] }));
}

const UNDECOMPOSED = { "\u00f8": "o", "\u0142": "l", "\u0111": "d", "\u0127": "h" };
const tidy = (zone) => zone.trim().replace(/\s+/g, " ");

/** Return a key that is equal for all spellings of a place, like `place_of` in core/layout/zones.py. */
const placeOf = (zone) => tidy(zone.replace(/[\u0027\u0060\u00b4\u02bc\u2018\u2019]/g, "").replace(/[\u2010-\u2015]/g, "-")
  .normalize("NFKD").toLowerCase().toUpperCase().toLowerCase().normalize("NFKD")
  .replace(/[\u0300-\u036f]/g, "").replace(/./g, (letter) => UNDECOMPOSED[letter] ?? letter));

/** Return the current and staged zone names of all nodes except the one with the id `except`. */
export function zoneNames(layout, except) {
  const zones = new Map([...layout.roles, ...layout.stagedRoleChanges].map(({ id, zone }) => [id, zone]));
  zones.delete(except);
  return [...new Set(zones.values())].filter(Boolean).sort();
}

/** Return the name in `zones` that means the same place as `typed`, or else `typed` itself. */
export const existingSpelling = (typed, zones) =>
  zones.find((zone) => zone === typed) ?? zones.find((zone) => placeOf(zone) === placeOf(typed)) ?? tidy(typed);

/**
 * Say which failures a layout survives, given its `durability`. `pending` means that some nodes are
 * offline or lack copies.
 */
export function durabilityText(durability, pending = false) {
  const sentences = [t(`survives.${durability.survival}`, durability)];
  if (durability.mayLoseRecentWrites) sentences.push(t("survives.recent_writes"));
  if (pending && durability.copies > 1) sentences.push(t("survives.pending"));
  return sentences.join(" ");
}

/** Return whether a response of ListClusterTroubles shows that copies may be lacking. */
export const lacksCopies = ({ safety, notices }) => safety.leastCopies < safety.copies || notices.length > 0;

/** Return whether this node was removed and serves nothing, given a response of GetNodeMembership. */
export const isRemoved = ({ state }) => ["outdated", "banned"].includes(state);

/** Return whether this node waits for its owner's choice, or for the role that follows it. */
export const isUnsettled = (membership) => membership.isJoining || isRemoved(membership) || ["stalled", "retired", "split"].includes(membership.state);

/** Describe a response of GetNodeMembership as {kind, title, text}. */
export function membershipSummary(membership) {
  const { state, isJoining, otherGroup } = membership;
  if (isJoining) return { kind: "warn", title: t("membership.joining"), text: t("membership.joining_text") };
  if (isRemoved(membership)) return { kind: "bad", title: t("health.removed"), text: t("health.removed_text") };
  if (state === "retired" && membership.setAside.length) {
    return { kind: "warn", title: t("membership.retired"), text: t("membership.retired_set_aside_text") };
  }
  if (state === "alone" && membership.setAside.length) {
    return { kind: "warn", title: t("membership.alone"), text: t("membership.alone_set_aside_text") };
  }
  const kind = ["member", "alone"].includes(state) ? "good" : "warn";
  return { kind, title: t(`membership.${state}`), text: t(`membership.${state}_text`, named(otherGroup)) };
}
