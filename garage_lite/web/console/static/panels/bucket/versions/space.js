// What takes the space in each bucket, and the action that frees the bin, the old versions and
// the old incomplete uploads.
import { useQuery } from "../../../api.js";
import { PagedList, readAll } from "../../../parts/list.js";
import { QueryResult } from "../../../parts/status.js";
import { Title } from "../../../parts/title.js";
import { to } from "../../../router.js";
import { bytes, t } from "../../../texts.js";
import { isReadOnly, seesVersions } from "../../../user.js";
import { html, useRef } from "../../../view.js";
import { titleOf } from "../name.js";
import { Empty } from "./empty.js";
import { countOldUploads, OLD_UPLOADS, sumOf, usageText, withUsage } from "./usage.js";

/** Return the buckets, the largest first. `detail` limits them to those under a full quota. */
async function fetchSpace(signal, { account, bucketId }) {
  const all = (await readAll("ListBucketsInfo", signal))
    .filter((each) => "bytes" in each && seesVersions(each, ""))
    .filter((each) =>
      account ? each.accountQuota?.account === account : each.id === (bucketId ?? each.id),
    );
  const mayHaveOld = (each) => each.versioning && each.bytes;
  const counted = await withUsage(all.filter(mayHaveOld), signal);
  const buckets = [...counted, ...all.filter((each) => !mayHaveOld(each))];
  // A box without a quorum can neither count nor abort uploads.
  for (const bucket of buckets.filter((each) => each.unfinishedMultipartUploads && !isReadOnly())) {
    Object.assign(bucket, await countOldUploads(bucket, signal));
  }
  return buckets.sort((a, b) => sizeOf(b) - sizeOf(a));
}

const uploadBytes = (bucket) => bucket.unfinishedMultipartUploadBytes ?? 0;
const sizeOf = (bucket) => bucket.bytes + uploadBytes(bucket);
const canBeFreed = (bucket) => bucket.oldBytes > 0 || bucket.oldUploads > 0;

function spaceText(buckets) {
  const parts = buckets.reduce((sum, each) => sum + uploadBytes(each), 0);
  const { oldUploads: n, oldUploadBytes } = sumOf(buckets, OLD_UPLOADS);
  const sentences = [usageText(sumOf(buckets))];
  if (parts > 0 || n > 0) sentences.push(t("space.uploads", { size: bytes(parts) }));
  if (n > 0) sentences.push(t("space.old_uploads", { n, size: bytes(oldUploadBytes) }));
  return sentences.join(" ");
}

function Row({ buckets, reload, children }) {
  return html`<div class="spread grow"><div>${children}
      <p>${spaceText(buckets)}</p></div>
    <${Empty} texts="space" label=${t("space.free")} buckets=${buckets.filter(canBeFreed)} reload=${reload} /></div>`;
}

/** The total for a problem with this `detail`. */
export function SpaceSummary({ detail: { account, bucketId } }) {
  const result = useQuery((signal) => fetchSpace(signal, { account, bucketId }), []);
  return html`<${QueryResult} result=${result}>${(all) => html`<p>${spaceText(all)}</p>`}<//>`;
}

/** A reload keeps the order of the buckets, because a dialog is not modal once its row moves. */
function useSpace(query) {
  const places = useRef(new Map()).current;
  const fetchInOrder = async (signal) => {
    const buckets = await fetchSpace(signal, Object.fromEntries(query));
    for (const { id } of buckets) if (!places.has(id)) places.set(id, places.size);
    return buckets.sort((a, b) => places.get(a.id) - places.get(b.id));
  };
  return useQuery(fetchInOrder, [query]);
}

export function Space({ query }) {
  const result = useSpace(query);
  const row = (
    bucket,
  ) => html`<li key=${bucket.id}><${Row} buckets=${[bucket]} reload=${result.reload}>
    <a href=${to("buckets", bucket.id, "files")}>${titleOf(bucket)}</a><//></li>`;
  const total = (all) =>
    html`<${Row} buckets=${all} reload=${result.reload}><h2>${t("space.total")}</h2><//>`;
  return html`<${Title}>${t("space.title")}<//><p class="hint">${t("space.hint")}</p>
    <${QueryResult} result=${result}>${(
      all,
    ) => html`<div class="card stack">${all.length !== 1 && total(all)}
      <${PagedList} items=${all} textOf=${titleOf}>${(shown) => html`<ul class="names">${shown.map(row)}</ul>`}<//>
    </div>`}<//>`;
}
