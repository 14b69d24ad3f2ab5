// One access key: what an application is told, what it may do, its end.
import { change, read, useAsked } from "../../api.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { KeyFacts } from "../../parts/key.js";
import { Asked } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { telling, toast } from "../../parts/toasts.js";
import { go, to } from "../../router.js";
import { plain, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { keyBucketName } from "../bucket/name.js";
import { expiry } from "./expiry.js";

const RIGHTS = ["read", "write", "owner"];

export function Key({ id }) {
  const asked = useAsked(() => read("GetKeyInfo", { id, showSecretKey: "true" }), [id]);
  const [doing, setDoing] = useState(null);
  const set = (body) => change("UpdateKey", body, { id }).then(asked.again);
  const remove = async () => {
    await change("DeleteKey", undefined, { id });
    toast(t("key.deleted"));
    go("keys");
  };
  return html`
    <a class="row back" href=${to("keys")}><${Icon} name="back" />${t("shell.keys")}</a>
    <${Asked} asked=${asked}>${(key) => html`
      <header class="spread"><${Title}>${plain(key.name)}<//><div>${expiry(key)}</div></header>
      <section class="card stack narrow"><h2>${t("key.facts")}</h2><${KeyFacts} made=${key} /></section>
      <section class="card stack narrow"><h2>${t("key.rights")}</h2>
        ${key.buckets.length ? html`<ul class="names">${key.buckets.map((bucket) => html`<li key=${bucket.id}>
          <a href=${to("buckets", bucket.id, "access")}>${keyBucketName(bucket)}</a>
          <span class="soft">${RIGHTS.filter((right) => bucket.permissions[right]).map((right) => t(`access.${right}`)).join(", ")}</span></li>`)}</ul>`
          : html`<p class="soft">${t("keys.no_bucket")}</p><p><a href=${to("buckets")}>${t("key.give_bucket")}</a></p>`}
        <label class="check"><input type="checkbox" checked=${key.permissions.createBucket}
          onChange=${(event) => telling(() => set({ [event.target.checked ? "allow" : "deny"]: { createBucket: true } }), t("saved"))} />
          <span>${t("key.create_buckets")}</span></label></section>
      <div class="row"><button class="button" onClick=${() => setDoing("rename")}>${t("key.rename")}</button>
        <button class="button danger" onClick=${() => setDoing("delete")}><${Icon} name="trash" />${t("key.delete")}</button></div>
      ${doing === "rename" && html`<${FormDialog} title=${t("key.rename")} action=${t("save")} close=${() => setDoing(null)} submit=${set}>
        <${Field} label=${t("keys.name")} name="name" required autofocus maxlength="100" defaultValue=${key.name} /><//>`}
      ${doing === "delete" && html`<${FormDialog} title=${t("key.delete_sure", { name: key.name })} action=${t("delete")} danger close=${() => setDoing(null)} submit=${remove}>
        <p>${t("key.delete_hint")}</p><//>`}`}<//>`;
}
