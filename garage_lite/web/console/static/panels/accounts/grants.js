// The buckets and folders that a member was given, and the space for the member's own buckets.
import { read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Check, DialogButton, Field, FormDialog } from "../../parts/dialog.js";
import { fromGigabytes, toGigabytes } from "../../parts/gigabytes.js";
import { PagedList, readAll } from "../../parts/list.js";
import { Card, QueryResult } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { to } from "../../router.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { typedFolder } from "../bucket/browser/folder-names.js";
import { FolderPicker } from "../bucket/browser/folder-picker.js";
import { allow, deny, describeGrant, LevelFields, placeOf } from "./levels.js";

const LABELS = { bucket: "keys.grant_bucket", folder: "people.folder" };

export function Grants({ account: { name, grants }, reload }) {
  const [adding, setAdding] = useState(false);
  const remove = (grant) => reloadAfter(deny(name, grant), reload, t("saved"));
  return html`<${Card} title=${t("people.grants")} hint=${t("people.grants_hint")}>
    ${
      grants.length
        ? html`<${PagedList} items=${grants} textOf=${placeOf}>${(shown) => html`<ul class="names">${shown.map(
            (grant) => html`<li key=${grant.bucketId + grant.folder}>
      <span><a href=${to("buckets", grant.bucketId, "files", { at: grant.folder })}>${placeOf(grant)}</a><br />
        <span class="soft small-text">${describeGrant(grant, grants)}</span></span>
      <${AsyncButton} class="button small" run=${() => remove(grant)}>${t("people.deny")}<//></li>`,
          )}</ul>`}<//>`
        : html`<p class="soft">${t("people.nothing")}</p>`
    }
    <div class="actions"><button class="button primary" onClick=${() => setAdding(true)}>${t("people.allow")}</button></div>
    ${adding && html`<${NewGrant} name=${name} close=${() => setAdding(false)} reload=${reload} />`}<//>`;
}

function NewGrant({ name, ...form }) {
  const result = useQuery((signal) => readAll("ListBuckets", signal), []);
  const [chosen, setPlace] = useState(null);
  const [typed, setTyped] = useState("");
  // The first bucket by name could be another person's private space.
  const first = result.data?.reduce((a, b) => (a && a.created <= b.created ? a : b), null);
  const place = chosen ?? (first && { bucket: first.id, folder: "" });
  const info = useQuery(async () => place && read("GetBucketInfo", { id: place.bucket }), [place?.bucket]);
  const submit = async (fields) => {
    if (!place) throw new Error(t("buckets.none"));
    const { folder } = await typedFolder(place.bucket, place.folder, typed);
    await allow(name, { bucketId: place.bucket, folder }, fields);
  };
  const fields = () => html`
    <${FolderPicker} buckets=${result.data} place=${place} setPlace=${setPlace} labels=${LABELS} />
    <${Field} label=${t("browser.subfolder")} name="folder" autocapitalize="none" autocomplete="off"
      onInput=${(event) => setTyped(event.target.value)} />
    ${!chosen && !typed.trim() && html`<label class="check"><input type="checkbox" required />${t("people.all_files")}</label>`}
    <${LevelFields} bucket=${info.data} isWholeBucket=${!place.folder && !typed.trim()} />`;
  return html`<${FormDialog} title=${t("people.allow")} submit=${submit} ...${form}>
    <${QueryResult} result=${result}>${() => (place ? fields() : html`<p>${t("buckets.none")}</p>`)}<//><//>`;
}

const quotaText = ({ quota, usedBytes }) =>
  t("people.used", { size: usedBytes === null ? "?" : bytes(usedBytes), limit: bytes(quota) });

export function Quota({ account, update }) {
  const { createBucket, quota } = account;
  const submit = ({ creates, size }) =>
    update({ createBucket: Boolean(creates), ...(size ? { quota: fromGigabytes(size, quota) } : { noQuota: true }) });
  return html`<section class="card spread"><div class="grow"><h2>${t("people.own")}</h2>
      <p class="hint">${t(createBucket ? "people.creates" : "people.creates_not")} ${quota !== null && quotaText(account)}</p></div>
    <${DialogButton} label=${t("people.set_quota")} title=${t("people.own")} action=${t("save")} submit=${submit}>
      <${Check} label=${t("people.creates")} name="creates" defaultChecked=${createBucket} />
      <${Field} label=${t("people.quota")} hint=${t("people.quota_hint")} name="size" type="number" min="0" max="1000000" step="any"
        placeholder=${t("buckets.unlimited")} defaultValue=${quota === null ? "" : toGigabytes(quota)} /><//></section>`;
}

/** The accounts and keys that reach a bucket by a grant or an identity policy. */
export function BucketIdentities({ bucket: { accounts = [], identityKeys = [] } }) {
  const folderName = (folder) => (folder ? sanitizeName(folder) : t("links.whole_bucket"));
  const rows = [
    ...accounts.map(({ name, folders }) => ({ href: to("accounts", name), name, text: folders.map(folderName).join(", ") })),
    ...identityKeys.map(({ accessKeyId, name }) => ({ href: to("keys", accessKeyId), name, text: t("people.policy") })),
  ];
  return rows.length > 0 && html`<${Card} title=${t("people.in_bucket")}>
    <${PagedList} items=${rows} textOf=${({ name }) => name}>${(shown) => html`<ul class="names">${shown.map(({ href, name, text }) => html`
      <li key=${href}><a href=${href}>${sanitizeName(name)}</a><span class="soft">${text}</span></li>`)}</ul>`}<//><//>`;
}
