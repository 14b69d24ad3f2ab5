// The settings tab of a bucket. Each card is defined in its own module.
import { PageLinks, pageOf } from "../../parts/page-links.js";
import { to } from "../../router.js";
import { html } from "../../view.js";
import { Aliases } from "./aliases.js";
import { Compatibility } from "./compatibility.js";
import { Cors } from "./cors.js";
import { DeleteBucket } from "./delete-bucket.js";
import { Encryption } from "./encryption.js";
import { Lifecycle } from "./lifecycle.js";
import { Notifications } from "./notifications.js";
import { ObjectLock } from "./object-lock.js";
import { Policy, PublicAccess } from "./policy.js";
import { Quotas } from "./quotas.js";
import { Purge } from "./purge.js";
import { EmptyBucket } from "./versions/empty.js";
import { Suspend, Versioning } from "./versions/versioning.js";

const PAGES = {
  general: [Aliases, Quotas, Encryption, EmptyBucket, DeleteBucket],
  protection: [Versioning],
  applications: [Cors, Notifications, Compatibility],
  advanced: [Lifecycle, Suspend, ObjectLock, Policy, PublicAccess, Purge],
};
const MEMBER_PAGES = { general: [Aliases, EmptyBucket, DeleteBucket], protection: [Versioning], applications: [Cors], advanced: [Lifecycle, Suspend] };

export function Tab({ bucket, query, reload }) {
  const pages = bucket.member ? MEMBER_PAGES : PAGES;
  const page = pageOf(pages, query.get("page"));
  return html`<div class="stack narrow">
    <${PageLinks} pages=${pages} current=${page} link=${(name) => to("buckets", bucket.id, "settings", { page: name })} />
    ${pages[page].map((Card) => html`<${Card} key=${Card.name} bucket=${bucket} reload=${reload} />`)}</div>`;
}
