// The buckets and folders that a member was given, and the space for the member's own buckets.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { fromGigabytes, toGigabytes } from "../../parts/gigabytes.js";
import { QueryResult } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { to } from "../../router.js";
import { bytes, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { nameOf } from "../bucket/name.js";

export const placeOf = ({ bucketName, folder }) =>
  sanitizeName(`${bucketName}/${folder}`.replace(/\/$/, ""));

export function Grants({ account: { name, grants }, reload }) {
  const [adding, setAdding] = useState(false);
  const add = (fields) => change("AllowBucketAccount", { name, ...fields }).then(reload);
  const remove = ({ bucketId, folder }) =>
    reloadAfter(
      change("DenyBucketAccount", { name, bucketId, folder, exact: true }),
      reload,
      t("saved"),
    );
  return html`<section class="card stack"><div><h2>${t("people.grants")}</h2><p class="hint">${t("people.grants_hint")}</p></div>
    ${
      grants.length
        ? html`<ul class="names">${grants.map(
            (grant) => html`<li key=${grant.bucketId + grant.folder}>
      <span><a href=${to("buckets", grant.bucketId, "files", { at: grant.folder })}>${placeOf(grant)}</a><br />
        <span class="soft small-text">${t(`people.level_${grant.access}`)}</span></span>
      <${AsyncButton} class="button small" run=${() => remove(grant)}>${t("people.deny")}<//></li>`,
          )}</ul>`
        : html`<p class="soft">${t("people.nothing")}</p>`
    }
    <div class="actions"><button class="button primary" onClick=${() => setAdding(true)}>${t("people.allow")}</button></div>
    ${adding && html`<${FormDialog} title=${t("people.allow")} action=${t("save")} close=${() => setAdding(false)} submit=${add}><${GrantFields} /><//>`}</section>`;
}

function GrantFields() {
  const result = useQuery(() => read("ListBuckets"), []);
  const [folder, setFolder] = useState("");
  const named = (buckets) =>
    buckets
      .filter((each) => each.globalAliases.length)
      .sort((a, b) => nameOf(a).localeCompare(nameOf(b)));
  return html`
    <${QueryResult} result=${result}>${(buckets) =>
      html`<${Field} label=${t("keys.grant_bucket")} hint=${named(buckets).length ? null : t("buckets.none")} name="bucketId">${(
        attributes,
      ) => html`
      <select ...${attributes} required>${named(buckets).map((each) => html`<option key=${each.id} value=${each.id}>${nameOf(each)}</option>`)}</select>`}<//>`}<//>
    <${Field} label=${t("people.folder")} hint=${t("people.folder_hint")} name="folder" autocapitalize="none" autocomplete="off" onInput=${(event) => setFolder(event.target.value)} />
    <${Field} label=${t("keys.grant_access")} name="access">${(
      attributes,
    ) => html`<select ...${attributes}>
      ${["write", "read", ...(folder.trim() ? [] : ["owner"])].map((level) => html`<option key=${level} value=${level}>${t(`people.level_${level}`)}</option>`)}</select>`}<//>`;
}

export const quotaText = ({ quota, usedBytes }) =>
  t("people.used", { size: usedBytes === null ? "?" : bytes(usedBytes), limit: bytes(quota) });

export function Quota({ account, update }) {
  const [open, setOpen] = useState(false);
  const { createBucket, quota } = account;
  const submit = ({ creates, size }) =>
    update({ createBucket: Boolean(creates), quota: fromGigabytes(size, quota) });
  return html`<section class="card spread"><div class="grow"><h2>${t("people.own")}</h2>
      <p class="hint">${t(createBucket ? "people.creates" : "people.creates_not")} ${quota !== null && quotaText(account)}</p></div>
    <button class="button" onClick=${() => setOpen(true)}>${t("people.set_quota")}</button>
    ${
      open &&
      html`<${FormDialog} title=${t("people.own")} action=${t("save")} close=${() => setOpen(false)} submit=${submit}>
      <label class="check"><input type="checkbox" name="creates" defaultChecked=${createBucket || quota === null} /><span>${t("people.creates")}</span></label>
      <${Field} label=${t("people.quota")} hint=${t("people.quota_hint")} name="size" type="number" min="0" max="1000000" step="any" required
        defaultValue=${quota === null ? "" : toGigabytes(quota)} /><//>`
    }</section>`;
}

/** The accounts and keys that reach a bucket by a grant or an identity policy. */
export const BucketIdentities = ({ bucket: { accounts = [], identityKeys = [] } }) =>
  accounts.length + identityKeys.length > 0 &&
  html`
  <section class="card stack"><h2>${t("people.in_bucket")}</h2><ul class="names">
    ${accounts.map(
      ({
        name,
        folders,
      }) => html`<li key=${name}><a href=${to("accounts", name)}>${sanitizeName(name)}</a>
      <span class="soft">${folders.map((each) => (each ? sanitizeName(each) : t("links.whole_bucket"))).join(", ")}</span></li>`,
    )}
    ${identityKeys.map(
      ({
        accessKeyId,
        name,
      }) => html`<li key=${accessKeyId}><a href=${to("keys", accessKeyId)}>${sanitizeName(name)}</a>
      <span class="soft">${t("people.policy")}</span></li>`,
    )}</ul></section>`;
