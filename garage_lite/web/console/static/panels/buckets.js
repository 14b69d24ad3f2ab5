// The files panel: the list of buckets, or the page of the selected one.
import { request, useQuery } from "../api.js";
import { Icon } from "../parts/icon.js";
import { lazy, withTexts } from "../parts/lazy.js";
import { matching, PagedList, readAll, SearchBox, sortedBy } from "../parts/list.js";
import { ProgressBar, QueryResult, Spinner } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { to } from "../router.js";
import { bytes, number, sanitizeName, t } from "../texts.js";
import { isReadOnly, user } from "../user.js";
import { html, useEffect, useMemo, useState } from "../view.js";
import { titleOf } from "./bucket/name.js";
import { AccountQuota, StateTags } from "./bucket/state.js";

const Bucket = lazy(() => import("./bucket/bucket.js"), "Bucket", Spinner);
const Create = lazy(() => withTexts(import("./bucket/create.js")), "Create");
const Results = lazy(() => withTexts(import("./bucket/search-all.js")), "Results");
const ShareLinks = lazy(() => withTexts(import("./bucket/share-links.js")), "ShareLinks");
const Space = lazy(() => withTexts(import("./bucket/versions/space.js")), "Space");
const TransferPage = lazy(() => withTexts(import("./transfer/page.js")), "TransferPage");

const SECONDS = 15;

const fetchBuckets = async (signal) => sortedBy(await readAll("ListBucketsInfo", signal), titleOf);

const mayTransfer = () => user.administrator && !isReadOnly();

export function Panel({ parts, query }) {
  if (parts[0] === "transfer" && mayTransfer()) return html`<${TransferPage} />`;
  if (parts[0] === "space") return html`<${Space} query=${query} />`;
  if (parts[0] === "links") return html`<${Title}>${t("shell.buckets")}<//><${ShareLinks} />`;
  return parts[0]
    ? html`<${Bucket} key=${parts[0]} id=${parts[0]} tab=${parts[1]} query=${query} />`
    : html`<${Buckets} query=${query} />`;
}

function Buckets({ query }) {
  const result = useQuery(fetchBuckets, [], SECONDS);
  const [creating, setCreating] = useState(false);
  const { data: { account: own, createsBuckets } = user } = useQuery(
    async () => (user.administrator ? user : request("/api/session")),
    [],
  );
  const create =
    createsBuckets &&
    !isReadOnly() &&
    html`<button class="button primary" onClick=${() => setCreating(true)}><${Icon} name="plus" />${t("buckets.create")}</button>`;
  return html`
    <header class="spread"><${Title}>${t("shell.buckets")}<//><div class="row">
      <a class="button" href=${to("buckets", "space")}>${t("space.title")}</a>
      ${!isReadOnly() && html`<a class="button" href=${to("buckets", "links")}>${t("links.title")}</a>`}
      ${mayTransfer() && html`<a class="button" href=${to("buckets", "transfer")}>${t("transfer.title")}</a>`}${result.data?.length > 0 && create}</div></header>
    <${QueryResult} result=${result}>${(buckets) =>
      buckets.length
        ? html`<${SearchAll} buckets=${buckets} query=${query} />`
        : html`<div class="card empty"><h2>${t(create ? "buckets.none" : "files.none")}</h2><p>${t(create ? "buckets.what" : "people.ask")}</p>${create}</div>`}<//>
    ${!user.administrator && own.quota !== null && html`<p class="soft">${t("people.used", { size: own.usedBytes === null ? "?" : bytes(own.usedBytes), limit: bytes(own.quota) })}</p>`}
    ${creating && html`<${Create} close=${() => setCreating(false)} />`}`;
}

const namesOf = ({ bucket, name }) => [name, ...bucket.globalAliases].join(" ");

/** A row for each bucket, or for each folder that a member was given. "My files" come first. */
function placesOf(buckets) {
  const places = buckets.flatMap((bucket) =>
    (bucket.member?.folders.length ? bucket.member.folders : [{ folder: "" }]).map(({ folder }) => {
      const above = [titleOf(bucket), ...sanitizeName(folder).split("/").filter(Boolean)];
      return { bucket, folder, name: above.pop(), above };
    }),
  );
  return sortedBy(places, ({ bucket, name }) => (bucket.member?.hasDefaultName ? "" : name));
}

/** The buckets, with one search for their names and their files. */
function SearchAll({ buckets, query }) {
  const [typed, setTyped] = useState(query.get("search") ?? "");
  useEffect(() => setTyped(query.get("search") ?? ""), [query]);
  const places = useMemo(() => placesOf(buckets), [buckets]);
  if (places.length < 2) return html`<${Table} places=${places} />`;
  const search = typed.trim();
  const named = matching(places, namesOf, search);
  const type = ({ target }) => {
    setTyped(target.value);
    // The browser's Back button then returns from a result to the results.
    history.replaceState(history.state, "", to("buckets", { search: target.value }));
  };
  return html`
    <div class="files-view"><${SearchBox} label=${t("finder.label")} value=${typed} onInput=${type} /></div>
    ${named.length > 0 && html`<${Table} places=${named} />`}
    ${search && html`<${Results} key=${search} buckets=${buckets} search=${search} />`}`;
}

function Table({ places }) {
  return html`<${PagedList} items=${places}>${(shown) => html`
    <div class="table" tabindex="0" role="region" aria-label=${t("shell.buckets")}><table>
      <thead><tr><th>${t("buckets.name")}</th><th class="number">${t("buckets.size")}</th>
        <th class="number wide-only">${t("buckets.objects")}</th><th class="wide-only">${t("buckets.limit")}</th></tr></thead>
      <tbody>${shown.map(
        ({ bucket, folder, name, above }) => html`
        <tr key=${bucket.id + folder}>
          <th scope="row"><a class="row-link" href=${to("buckets", bucket.id, "files", { at: folder })}>${name}</a>
            ${" "}<${StateTags} bucket=${bucket} isBrief />
            <div class="soft small-text">${above.join(" / ")}</div></th>
          <td class="number">${!folder && "bytes" in bucket ? bytes(bucket.bytes) : "–"}</td>
          <td class="number wide-only">${!folder && "bytes" in bucket ? number(bucket.objects) : "–"}</td>
          <td class="wide-only"><${Limit} bucket=${bucket} /><${AccountQuota} bucket=${bucket} /></td>
        </tr>`,
      )}</tbody>
    </table></div>`}<//>`;
}

function Limit({ bucket }) {
  const { maxSize, maxObjects } = bucket.quotas;
  if (bucket.member && !("bytes" in bucket && (maxSize ?? maxObjects))) return "–";
  if (maxSize === null && maxObjects === null)
    return !bucket.accountQuota && html`<span class="soft">${t("buckets.unlimited")}</span>`;
  const full = Math.max(
    maxSize ? bucket.bytes / maxSize : 0,
    maxObjects ? bucket.objects / maxObjects : 0,
  );
  const kind = full >= 0.95 ? "bad" : full >= 0.8 ? "warn" : "";
  return html`<div class="stack tight"><span class="small-text">${
    maxSize === null
      ? t("buckets.of_objects", { n: maxObjects })
      : t("buckets.of_size", { size: bytes(maxSize) })
  }</span>
    <${ProgressBar} value=${full} kind=${kind} label=${t("buckets.limit")} /></div>`;
}
