// A bucket's policy, its public access block, and the switch for ACLs on objects.
import { change, read, useQuery } from "../../api.js";
import { Check, Field, FormDialog } from "../../parts/dialog.js";
import { Card, Notice, QueryResult } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";

const BLOCK_SETTINGS = 4;

export function Policy({ bucket, reload }) {
  const fetchText = async () => (await read("GetBucketPolicy", { bucketId: bucket.id })).policy ?? "";
  // Presets and the public switch change the policy, so the text is fetched again after them.
  const result = useQuery(fetchText, [JSON.stringify([bucket.presetKeys, bucket.publicAccess])], 30);
  const [original, setOriginal] = useState(null);
  const edit = () => withToast(async () => setOriginal(await fetchText()));
  const submit = async ({ policy }) => {
    if ((await fetchText()) !== original) throw new Error(t("policy.changed"));
    if (policy.trim()) await change("SetBucketPolicy", { bucketId: bucket.id, policy });
    else await change("DeleteBucketPolicy", { bucketId: bucket.id });
    await Promise.all([reload(), result.reload()]);
  };
  return html`
    <${Card} title=${t("policy.title")} hint=${t("policy.hint")}>
      ${bucket.anonymousPolicy && html`<${Notice}>${t("policy.only_anonymous")}<//>`}
      <${QueryResult} result=${result}>${(text) => text
        ? html`<pre tabindex="0" role="region" aria-label=${t("policy.title")}>${text}</pre>` : html`<p>${t("policy.none")}</p>`}<//>
      <div class="spread"><a href="/manual/access" target="_blank">${t("policy.manual")}</a>
        <button class="button" onClick=${edit}>${t("policy.edit")}</button></div>
      ${original !== null && html`<${FormDialog} title=${t("policy.edit")} wide close=${() => setOriginal(null)} submit=${submit}>
        <${Field} label=${t("policy.text")} hint=${t("policy.text_hint")} name="policy">${(attributes) => html`
          <textarea ...${attributes} class="mono" rows="16" spellcheck=${false} autocapitalize="none" defaultValue=${original} />`}<//><//>`}
    <//>`;
}

export function PublicAccess({ bucket, reload }) {
  const blocked = bucket.publicAccessBlock ?? [];
  const isBlocked = blocked.length === BLOCK_SETTINGS;
  const hasAcls = ["ObjectWriter", "BucketOwnerPreferred"].includes(bucket.objectOwnership);
  const set = (operation) => async (enabled) => {
    await change(operation, { bucketId: bucket.id, enabled });
    await reload();
  };
  return html`
    <${Card} title=${t("policy.public")}>
      <${Switch} name="block" checked=${isBlocked} set=${set("SetBucketPublicAccessBlock")} />
      ${blocked.length > 0 && !isBlocked && html`<${Notice}>${t("policy.partly_blocked", { names: blocked.join(", ") })}<//>`}
      <${Switch} name="acls" checked=${hasAcls} set=${set("SetBucketObjectAcls")} />
    <//>`;
}

/** A checkbox that saves at once. It shows the wanted state until the server has responded. */
export function Switch({ name, checked, set }) {
  const [wanted, setWanted] = useState(null);
  const toggle = async ({ target }) => {
    setWanted(target.checked);
    await withToast(() => set(target.checked), t("saved"));
    setWanted(null);
  };
  return html`<${Check} strong label=${t(`policy.${name}`)} hint=${t(`policy.${name}_hint`)}
    checked=${wanted ?? checked} onChange=${toggle} />`;
}
