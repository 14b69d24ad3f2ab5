// A bucket's lifecycle rules, which expire files and old versions and abort incomplete uploads.
// Every rule is described in full, also one that only an S3 client can create.
import { change, read } from "../../api.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { reloadAfter } from "../../parts/toasts.js";
import { bytes, locale, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const ACTIONS = {
  objects: (Days) => ({ Expiration: { Days } }),
  versions: (NoncurrentDays) => ({ NoncurrentVersionExpiration: { NoncurrentDays }, Expiration: { ExpiredObjectDeleteMarker: true } }),
  unfinished: (DaysAfterInitiation) => ({ AbortIncompleteMultipartUpload: { DaysAfterInitiation } }),
};
const TEXTS = { objects: "lifecycle.objects", versions: "rules.versions", unfinished: "lifecycle.unfinished" };

const utcDate = (when) => new Date(when).toLocaleDateString(locale(), { dateStyle: "medium", timeZone: "UTC" });

/** Describe a rule in words: what it does, and then to which files. */
export function describeRule(rule) {
  const { Days: days, Date: date, ExpiredObjectDeleteMarker: markers } = rule.Expiration ?? {};
  const { NoncurrentDays: old, NewerNoncurrentVersions: kept } = rule.NoncurrentVersionExpiration ?? {};
  const uploads = rule.AbortIncompleteMultipartUpload?.DaysAfterInitiation;
  const filter = rule.Filter?.And ?? rule.Filter ?? {};
  const { Prefix: prefix, ObjectSizeGreaterThan: above, ObjectSizeLessThan: below } = filter;
  return [
    days && t("lifecycle.expire", { n: days }),
    date && t("rules.date", { date: utcDate(date) }),
    old && t("presets.old_versions", { n: old }),
    kept && t("rules.newest", { n: kept }),
    markers && t("rules.markers"),
    uploads && t("lifecycle.uploads", { n: uploads }),
    prefix && t(prefix.endsWith("/") ? "rules.folder" : "rules.prefix", { prefix: sanitizeName(prefix) }),
    above !== undefined && t("rules.larger", { size: bytes(above) }),
    below !== undefined && t("rules.smaller", { size: bytes(below) }),
    ...[filter.Tag ?? []].flat().map(({ Key, Value }) => t("rules.tag", { tag: sanitizeName(`${Key}=${Value}`) })),
  ].filter(Boolean).join(" ");
}

/** Change the rules as they are now, so that one which an application has just added is kept. */
async function editRules(id, edit) {
  const { lifecycleRules = [] } = await read("GetBucketInfo", { id });
  await change("UpdateBucket", { lifecycleRules: edit(lifecycleRules) }, { id });
}

export function Lifecycle({ bucket, reload }) {
  const [adding, setAdding] = useState(false);
  const rules = bucket.lifecycleRules ?? [];
  const drop = ({ ID }) => reloadAfter(editRules(bucket.id, (now) => now.filter((rule) => rule.ID !== ID)), reload, t("saved"));
  const hidesOnly = bucket.versioning === "Enabled" && rules.some(({ Expiration }) => Expiration?.Days || Expiration?.Date);
  return html`
    <section class="card stack"><div><h2>${t("lifecycle.title")}</h2><p class="hint">${t("lifecycle.hint")}</p></div>
      ${rules.length > 0 && html`<ul class="names">${rules.map((rule) => html`<li key=${rule.ID}>
        <span>${describeRule(rule) || t("rules.nothing")}${rule.Status !== "Enabled" && ` (${t("lifecycle.off")})`}</span>
        <button class="button quiet small" aria-label=${t("remove")} title=${t("remove")} onClick=${() => drop(rule)}><${Icon} name="close" /></button></li>`)}</ul>`}
      ${hidesOnly && html`<p class="hint">${t("rules.versioned")}</p>`}
      <div class="actions"><button class="button" onClick=${() => setAdding(true)}>${t("lifecycle.add")}</button></div>
      ${adding && html`<${AddRuleDialog} bucket=${bucket} reload=${reload} close=${() => setAdding(false)} />`}
    </section>`;
}

export function AddRuleDialog({ bucket, reload, close, first = "objects" }) {
  const [kind, setKind] = useState(first);
  const submit = async ({ days, prefix = "" }) => {
    const rule = { ID: `console-${Date.now().toString(36)}`, Status: "Enabled", Filter: { Prefix: prefix }, ...ACTIONS[kind](Number(days)) };
    await editRules(bucket.id, (now) => [...now, rule]);
    await reload();
  };
  const kinds = Object.keys(ACTIONS).filter((each) => each !== "versions" || bucket.versioning);
  return html`
    <${FormDialog} title=${t("lifecycle.add")} action=${t("add")} close=${close} submit=${submit}>
      <fieldset class="choices"><legend class="hidden-text">${t("lifecycle.what")}</legend>
        ${kinds.map((each) => html`<label key=${each} class="choice">
          <input type="radio" name="kind" value=${each} checked=${kind === each} onChange=${() => setKind(each)} />
          <span><strong>${t(TEXTS[each])}</strong><span class="hint">${t(`${TEXTS[each]}_hint`)}</span></span></label>`)}</fieldset>
      <${Field} label=${t("lifecycle.days")} name="days" type="number" min="1" step="1" defaultValue=${kind === "unfinished" ? 7 : 30} required />
      ${kind !== "unfinished" && html`<${Field} label=${t("lifecycle.prefix")} hint=${t("lifecycle.prefix_hint")} name="prefix" placeholder="logs/" />`}
    <//>`;
}
