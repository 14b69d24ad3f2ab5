// One search over all of the user's buckets for their files. The node searches the
// small buckets together. The others are searched one after the other, so that it works on one
// request at a time however many there are.
import { request, useQuery } from "../../api.js";
import { Icon } from "../../parts/icon.js";
import { More, usePages } from "../../parts/list.js";
import { ErrorNotice, Spinner } from "../../parts/status.js";
import { to } from "../../router.js";
import { bytes, t } from "../../texts.js";
import { html, useEffect, useState } from "../../view.js";
import { TypeIcon } from "./browser/file-types.js";
import { baseName, isFolder, labelOf, parentOf, TYPING_MS, useFolder } from "./browser/folder.js";
import { Status } from "./browser/status.js";
import { titleOf } from "./name.js";

const SHOWN = 20;

/**
 * Return by bucket id the matches, as {entries, total}, or null if the bucket needs a search of its
 * own. Buckets without a match are left out. `report` gets each partial result.
 */
async function searchSmallBuckets(search, signal, report) {
  await new Promise((resolve) => setTimeout(resolve, TYPING_MS));
  let [found, from] = [{}];
  do {
    const part = await request("/api/search", { query: { search, from, hideSystem: 1 }, signal });
    found = { ...found, ...part.buckets };
    report(found);
    from = part.next;
  } while (from);
  return found;
}

export function Results({ buckets, search }) {
  const [found, setFound] = useState({});
  const { data, error, reload } = useQuery(
    (signal) => searchSmallBuckets(search, signal, setFound),
    [],
  );
  const [outcomes, setOutcomes] = useState({});
  const candidates = buckets.filter(({ id }) => id in found && !outcomes[id]);
  const isWaiting = ({ id }) => !found[id] && !(id in outcomes);
  const running = data && candidates.find(isWaiting);
  const list = usePages(candidates.filter((each) => each === running || !isWaiting(each)));
  const ended = (id) => (isEmpty) => setOutcomes((before) => ({ ...before, [id]: isEmpty }));
  const section = (bucket) =>
    found[bucket.id]
      ? html`<${Matches} key=${bucket.id} bucket=${bucket} search=${search} ...${found[bucket.id]} />`
      : html`<${LargeBucket} key=${bucket.id} bucket=${bucket} search=${search} ended=${ended(bucket.id)} />`;
  return html`<${ErrorNotice} error=${error} reload=${reload} />
    ${!data && !error && html`<${Spinner} />`}
    ${list.entries.map(section)}<${More} list=${list} />
    ${
      data &&
      !candidates.length &&
      html`<div class="empty"><${Icon} name="search" /><h2>${t("browser.no_matches")}</h2>
        <p>${t("finder.hint")}</p></div>`
    }`;
}

/** Calls `ended(isEmpty)` when the search of the bucket has finished or failed. */
function LargeBucket({ bucket, search, ended }) {
  const found = useFolder(bucket.id, "", { search, delayMs: 0, asIs: 1 });
  const hasEnded = found.reading === false;
  // A member may have lost the right to list the bucket.
  const isEmpty = hasEnded && (found.error ? found.error.status === 403 : !found.total);
  useEffect(() => {
    if (hasEnded) ended(isEmpty);
  }, [hasEnded, isEmpty]);
  if (isEmpty) return null;
  return html`<${Matches} bucket=${bucket} search=${search} entries=${found.entries} total=${found.total}>
    <${ErrorNotice} error=${found.error} reload=${found.reload} />
    <${Status} folder=${found} search=${search} /><//>`;
}

function Matches({ bucket, search, entries, total, children }) {
  const place = (key) =>
    isFolder(key) ? { at: key } : { at: parentOf(key), search: baseName(key) };
  const row = ({ key, size }) => html`<li key=${key}>
    <a class="row-link file" href=${to("buckets", bucket.id, "files", place(key))}>
      <${TypeIcon} entry=${{ key, size }} /><span>${labelOf(key, "")}</span></a>
    ${!isFolder(key) && html`<span class="soft small-text">${bytes(size)}</span>`}</li>`;
  const all = html`<a href=${to("buckets", bucket.id, "files", { search })}>
    ${t("finder.all", { n: total })}</a>`;
  return html`<section class="card stack" aria-label=${titleOf(bucket)}>
    <h2>${titleOf(bucket)}</h2>${children}
    ${total > 0 && html`<ul class="names found">${entries.slice(0, SHOWN).map(row)}</ul>`}
    ${total > SHOWN && all}</section>`;
}
