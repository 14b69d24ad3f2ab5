// What sums up a bucket: who can reach it, its versioning, Object Lock, encryption and quota.
import { Tag } from "../../parts/status.js";
import { to } from "../../router.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";

/** Return "private", "public", or the only kind of route by which a bucket is partly open. */
function exposureOf(routes) {
  if (routes.some((route) => ["policy", "acl", "website"].includes(route))) return "public";
  return routes.includes("objectAcls") ? "objectAcls" : (routes[0] ?? "private");
}

/** Return the tags as {text, kind}. One that `isUsual` describes most of a household's buckets. */
function tagsOf(bucket, routes) {
  const exposure = exposureOf(routes);
  const isPrivate = exposure === "private";
  const isWritable = bucket.publicAccess?.write?.length > 0 && routes.includes("policy");
  const tag = (text, kind, isUsual = false) => ({ text: t(text), kind, isUsual });
  const { versioning } = bucket;
  return [
    isWritable
      ? tag("exposure.tag_writable", "bad")
      : tag(`exposure.tag_${exposure}`, isPrivate ? "" : "warn", isPrivate),
    !versioning && tag("exposure.tag_no_bin", "warn"),
    bucket.websiteConflicts && tag("website.conflict_tag", "bad"),
    routes.includes("website") && tag("buckets.website", "good"),
    bucket.vault && tag("exposure.tag_vault", "good"),
    versioning && tag(`exposure.tag_${versioning.toLowerCase()}`, "good", versioning === "Enabled"),
    bucket.objectLock && tag("exposure.tag_lock", "good"),
    bucket.encryption && tag("exposure.tag_encryption", "good"),
  ].filter(Boolean);
}

const SHOWN = {
  all: () => true,
  unusual: ({ isUsual }) => !isUsual,
  warnings: ({ kind }) => kind === "warn" || kind === "bad",
  features: ({ kind, isUsual }) => kind === "good" && !isUsual,
};

/** `shown` is a key of SHOWN. Only "all" counts share links, because the files have marks for those. */
export function StateTags({ bucket, shown }) {
  const routes = (bucket.publicRoutes ?? []).filter(
    (route) => shown === "all" || route !== "shareLinks",
  );
  const tag = ({ text, kind }) => html`<${Tag} key=${text} kind=${kind}>${text}<//>`;
  const tags = tagsOf(bucket, routes).filter(SHOWN[shown]);
  return tags.length > 0 && html`<span class="state-tags">${tags.map(tag)}</span>`;
}

/** The quota of the account that the bucket counts against, if there is one. */
export function AccountQuota({ bucket: { accountQuota } }) {
  if (!accountQuota) return null;
  const { account, maxSize } = accountQuota;
  return html`<a class="small-text" href=${to("accounts", account)}>
    ${t("quotas.account", { size: bytes(maxSize), name: sanitizeName(account) })}</a>`;
}
