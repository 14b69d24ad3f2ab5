// The page of one bucket: its name, its usage and its tabs.
import { read, useQuery } from "../../api.js";
import { Icon } from "../../parts/icon.js";
import { Notice, QueryResult, Spinner } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { loadStyle } from "../../photos/dom.js";
import { to } from "../../router.js";
import { t } from "../../texts.js";
import { isReadOnly, seesVersions, user } from "../../user.js";
import { html, useEffect, useState } from "../../view.js";
import { nameOf } from "./name.js";
import { PublicWriteWarning } from "./policy.js";
import { Size } from "./size.js";
import { StateTags } from "./state.js";

const TABS = {
  files: () => import("./files.js"),
  access: () => import("./access.js"),
  website: () => import("./website.js"),
  settings: () => import("./settings.js"),
};
/** Views that belong to the tab "files". */
const FILE_VIEWS = { deleted: () => import("./versions/deleted.js") };

const tabsOf = (member) =>
  member
    ? ["files", member.website && "website", member.owner && "settings"].filter(Boolean)
    : Object.keys(TABS);

/** Above a member's folders, the bin shows what was deleted from all of them. */
const hasBin = (bucket, at) =>
  seesVersions(bucket, at) ||
  bucket.member.folders.some(({ folder, versions }) => versions && folder.startsWith(at));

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
  return html`<${QueryResult} result=${result}>${(bucket) => html`
    <header class="stack bucket-head">
      <a class="row back" href=${to("buckets")}><${Icon} name="back" /><span class="wide-label">${t("shell.buckets")}</span></a>
      <div class="spread"><${Title}>${nameOf(bucket)}<//>${"bytes" in bucket && html`<${Size} bucket=${bucket} />`}</div>
      <div class="spread"><${StateTags} bucket=${bucket} />
        ${
          bucket.versioning &&
          view === "files" &&
          hasBin(bucket, query.get("at") ?? "") &&
          html`<a class="button small" href=${to("buckets", id, "deleted", { at: query.get("at") })}>
          <${Icon} name="trash" />${t("versions.deleted")}</a>`
        }</div>
      <${PublicWriteWarning} bucket=${bucket} />
      ${
        tabs.length > 1 &&
        html`<nav class="tabs" aria-label=${nameOf(bucket)}>${tabs.map(
          (name) => html`
        <a key=${name} href=${to("buckets", id, name)} aria-current=${name === current ? "page" : null}>${t(`bucket.${name}`)}</a>`,
        )}</nav>`
      }
    </header>
    <${Tab} key=${view} load=${FILE_VIEWS[view] ?? TABS[view]} bucket=${bucket} query=${query} reload=${result.reload} />`}<//>`;
}

function Tab({ load, ...rest }) {
  const [loaded, setLoaded] = useState(null);
  useEffect(() => {
    load().then(setLoaded);
  }, []);
  return loaded ? html`<${loaded.Tab} ...${rest} />` : html`<${Spinner} />`;
}
