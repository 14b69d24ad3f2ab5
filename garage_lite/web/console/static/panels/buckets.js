// The files panel: the list of buckets, or the page of the selected one.
import { request, useQuery } from "../api.js";
import { HeaderButton, HeaderSearch } from "../parts/header.js";
import { Icon } from "../parts/icon.js";
import { lazy, withTexts } from "../parts/lazy.js";
import { matching, PagedList, readAll, sortedBy } from "../parts/list.js";
import { ProgressBar, QueryResult, Spinner } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { to } from "../router.js";
import { bytes, number, sanitizeName, t } from "../texts.js";
import { isReadOnly, user } from "../user.js";
import { html, useEffect, useMemo, useState } from "../view.js";
import { TypeIcon } from "./bucket/browser/file-types.js";
import { titleOf } from "./bucket/name.js";
import { AccountQuota, StateTags } from "./bucket/state.js";

const Bucket = lazy(() => import("./bucket/bucket.js"), "Bucket", Spinner);
const Create = lazy(() => withTexts(import("./bucket/create.js")), "Create");
const Results = lazy(() => withTexts(import("./bucket/search-all.js")), "Results");
const LinksPage = lazy(() => withTexts(import("./bucket/share-links.js")), "LinksPage");
const Space = lazy(() => withTexts(import("./bucket/versions/space.js")), "Space");
const TransferPage = lazy(() => withTexts(import("./transfer/page.js")), "TransferPage");

const SECONDS = 15;

const fetchBuckets = async (signal) => sortedBy(await readAll("ListBucketsInfo", signal), titleOf);

const mayTransfer = () => user.administrator && !isReadOnly();

export function Panel({ parts, query }) {
  if (parts[0] === "transfer" && mayTransfer()) return html`<${TransferPage} />`;
  if (parts[0] === "space") return html`<${Space} query=${query} />`;
  if (parts[0] === "links") return html`<${LinksPage} />`;
  return parts[0]
    ? html`<${Bucket} key=${parts[0]} id=${parts[0]} tab=${parts[1]} query=${query} />`
    : html`<${Buckets} query=${query} />`;
}

function Buckets({ query }) {
  const result = useQuery(fetchBuckets, [], SECONDS);
  const [creating, setCreating] = useState(false);
  const [typed, setTyped] = useSearch(query);
  // A member's rights and usage may have changed since the login.
  const session = useQuery(async () => (user.administrator ? user : request("/api/session")), []);
  const { account, createsBuckets } = session.data ?? user;
  const create = createsBuckets && !isReadOnly() && (() => setCreating(true));
  const hasBuckets = result.data?.length > 0;
  const contents = (buckets) =>
    buckets.length
      ? html`<${Places} buckets=${buckets} search=${typed.trim()} />`
      : html`<${NoBuckets} create=${create} />`;
  return html`<div class="places-page">
    <header class="page-head">
      <div class="head-title"><${Title}>${t("files.all")}<//></div>
      ${hasBuckets && html`<${HeaderSearch} label=${t("finder.label")} value=${typed} setValue=${setTyped} />`}
      ${
        hasBuckets &&
        create &&
        html`<${HeaderButton} icon="plus" text=${t("buckets.create")} hasLabel onClick=${create} />`
      }</header>
    <${QueryResult} result=${result}>${contents}<//>
    <div class="row places-foot">
      <a class="button quiet" href=${to("buckets", "space")}>${t("space.title")}</a>
      ${mayTransfer() && html`<a class="button quiet" href=${to("buckets", "transfer")}>${t("transfer.title")}</a>`}
      ${!user.administrator && account.quota !== null && html`<${OwnQuota} ...${account} />`}</div></div>
    ${creating && html`<${Create} close=${() => setCreating(false)} />`}`;
}

/** Return the text of the search and its setter. The address has it too. */
function useSearch(query) {
  const [typed, setTyped] = useState(query.get("search") ?? "");
  useEffect(() => setTyped(query.get("search") ?? ""), [query]);
  const type = (search) => {
    setTyped(search);
    // The browser's Back button then returns from a result to the results.
    history.replaceState(history.state, "", to("buckets", { search }));
  };
  return [typed, type];
}

const NoBuckets = ({ create }) => html`<div class="empty">
  <h2>${t(create ? "buckets.none" : "files.none")}</h2><p>${t(create ? "buckets.what" : "people.ask")}</p>
  ${
    create &&
    html`<button class="button primary" onClick=${create}><${Icon} name="plus" />${t("buckets.create")}</button>`
  }</div>`;

const OwnQuota = ({ usedBytes, quota }) => html`<p class="soft">
  ${t("people.used", { size: usedBytes === null ? "?" : bytes(usedBytes), limit: bytes(quota) })}</p>`;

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

/** The places whose names match the search, and below them the files that do. */
function Places({ buckets, search }) {
  const places = useMemo(() => placesOf(buckets), [buckets]);
  const named = matching(places, namesOf, search);
  const table = (shown) => html`<table class="place-list">
    <thead><tr><th>${t("buckets.name")}</th><th class="number">${t("buckets.size")}</th>
      <th class="number wide-only">${t("buckets.objects")}</th><th class="wide-only">${t("buckets.limit")}</th></tr>
    </thead>
    <tbody>${shown.map((place) => html`<${Row} key=${place.bucket.id + place.folder} ...${place} />`)}</tbody></table>`;
  return html`${named.length > 0 && html`<${PagedList} items=${named}>${table}<//>`}
    ${search && html`<${Results} key=${search} buckets=${buckets} search=${search} />`}`;
}

function Row({ bucket, folder, name, above }) {
  const origin = folder && t("buckets.shared_from", { place: above.join(" / ") });
  const isCounted = !folder && "bytes" in bucket;
  return html`<tr>
    <th scope="row"><div class="place-name"><${TypeIcon} entry=${{ key: "/" }} /><div>
      <a class="row-link" href=${to("buckets", bucket.id, "files", { at: folder })}>${name}</a>
      ${" "}<${StateTags} bucket=${bucket} shown="unusual" />
      <div class="soft small-text">${origin}</div></div></div></th>
    <td class="number">${isCounted ? bytes(bucket.bytes) : "–"}</td>
    <td class="number wide-only">${isCounted ? number(bucket.objects) : "–"}</td>
    <td class="wide-only"><${Limit} bucket=${bucket} /><${AccountQuota} bucket=${bucket} /></td></tr>`;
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
