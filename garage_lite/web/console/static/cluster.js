// Describes the cluster's state in words, for the overview and the layout pages. Does no I/O.
import { t } from "./texts.js";

export const PARTITIONS = 256;

/** Return a node's name: its first role tag without a colon, else its hostname, else its id. */
export const nodeName = (node) =>
  node.role?.tags.find((tag) => !tag.includes(":")) ?? node.hostname ?? node.id.slice(0, 8);

/**
 * Return {copies, places, zones} for a layout: the number of replicas, the number of zones that
 * each partition is spread over, and the number of zones that store data.
 */
export function redundancy(layout) {
  const holding = layout.roles.filter((role) => role.storedPartitions);
  const copies = Math.round(holding.reduce((sum, role) => sum + role.storedPartitions, 0) / PARTITIONS);
  const zones = new Set(holding.map((role) => role.zone)).size;
  const wanted = layout.parameters.zoneRedundancy;
  const places = wanted === "maximum" ? Math.min(copies, zones) : wanted.atLeast;
  return { copies, places, zones };
}

/** Return a sentence that says which failures a cluster with this redundancy survives. */
export function durabilityText({ copies, places }) {
  if (!copies) return t("survives.nothing");
  if (copies === 1) return t("survives.single");
  const kind = places >= copies ? "all" : places > 1 ? "some" : "one_place";
  return t(copies === 2 ? `survives.two_${kind}` : `survives.more_${kind}`, { n: copies, places });
}

/**
 * Return the overview's headline as {kind, title, text}. `whole` is set if all replicas are
 * available.
 */
export function healthSummary(health, nodes, problems) {
  const off = nodes.filter((node) => node.role && !node.isUp).map(nodeName);
  const names = off.join(", ");
  if (!health.partitions) return { kind: "warn", title: t("health.new"), text: t("health.new_text") };
  const behind = nodes.filter((node) => node.catchingUp).map(nodeName);
  if (behind.length && !off.length && health.status !== "unavailable") {
    const text = t("health.behind", { n: behind.length, names: behind.join(", ") });
    return { kind: "warn", title: t("health.copying"), text: `${text} ${t("health.copying_text")}` };
  }
  if (health.status === "healthy") {
    const [kind, title] = problems.length ? ["warn", t("health.troubled")] : ["good", t("health.good")];
    return { kind, title, text: t("health.good_text"), whole: true };
  }
  const text = off.length ? t("health.off", { n: off.length, names }) : t("health.look");
  if (health.status === "degraded") return { kind: "warn", title: t("health.degraded"), text: `${text} ${t("health.degraded_text")}` };
  return { kind: "bad", title: t("health.bad"), text };
}
