// What sums up a bucket: who can reach it, its versioning, Object Lock, encryption and quota.
import { Tag } from "../../parts/status.js";
import { to } from "../../router.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";

/** Return "private", "public", or the only kind of route by which the bucket is partly open. */
function exposureOf({ publicRoutes: routes = [] }) {
  if (routes.some((route) => ["policy", "acl", "website"].includes(route))) return "public";
  return routes.includes("objectAcls") ? "objectAcls" : (routes[0] ?? "private");
}

/** `isBrief` leaves out what is usual for a household's files: private, with a bin. */
export function StateTags({ bucket, isBrief }) {
  const exposure = exposureOf(bucket);
  const others = [
    bucket.publicRoutes?.includes("website") && t("buckets.website"),
    bucket.vault && t("exposure.tag_vault"),
    bucket.versioning &&
      !(isBrief && bucket.versioning === "Enabled") &&
      t(`exposure.tag_${bucket.versioning.toLowerCase()}`),
    bucket.objectLock && t("exposure.tag_lock"),
    bucket.encryption && t("exposure.tag_encryption"),
  ];
  return html`<span class="state-tags">
    ${
      bucket.publicAccess?.write?.length > 0 && bucket.publicRoutes?.includes("policy")
        ? html`<${Tag} kind="bad">${t("exposure.tag_writable")}<//>`
        : !(isBrief && exposure === "private") &&
          html`<${Tag} kind=${exposure === "private" ? "" : "warn"}>${t(`exposure.tag_${exposure}`)}<//>`
    }
    ${!bucket.versioning && html`<${Tag} kind="warn">${t("exposure.tag_no_bin")}<//>`}
    ${bucket.websiteConflicts && html`<${Tag} kind="bad">${t("website.conflict_tag")}<//>`}
    ${others.filter(Boolean).map((text) => html`<${Tag} key=${text} kind="good">${text}<//>`)}</span>`;
}

/** The quota of the account that the bucket counts against, if there is one. */
export function AccountQuota({ bucket: { accountQuota } }) {
  if (!accountQuota) return null;
  const { account, maxSize } = accountQuota;
  return html`<a class="small-text" href=${to("accounts", account)}>
    ${t("quotas.account", { size: bytes(maxSize), name: sanitizeName(account) })}</a>`;
}
