// The page of one access key: its connection settings, permissions, renaming and deletion.
import { change, read, useQuery } from "../../api.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { KeyDetails, describePolicyAccess, describePreset, rightsOf } from "../../parts/key.js";
import { QueryResult } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { toast, withToast } from "../../parts/toasts.js";
import { go, to } from "../../router.js";
import { sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { placeOf } from "../accounts/levels.js";
import { IdentityPolicy } from "../accounts/identity-policy.js";
import { keyBucketName } from "../bucket/name.js";
import { Applications } from "./applications.js";
import { expiry } from "./expiry.js";

export function Key({ id }) {
  const result = useQuery(() => read("GetKeyInfo", { id, showSecretKey: "true" }), [id]);
  const [dialog, setDialog] = useState(null);
  const set = (body) => change("UpdateKey", body, { id }).then(result.reload);
  const remove = async () => {
    await change("DeleteKey", undefined, { id });
    toast(t("key.deleted"));
    go("keys");
  };
  return html`
    <a class="row back" href=${to("keys")}><${Icon} name="back" />${t("shell.keys")}</a>
    <${QueryResult} result=${result}>${(key) => html`
      <header class="spread"><${Title}>${sanitizeName(key.name)}<//><div>${expiry(key)}</div></header>
      <section class="card stack narrow"><h2>${t("key.facts")}</h2><${KeyDetails} made=${key} /></section>
      <${Applications} accessKey=${key} />
      <section class="card stack narrow"><h2>${t("key.rights")}</h2>
        ${key.account && html`<p>${t("people.key_of", { name: key.account })}</p>`}
        ${key.buckets.length || key.presets || key.policyBuckets || key.identityBuckets?.length ? html`<ul class="names">${key.buckets.map((bucket) => html`<li key=${bucket.id}>
          <a href=${to("buckets", bucket.id, "access")}>${keyBucketName(bucket)}</a>
          <span class="soft">${rightsOf(bucket.permissions).map((right) => t(`access.${right}`)).join(", ")}</span></li>`)}
          ${key.presets?.map((preset) => html`<li key=${`${preset.bucketId} ${preset.prefix}`}>
            <a href=${to("buckets", preset.bucketId, "access")}>${preset.bucketName}</a><span class="soft">${describePreset(preset)}</span></li>`)}
          ${key.identityBuckets?.map(({ bucketId, bucketName, prefix }) => html`<li key=${`identity ${bucketId} ${prefix}`}>
            <a href=${to("buckets", bucketId, "files", { at: prefix })}>${placeOf({ bucketName, folder: prefix })}</a></li>`)}
          ${key.policyBuckets?.map((each) => html`<li key=${`policy ${each.bucketId}`}>
            <a href=${to("buckets", each.bucketId, "access")}>${each.bucketName}</a><span class="soft">${describePolicyAccess(each)}</span></li>`)}</ul>`
          : html`<p class="soft">${t("keys.no_bucket")}</p>${!key.account && html`<p><a href=${to("buckets")}>${t("key.give_bucket")}</a></p>`}`}
        ${!key.account && html`<label class="check"><input type="checkbox" checked=${key.permissions.createBucket}
          onChange=${(event) => withToast(() => set({ [event.target.checked ? "allow" : "deny"]: { createBucket: true } }), t("saved"))} />
          <span>${t("key.create_buckets")}</span></label>`}</section>
      <${IdentityPolicy} holder=${key} hint=${t(key.account ? "people.policy_narrows" : "people.policy_hint")} update=${set} />
      <div class="row"><button class="button" onClick=${() => setDialog("rename")}>${t("key.rename")}</button>
        <button class="button danger" onClick=${() => setDialog("delete")}><${Icon} name="trash" />${t("key.delete")}</button></div>
      ${dialog === "rename" && html`<${FormDialog} title=${t("key.rename")} action=${t("save")} close=${() => setDialog(null)} submit=${set}>
        <${Field} label=${t("keys.name")} name="name" required autofocus maxlength="100" defaultValue=${key.name} /><//>`}
      ${dialog === "delete" && html`<${FormDialog} title=${t("key.delete_sure", { name: key.name })} action=${t("delete")} danger close=${() => setDialog(null)} submit=${remove}>
        <p>${t("key.delete_hint")}</p><//>`}`}<//>`;
}
