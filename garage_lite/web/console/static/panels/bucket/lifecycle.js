// A bucket's lifecycle rules, which expire old objects and abort incomplete uploads. Rules with
// features that this page cannot edit are listed and left unchanged.
import { change } from "../../api.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { withToast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";

const prefixOf = (rule) => rule.Filter?.Prefix ?? rule.Prefix ?? "";

/** Describe a rule in words. */
export function describeRule(rule) {
  const sentences = [];
  const where = prefixOf(rule);
  const days = rule.Expiration?.Days;
  if (days) sentences.push(t(where ? "lifecycle.expire_in" : "lifecycle.expire", { n: days, where }));
  const uploads = rule.AbortIncompleteMultipartUpload?.DaysAfterInitiation;
  if (uploads) sentences.push(t("lifecycle.uploads", { n: uploads }));
  // A rule for old versions is described only in its simplest form, which is that of a vault.
  const { NoncurrentDays: old, NewerNoncurrentVersions: kept } = rule.NoncurrentVersionExpiration ?? {};
  const isVault = Boolean(old && !kept && rule.Expiration?.ExpiredObjectDeleteMarker && !Object.values(rule.Filter ?? {}).some(Boolean));
  if (isVault) sentences.push(t("presets.old_versions", { n: old }));
  const plain = (days ? 1 : 0) + (uploads ? 1 : 0) + (isVault ? 2 : 0);
  const parts = ["Expiration", "NoncurrentVersionExpiration", "AbortIncompleteMultipartUpload"].filter((name) => rule[name]);
  if (parts.length > plain || rule.Filter?.And) sentences.push(t("lifecycle.more"));
  return sentences.join(" ");
}

export function Lifecycle({ bucket, reload }) {
  const [adding, setAdding] = useState(false);
  const rules = bucket.lifecycleRules ?? [];
  const set = async (lifecycleRules) => {
    await change("UpdateBucket", { lifecycleRules }, { id: bucket.id });
    await reload();
  };
  const add = ({ kind, days, prefix }) => {
    const rule = { ID: `console-${Date.now().toString(36)}`, Status: "Enabled", Filter: { Prefix: prefix ?? "" } };
    if (kind === "objects") rule.Expiration = { Days: Number(days) };
    else rule.AbortIncompleteMultipartUpload = { DaysAfterInitiation: Number(days) };
    return set([...rules, rule]);
  };
  const drop = (gone) => withToast(() => set(rules.filter((rule) => rule !== gone)), t("saved"));
  return html`
    <section class="card stack"><div><h2>${t("lifecycle.title")}</h2><p class="hint">${t("lifecycle.hint")}</p></div>
      ${rules.length > 0 && html`<ul class="names">${rules.map((rule, at) => html`<li key=${rule.ID ?? at}>
        <span>${describeRule(rule)}${rule.Status !== "Enabled" && ` (${t("lifecycle.off")})`}</span>
        <button class="button quiet small" aria-label=${t("remove")} title=${t("remove")} onClick=${() => drop(rule)}><${Icon} name="close" /></button></li>`)}</ul>`}
      <div class="actions"><button class="button" onClick=${() => setAdding(true)}>${t("lifecycle.add")}</button></div>
      ${adding && html`<${AddRuleDialog} close=${() => setAdding(false)} submit=${add} />`}
    </section>`;
}

function AddRuleDialog({ close, submit }) {
  const [kind, setKind] = useState("objects");
  return html`
    <${FormDialog} title=${t("lifecycle.add")} action=${t("add")} close=${close} submit=${submit}>
      <fieldset class="choices"><legend class="hidden-text">${t("lifecycle.what")}</legend>
        ${["objects", "unfinished"].map((each) => html`<label key=${each} class="choice">
          <input type="radio" name="kind" value=${each} checked=${kind === each} onChange=${() => setKind(each)} />
          <span><strong>${t(`lifecycle.${each}`)}</strong><span class="hint">${t(`lifecycle.${each}_hint`)}</span></span></label>`)}</fieldset>
      <${Field} label=${t("lifecycle.days")} name="days" type="number" min="1" step="1" defaultValue=${kind === "objects" ? 30 : 7} required />
      ${kind === "objects" && html`<${Field} label=${t("lifecycle.prefix")} hint=${t("lifecycle.prefix_hint")} name="prefix" placeholder="logs/" />`}
    <//>`;
}
