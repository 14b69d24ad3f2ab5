// One search over all of the user's buckets. They are searched one after the other, so that the
// node works on one request at a time however many there are.
import { Icon } from "../../parts/icon.js";
import { ErrorNotice } from "../../parts/status.js";
import { to } from "../../router.js";
import { bytes, t } from "../../texts.js";
import { html, useEffect, useState } from "../../view.js";
import { baseName, isFolder, parentOf, useFolder } from "./browser/folder.js";
import { iconOf, labelOf } from "./browser/list.js";
import { Status } from "./browser/status.js";
import { nameOf } from "./name.js";

const SHOWN = 20;

/** Shows `children` while nothing is typed. */
export function SearchAll({ buckets, query, children }) {
  const [typed, setTyped] = useState(query.get("search") ?? "");
  useEffect(() => setTyped(query.get("search") ?? ""), [query]);
  if (buckets.length < 2) return children;
  const search = typed.trim();
  const type = ({ target }) => {
    setTyped(target.value);
    // The browser's Back button then returns from a result to the results.
    history.replaceState(history.state, "", to("buckets", { search: target.value }));
  };
  return html`
    <div class="files-view"><label class="search">
      <span class="hidden-text">${t("finder.label")}</span><${Icon} name="search" />
      <input type="search" maxlength="200" placeholder=${t("finder.label")} value=${typed} onInput=${type} /></label>
    </div>
    ${search ? html`<${Results} key=${search} buckets=${buckets} search=${search} />` : children}`;
}

function Results({ buckets, search }) {
  const [outcomes, setOutcomes] = useState({});
  const sorted = [...buckets].sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
  const running = sorted.findIndex(({ id }) => !(id in outcomes));
  const begun = running < 0 ? sorted : sorted.slice(0, running + 1);
  const ended = (id) => (isEmpty) => setOutcomes((before) => ({ ...before, [id]: isEmpty }));
  const section = (bucket) =>
    html`<${Matches} key=${bucket.id} bucket=${bucket} search=${search} ended=${ended(bucket.id)} />`;
  const isEmpty = sorted.every(({ id }) => outcomes[id]);
  return html`${begun.map(section)}
    ${isEmpty && html`<div class="card empty"><${Icon} name="search" /><h2>${t("browser.no_matches")}</h2></div>`}`;
}

/** Calls `ended(isEmpty)` when the search of the bucket has finished, stopped or failed. */
function Matches({ bucket, search, ended }) {
  const found = useFolder(bucket.id, "", { search });
  const hasEnded = found.reading === false;
  // A member may have a bucket in which nothing may be listed.
  const isEmpty =
    hasEnded && (found.error ? found.error.status === 403 : !found.total && !found.stopped);
  useEffect(() => {
    if (hasEnded) ended(isEmpty);
  }, [hasEnded, isEmpty]);
  if (isEmpty) return null;
  const place = (key) =>
    isFolder(key) ? { at: key } : { at: parentOf(key), search: baseName(key) };
  const row = ({ key, size }) => html`<li key=${key}>
    <a class="row-link file" href=${to("buckets", bucket.id, "files", place(key))}>
      <${Icon} name=${iconOf({ key, size })} /><span>${labelOf(key, "")}</span></a>
    ${!isFolder(key) && html`<span class="soft small-text">${bytes(size)}</span>`}</li>`;
  const all = html`<a href=${to("buckets", bucket.id, "files", { search })}>
    ${t("finder.all", { n: found.total })}</a>`;
  return html`<section class="card stack" aria-label=${nameOf(bucket)}>
    <h2>${nameOf(bucket)}</h2>
    <${ErrorNotice} error=${found.error} reload=${found.reload} />
    <${Status} folder=${found} search=${search} />
    ${found.total > 0 && html`<ul class="names found">${found.entries.slice(0, SHOWN).map(row)}</ul>`}
    ${found.total > SHOWN && all}</section>`;
}
