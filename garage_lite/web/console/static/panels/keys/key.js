// The page of one access key: its connection settings, permissions, renaming and deletion.
import { change, read, request, useQuery } from "../../api.js";
import { Copyable } from "../../parts/copy.js";
import { Check, DialogButton, Field, FormDialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { KeyDetails, describePolicyAccess, describePreset, rightsOf } from "../../parts/key.js";
import { PagedList, sortedBy } from "../../parts/list.js";
import { Card, QueryResult } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { toast, withToast } from "../../parts/toasts.js";
import { go, to } from "../../router.js";
import { sanitizeName, t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useState } from "../../view.js";
import { placeOf } from "../accounts/levels.js";
import { IdentityPolicy } from "../accounts/identity-policy.js";
import { keyBucketName } from "../bucket/name.js";
import { Accidents } from "./accidents.js";
import { Applications } from "./applications.js";
import { Drive, isDrive } from "./drive.js";
import { expiry } from "./expiry.js";
import { LastUse } from "./last-use.js";

export function Key({ id }) {
  const result = useQuery(() => read("GetKeyInfo", { id, showSecretKey: "true" }), [id]);
  const [dialog, setDialog] = useState(null);
  const set = (body) => change("UpdateKey", body, { id }).then(result.reload);
  const remove = async () => {
    await (dialog === "lost" ? request("/api/devices/lost", { body: { accessKeyId: id } }) : change("DeleteKey", undefined, { id }));
    toast(t("key.deleted"));
    go("keys");
  };
  return html`
    <a class="row back" href=${to("keys")}><${Icon} name="back" />${t("shell.keys")}</a>
    <${QueryResult} result=${result}>${(key) => html`
      <header class="spread"><${Title}>${sanitizeName(key.name)}<//><div class="row">${expiry(key)}
        <button class="button danger" onClick=${() => setDialog("lost")}>${t("devices.lost")}</button></div></header>
      <${Card} kind="narrow" title=${t("key.facts")}><${isDrive(key) ? Drive : Details} made=${key} /><//>
      <${LastUse} id=${id} />
      <${Applications} accessKey=${key} />
      <${Accidents} accessKey=${key} />
      <${Card} kind="narrow" title=${t("key.rights")}>
        ${key.account && html`<p>${t("people.key_of", { name: key.account })}</p>`}
        <${Places} accessKey=${key} />
        ${!key.account && html`<${Check} label=${t("key.create_buckets")} checked=${key.permissions.createBucket}
          onChange=${(event) => withToast(() => set({ [event.target.checked ? "allow" : "deny"]: { createBucket: true } }), t("saved"))} />`}<//>
      <${IdentityPolicy} holder=${key} hint=${t(key.account ? "people.policy_narrows" : "people.policy_hint")} update=${set} />
      <div class="row"><${DialogButton} label=${t("key.rename")} action=${t("save")} submit=${set}>
        <${Field} label=${t("keys.name")} name="name" required autofocus maxlength="100" defaultValue=${key.name} /><//>
        <button class="button danger" onClick=${() => setDialog("delete")}><${Icon} name="trash" />${t("key.delete")}</button></div>
      ${["delete", "lost"].includes(dialog) && html`<${FormDialog} title=${t(`key.${dialog}_sure`, { name: key.name })} action=${t("delete")} danger close=${() => setDialog(null)} submit=${remove}>
        <p>${t(`key.${dialog}_hint`, { name: key.account ?? "admin" })}</p>
        <p>${t("undo.stays_possible")}</p>
        ${dialog === "lost" && !key.account && user.inCluster && html`<p>${t("devices.other_boxes")}</p>`}<//>`}`}<//>`;
}

function Details({ made }) {
  const { bucketName, prefix } = made.identityBuckets?.length === 1 && made.identityBuckets[0];
  return html`<${KeyDetails} made=${made} bucket=${bucketName} />
    ${prefix && html`<p>${t("devices.enter_folder")}</p><${Copyable} text=${prefix} label=${t("devices.folder")} />`}`;
}

/** The buckets and folders that a key reaches, by any kind of grant. */
function Places({ accessKey: { account, buckets, presets = [], identityBuckets = [], policyBuckets = [] } }) {
  const place = (id, name, text) => ({ href: to("buckets", id, "access"), name, text });
  const places = sortedBy([
    ...buckets.map((each) => place(each.id, keyBucketName(each), rightsOf(each.permissions).map((right) => t(`access.${right}`)).join(", "))),
    ...presets.map((each) => place(each.bucketId, each.bucketName, describePreset(each))),
    ...identityBuckets.map(({ bucketId, bucketName, prefix }) => (
      { href: to("buckets", bucketId, "files", { at: prefix }), name: placeOf({ bucketName, folder: prefix }) })),
    ...policyBuckets.map((each) => place(each.bucketId, each.bucketName, describePolicyAccess(each))),
  ], ({ name }) => name);
  if (!places.length) return html`<p class="soft">${t("keys.no_bucket")}</p>${!account && html`<p><a href=${to("buckets")}>${t("key.give_bucket")}</a></p>`}`;
  return html`<${PagedList} items=${places} textOf=${({ name }) => name}>${(shown) => html`<ul class="names">${shown.map(({ href, name, text }) => html`
    <li><a href=${href}>${name}</a>${text && html`<span class="soft">${text}</span>`}</li>`)}</ul>`}<//>`;
}
