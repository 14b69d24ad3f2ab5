// The page of one bucket: its name, its usage and its tabs.
import { read, useQuery } from "../../api.js";
import { Icon } from "../../parts/icon.js";
import { lazy, withTexts } from "../../parts/lazy.js";
import { Notice, QueryResult, Spinner } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { loadStyle } from "../../photos/dom.js";
import { to } from "../../router.js";
import { sanitizeName, t } from "../../texts.js";
import { isReadOnly, seesVersions, user } from "../../user.js";
import { html, useEffect } from "../../view.js";
import { nameOf, titleOf } from "./name.js";
import { Size } from "./size.js";
import { StateTags } from "./state.js";

const lazyTab = (load) => lazy(load, "Tab", Spinner);
const TABS = {
  files: lazyTab(() => import("./files.js")),
  access: lazyTab(() => withTexts(import("./access.js"))),
  website: lazyTab(() => withTexts(import("./website.js"))),
  settings: lazyTab(() => withTexts(import("./settings.js"))),
};
/** Views that belong to the tab "files". */
const FILE_VIEWS = { deleted: lazyTab(() => withTexts(import("./versions/deleted.js"))) };

const tabsOf = (member) =>
  member
    ? ["files", member.website && "website", member.owner && "settings"].filter(Boolean)
    : Object.keys(TABS);

/** Above a member's folders, the bin shows what was deleted from all of them. */
const hasBin = (bucket, at) =>
  seesVersions(bucket, at) ||
  bucket.member.folders.some(({ folder, versions }) => versions && folder.startsWith(at));

/** A member knows a shared folder by its own name. */
const sharedName = ({ member }, at) =>
  member?.folders.find(({ folder }) => at.startsWith(folder))?.folder.split("/").map(sanitizeName).at(-2);

async function loadBucket(id) {
  const style = loadStyle(new URL("./compact.css", import.meta.url).href);
  return (await Promise.all([read("GetBucketInfo", { id }), style]))[0];
}

export function Bucket({ id, tab, query }) {
  const result = useQuery(() => loadBucket(id), [id], 30);
  const tabs = isReadOnly() ? ["files"] : tabsOf(result.data?.member);
  const current = tabs.includes(tab) ? tab : "files";
  const view = Object.hasOwn(FILE_VIEWS, tab) ? tab : current;
  // Applications change the bucket too, so each view starts from its present state.
  useEffect(() => {
    if (result.data) result.reload();
  }, [view]);
  if (!user.administrator && [403, 404].includes(result.error?.status)) {
    const back = html`<a class="button small" href=${to("buckets")}>${t("shell.buckets")}</a>`;
    return html`<${Title}>${t("shell.buckets")}<//>
      <${Notice} kind="warn" action=${back}>${t("browser.bucket_not_given")}<//>`;
  }
  // The files need the room, so they have one link in place of the tabs.
  const isFiles = current === "files";
  const at = query.get("at") ?? "";
  const button = (icon, text, ...route) => html`<a class="button small" href=${to("buckets", id, ...route)}>
    <${Icon} name=${icon} />${t(text)}</a>`;
  const tabLink = (name) => html`<a key=${name} href=${to("buckets", id, name)}
    aria-current=${name === current ? "page" : null}>${t(`bucket.${name}`)}</a>`;
  return html`<${QueryResult} result=${result}>${(bucket) => html`
    <header class="bucket-head">
      <a class="back" href=${to("buckets")} aria-label=${t("files.all")}><${Icon} name="back" /></a>
      <${Title}>${isFiles ? (sharedName(bucket, at) ?? titleOf(bucket)) : nameOf(bucket)}<//>
      <${StateTags} bucket=${bucket} isBrief=${isFiles} />
      <div class="row">${"bytes" in bucket && html`<${Size} bucket=${bucket} />`}
        ${bucket.versioning && view === "files" && hasBin(bucket, at) && button("trash", "versions.deleted", "deleted", { at })}
        ${isFiles && tabs.length > 1 && button("settings", "bucket.open_settings", tabs.at(-1))}</div>
      ${bucket.publicAccess?.write?.length > 0 && html`<${Notice} kind="warn">${t("policy.anyone_writes")}<//>`}
      ${!isFiles && html`<nav class="tabs" aria-label=${nameOf(bucket)}>${tabs.map(tabLink)}</nav>`}
    </header>
    <${FILE_VIEWS[view] ?? TABS[view]} bucket=${bucket} query=${query} reload=${result.reload} />`}<//>`;
}
