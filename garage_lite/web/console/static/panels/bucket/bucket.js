// The pages of one bucket: its files, its bin, and the tabs with its settings.
import { read, useQuery } from "../../api.js";
import { emit } from "../../events.js";
import { HeaderButton } from "../../parts/header.js";
import { lazy, withTexts } from "../../parts/lazy.js";
import { Notice, QueryResult, Spinner } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { to } from "../../router.js";
import { t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useEffect } from "../../view.js";
import { nameOf } from "./name.js";
import { Size } from "./size.js";
import { StateTags } from "./state.js";
import { tabsOf } from "./tabs.js";

const lazyTab = (load) => lazy(load, "Tab", Spinner);
const VIEWS = {
  files: lazyTab(() => import("./files.js")),
  deleted: lazyTab(() => withTexts(import("./versions/deleted.js"))),
  access: lazyTab(() => withTexts(import("./access.js"))),
  website: lazyTab(() => withTexts(import("./website.js"))),
  settings: lazyTab(() => withTexts(import("./settings.js"))),
};
/** These views have headers of their own. */
const FILE_VIEWS = ["files", "deleted"];
const SECONDS = 30;

export function Bucket({ id, tab, query }) {
  const result = useQuery(() => read("GetBucketInfo", { id }), [id], SECONDS);
  const isOffered = tab === "deleted" || tabsOf(result.data ?? {}).includes(tab);
  const view = isOffered ? tab : "files";
  // Applications change the bucket too, so each view starts from its present state.
  useEffect(() => {
    if (result.data) result.reload();
  }, [view]);
  const isOpenToWrites = result.data?.publicAccess?.write?.length > 0;
  useEffect(() => {
    if (!isOpenToWrites) return undefined;
    emit("page-warning", { text: "policy.anyone_writes" }); // See shell/notices.js.
    return () => emit("page-warning", null);
  }, [isOpenToWrites]);

  if (!user.administrator && [403, 404].includes(result.error?.status)) {
    const back = html`<a class="button small" href=${to("buckets")}>${t("files.all")}</a>`;
    return html`<${Title}>${t("shell.buckets")}<//>
      <${Notice} kind="warn" action=${back}>${t("browser.bucket_not_given")}<//>`;
  }
  return html`<${QueryResult} result=${result}>${(bucket) => html`
    ${!FILE_VIEWS.includes(view) && html`<${SettingsHeader} bucket=${bucket} current=${view} />`}
    <${VIEWS[view]} bucket=${bucket} query=${query} reload=${result.reload} />`}<//>`;
}

function SettingsHeader({ bucket, current }) {
  const tabLink = (name) => html`<a key=${name} href=${to("buckets", bucket.id, name)}
    aria-current=${name === current ? "page" : null}>${t(`bucket.${name}`)}</a>`;
  return html`<header class="bucket-head">
    <${HeaderButton} icon="back" text=${t("versions.back")} style="leading" href=${to("buckets", bucket.id, "files")} />
    <${Title}>${nameOf(bucket)}<//>
    <${StateTags} bucket=${bucket} shown="all" />
    ${"bytes" in bucket && html`<${Size} bucket=${bucket} />`}
    <nav class="tabs" aria-label=${nameOf(bucket)}>${tabsOf(bucket).map(tabLink)}</nav></header>`;
}
