// The buckets panel: the list of buckets, or the page of the selected one.
import { change, request, useQuery } from "../api.js";
import { Field, FormDialog } from "../parts/dialog.js";
import { Icon } from "../parts/icon.js";
import { NewKey, newKeyFor } from "../parts/key.js";
import { PagedList, readAll, sortedBy } from "../parts/list.js";
import { ProgressBar, QueryResult } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { go, to } from "../router.js";
import { bytes, number, t } from "../texts.js";
import { bucketName } from "../typed.js";
import { isReadOnly, user } from "../user.js";
import { html, useState } from "../view.js";
import { quotaText } from "./accounts/grants.js";
import { AccountQuota } from "./bucket/quotas.js";
import { Bucket } from "./bucket/bucket.js";
import { nameOf } from "./bucket/name.js";
import { SearchAll } from "./bucket/search-all.js";
import { StateTags } from "./bucket/state.js";
import { TransferPage } from "./transfer/page.js";

const SECONDS = 15;

const fetchBuckets = async (signal) => sortedBy(await readAll("ListBucketsInfo", signal), nameOf);

const mayTransfer = () => user.administrator && !isReadOnly();

export function Panel({ parts, query }) {
  if (parts[0] === "transfer" && mayTransfer()) return html`<${TransferPage} />`;
  return parts[0]
    ? html`<${Bucket} key=${parts[0]} id=${parts[0]} tab=${parts[1]} query=${query} />`
    : html`<${Buckets} query=${query} />`;
}

function Buckets({ query }) {
  const result = useQuery(fetchBuckets, [], SECONDS);
  const [creating, setCreating] = useState(false);
  const [made, setMade] = useState(null);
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
      ${mayTransfer() && html`<a class="button" href=${to("buckets", "transfer")}>${t("transfer.title")}</a>`}${result.data?.length > 0 && create}</div></header>
    <${QueryResult} result=${result}>${(buckets) =>
      buckets.length
        ? html`<${SearchAll} buckets=${buckets} query=${query}>${(named) => html`<${Table} buckets=${named} />`}<//>`
        : html`<div class="card empty"><h2>${t("buckets.none")}</h2><p>${t(create ? "buckets.what" : "people.ask")}</p>${create}</div>`}<//>
    ${!user.administrator && own.quota !== null && html`<p class="soft">${quotaText(own)}</p>`}
    ${creating && html`<${Create} close=${() => setCreating(false)} done=${setMade} />`}
    ${made && html`<${NewKey} made=${made.key} bucket=${made.name} close=${() => go("buckets", made.id, "files")} />`}`;
}

function Table({ buckets }) {
  return html`<${PagedList} items=${buckets}>${(shown) => html`
    <div class="table" tabindex="0" role="region" aria-label=${t("shell.buckets")}><table>
      <thead><tr><th>${t("buckets.name")}</th><th class="number">${t("buckets.size")}</th>
        <th class="number wide-only">${t("buckets.objects")}</th><th class="wide-only">${t("buckets.limit")}</th></tr></thead>
      <tbody>${shown.map(
        (bucket) => html`
        <tr key=${bucket.id}>
          <th scope="row"><a class="row-link" href=${to("buckets", bucket.id, "files", { at: bucket.member?.folders.length === 1 && bucket.member.folders[0].folder })}>${nameOf(bucket)}</a>
            ${" "}<${StateTags} bucket=${bucket} /></th>
          <td class="number">${"bytes" in bucket ? bytes(bucket.bytes) : "–"}</td>
          <td class="number wide-only">${"bytes" in bucket ? number(bucket.objects) : "–"}</td>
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

function Create({ close, done }) {
  const submit = async ({ name: typed, key }) => {
    const name = bucketName(typed);
    const bucket = await change("CreateBucket", { globalAlias: name });
    if (!key) return go("buckets", bucket.id, "files");
    done({ id: bucket.id, name, key: await newKeyFor(bucket.id, name) });
  };
  return html`
    <${FormDialog} title=${t("buckets.create")} action=${t("create")} close=${close} submit=${submit}>
      <${Field} label=${t("buckets.name")} hint=${t("buckets.name_hint")} name="name" required autofocus
        autocapitalize="none" autocomplete="off" spellcheck=${false} />
      ${
        user.administrator &&
        html`<label class="check"><input type="checkbox" name="key" checked /><span>${t("buckets.with_key")}
        <span class="hint"> ${t("buckets.with_key_hint")}</span></span></label>`
      }
    <//>`;
}
