// Tags that sum up a bucket: who can reach it, and its versioning, Object Lock and encryption.
import { Tag } from "../../parts/status.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";

/** Return "private", "public", or the only kind of route by which the bucket is partly open. */
export function exposureOf({ publicRoutes: routes = [] }) {
  if (routes.some((route) => ["policy", "acl", "website"].includes(route))) return "public";
  return routes.includes("objectAcls") ? "objectAcls" : (routes[0] ?? "private");
}

export function StateTags({ bucket }) {
  const exposure = exposureOf(bucket);
  const others = [
    bucket.publicRoutes?.includes("website") && t("buckets.website"),
    bucket.vault && t("exposure.tag_vault"),
    bucket.versioning && t(`exposure.tag_${bucket.versioning.toLowerCase()}`),
    bucket.objectLock && t("exposure.tag_lock"),
    bucket.encryption && t("exposure.tag_encryption"),
  ];
  return html`<span class="state-tags">
    ${
      bucket.publicAccess?.write?.length > 0 && bucket.publicRoutes?.includes("policy")
        ? html`<${Tag} kind="bad">${t("exposure.tag_writable")}<//>`
        : html`<${Tag} kind=${exposure === "private" ? "" : "warn"}>${t(`exposure.tag_${exposure}`)}<//>`
    }
    ${bucket.websiteConflicts && html`<${Tag} kind="bad">${t("website.conflict_tag")}<//>`}
    ${others.filter(Boolean).map((text) => html`<${Tag} key=${text} kind="good">${text}<//>`)}</span>`;
}
