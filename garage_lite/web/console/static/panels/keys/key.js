// The page of one access key: its last use, its connection settings, its permissions, and its end.
// With the name of a `setup`, the page has only the steps that connect that kind of device.
import { change, read, request, useQuery } from "../../api.js";
import { Check, DialogButton, Field, FormDialog } from "../../parts/dialog.js";
import { AdvancedSection } from "../../parts/folded.js";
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
import { IdentityPolicy } from "../accounts/identity-policy.js";
import { placeOf } from "../accounts/levels.js";
import { keyBucketName } from "../bucket/name.js";
import { Accidents } from "./accidents.js";
import { Applications } from "./applications.js";
import { Drive } from "./drive.js";
import { expiry } from "./expiry.js";
import { LastUse } from "./last-use.js";
import { isDrive, onlyPlace } from "./settings.js";
import { Setup, setupsOf } from "./setup.js";

export function Key({ id, setup }) {
  const result = useQuery(() => read("GetKeyInfo", { id, showSecretKey: "true" }), [id]);
  const update = (body) => change("UpdateKey", body, { id }).then(result.reload);
  const content = (key) => {
    const policyHint = t(key.account ? "people.policy_narrows" : "people.policy_hint");
    const advanced = html`<${AdvancedSection}><${Applications} accessKey=${key} />
      <${IdentityPolicy} holder=${key} hint=${policyHint} update=${update} /><//>`;
    if (!setupsOf(key).includes(setup))
      return html`<${KeyPage} accessKey=${key} update=${update}>${advanced}<//>`;
    return html`<${Title}>${t("steps.title", { name: sanitizeName(key.name) })}<//>
      <${Setup} accessKey=${key} setup=${setup} />${advanced}`;
  };
  return html`<a class="row back" href=${to("keys")}><${Icon} name="back" />${t("shell.keys")}</a>
    <${QueryResult} result=${result}>${content}<//>`;
}

function KeyPage({ accessKey: key, update, children }) {
  const id = key.accessKeyId;
  const [ending, setEnding] = useState(null);
  const place = onlyPlace(key);
  const details = isDrive(key)
    ? html`<${Drive} made=${key} />`
    : html`<${KeyDetails} made=${key} bucket=${place?.bucketName} folder=${place?.prefix} />`;
  const setupLink = (
    setup,
  ) => html`<a key=${setup} class="button small" href=${to("keys", id, setup)}>
    ${t(`devices.kind_${setup}`)}</a>`;
  const setups = setupsOf(key);
  const allowCreating = ({ target }) =>
    withToast(
      () => update({ [target.checked ? "allow" : "deny"]: { createBucket: true } }),
      t("saved"),
    );
  return html`
    <header class="spread"><${Title}>${sanitizeName(key.name)}<//><div class="row">${expiry(key)}
      <button class="button danger" onClick=${() => setEnding("lost")}>${t("devices.lost")}</button></div></header>
    <${LastUse} id=${id} />
    <${Card} kind="narrow" title=${t("key.facts")}>${details}
      ${
        setups.length > 0 &&
        html`<div class="stack tight"><p>${t("steps.show")}</p>
        <div class="row">${setups.map(setupLink)}</div></div>`
      }<//>
    <${Accidents} accessKey=${key} />
    <${Card} kind="narrow" title=${t("key.rights")}>
      ${key.account && html`<p>${t("people.key_of", { name: key.account })}</p>`}
      <${Places} accessKey=${key} />
      ${
        !key.account &&
        html`<${Check} label=${t("key.create_buckets")} checked=${key.permissions.createBucket}
        onChange=${allowCreating} />`
      }<//>
    ${children}
    <div class="row"><${DialogButton} label=${t("key.rename")} action=${t("save")} submit=${update}>
        <${Field} label=${t("keys.name")} name="name" required autofocus maxlength="100" defaultValue=${key.name} /><//>
      <button class="button danger" onClick=${() => setEnding("delete")}>
        <${Icon} name="trash" />${t("key.delete")}</button></div>
    ${ending && html`<${EndDialog} accessKey=${key} ending=${ending} close=${() => setEnding(null)} />`}`;
}

/** `ending` is "delete", or "lost", which also ends the logins of the key's owner. */
function EndDialog({ accessKey: { accessKeyId: id, name, account }, ending, close }) {
  const submit = async () => {
    if (ending === "lost") await request("/api/devices/lost", { body: { accessKeyId: id } });
    else await change("DeleteKey", undefined, { id });
    toast(t("key.deleted"));
    go("keys");
  };
  const action = t(ending === "lost" ? "key.lost_action" : "delete");
  return html`<${FormDialog} title=${t(`key.${ending}_sure`, { name })} action=${action} danger
      close=${close} submit=${submit}>
    <p>${t(`key.${ending}_hint`, { name: account ?? "admin" })}</p>
    <p>${t("undo.stays_possible")}</p>
    ${ending === "lost" && !account && user.inCluster && html`<p>${t("devices.other_boxes")}</p>`}<//>`;
}

/** The buckets and folders that a key reaches, by any kind of grant. */
function Places({
  accessKey: { account, buckets, presets = [], identityBuckets = [], policyBuckets = [] },
}) {
  const place = (id, name, text) => ({ href: to("buckets", id, "access"), name, text });
  const rightsText = ({ permissions }) =>
    rightsOf(permissions)
      .map((right) => t(`access.${right}`))
      .join(", ");
  const folder = ({ bucketId, bucketName, prefix }) => ({
    href: to("buckets", bucketId, "files", { at: prefix }),
    name: placeOf({ bucketName, folder: prefix }),
  });
  const all = [
    ...buckets.map((each) => place(each.id, keyBucketName(each), rightsText(each))),
    ...presets.map((each) => place(each.bucketId, each.bucketName, describePreset(each))),
    ...identityBuckets.map(folder),
    ...policyBuckets.map((each) =>
      place(each.bucketId, each.bucketName, describePolicyAccess(each)),
    ),
  ];
  if (!all.length) {
    return html`<p class="soft">${t("keys.no_bucket")}</p>
      ${!account && html`<p><a href=${to("buckets")}>${t("key.give_bucket")}</a></p>`}`;
  }
  const nameOf = ({ name }) => name;
  const row = ({ href, name, text }) =>
    html`<li><a href=${href}>${name}</a>${text && html`<span class="soft">${text}</span>`}</li>`;
  return html`<${PagedList} items=${sortedBy(all, nameOf)} textOf=${nameOf}>
    ${(shown) => html`<ul class="names">${shown.map(row)}</ul>`}<//>`;
}
