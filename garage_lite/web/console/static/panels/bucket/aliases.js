// A bucket's aliases. For a website, the global aliases are its domains.
import { change } from "../../api.js";
import { Icon } from "../../parts/icon.js";
import { PagedList } from "../../parts/list.js";
import { Card } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { bucketName } from "../../typed.js";
import { html } from "../../view.js";

export function Aliases({ bucket, reload }) {
  const set = (operation, globalAlias) => reloadAfter(change(operation, { bucketId: bucket.id, globalAlias }), reload, t("saved"));
  const add = async (event) => {
    event.preventDefault();
    const form = event.target;
    if (await set("AddBucketAlias", bucketName(new FormData(form).get("alias")))) form.reset();
  };
  const own = bucket.keys.flatMap((key) => key.bucketLocalAliases.map((name) => ({ name, key: key.name })));
  const names = [...bucket.globalAliases.map((name) => ({ name })), ...own];
  const row = ({ name, key }) => key === undefined
    ? html`<li key=${name}><span>${name}</span>
      <button class="button quiet small" aria-label=${t("names.remove", { name })} title=${t("names.remove", { name })}
        disabled=${names.length < 2} onClick=${() => set("RemoveBucketAlias", name)}><${Icon} name="close" /></button></li>`
    : html`<li key=${`${key}/${name}`}><span>${name}</span><span class="soft small-text">${t("names.own", { key })}</span></li>`;
  return html`
    <${Card} title=${t("names.title")} hint=${t("names.hint")}>
      <${PagedList} items=${names} textOf=${({ name, key = "" }) => `${name} ${key}`}>${(shown) => html`<ul class="names">${shown.map(row)}</ul>`}<//>
      <form class="with-button" onSubmit=${add}><input name="alias" required aria-label=${t("names.new")} placeholder=${t("names.new")} autocapitalize="none" autocomplete="off" />
        <button class="button">${t("add")}</button></form>
    <//>`;
}
