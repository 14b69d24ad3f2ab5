// A bucket's lifecycle rules, which expire files and old versions and abort incomplete uploads.
// Every rule is described in full, also one that only an S3 client can create.
import { change, read } from "../../api.js";
import { Dialog, Field, Form, Password } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { Options, Scope } from "../../parts/options.js";
import { QueryResult } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { bytes, locale, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { OpenAlerts } from "./restore/alerts.js";
import { useUsage } from "./versions/usage.js";

export const ACTIONS = {
  objects: (Days) => ({ Expiration: { Days } }),
  versions: (NoncurrentDays) => ({ NoncurrentVersionExpiration: { NoncurrentDays }, Expiration: { ExpiredObjectDeleteMarker: true } }),
  unfinished: (DaysAfterInitiation) => ({ AbortIncompleteMultipartUpload: { DaysAfterInitiation } }),
};
const TEXTS = { objects: "lifecycle.objects", versions: "rules.versions", unfinished: "lifecycle.unfinished" };

const utcDate = (when) => new Date(when).toLocaleDateString(locale(), { dateStyle: "medium", timeZone: "UTC" });

export const filterOf = (rule) => rule.Filter?.And ?? rule.Filter ?? {};

export const newRule = (actions, Prefix = "") =>
  ({ ID: `console-${Date.now().toString(36)}`, Status: "Enabled", Filter: { Prefix }, ...actions });

export const affectedText = (kind, { currentObjects, oldVersions }) =>
  t(`rules.affects_${kind}`, { n: kind === "objects" ? currentObjects : oldVersions });

/** Describe a rule in words: what it does, and then to which files. */
export function describeRule(rule) {
  const { Days: days, Date: date, ExpiredObjectDeleteMarker: markers } = rule.Expiration ?? {};
  const { NoncurrentDays: old, NewerNoncurrentVersions: kept } = rule.NoncurrentVersionExpiration ?? {};
  const uploads = rule.AbortIncompleteMultipartUpload?.DaysAfterInitiation;
  const filter = filterOf(rule);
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
export async function editRules(id, edit, password) {
  const { lifecycleRules = [] } = await read("GetBucketInfo", { id });
  await change("UpdateBucket", { lifecycleRules: edit(lifecycleRules) }, { id }, password);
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

/** Nothing is preselected. A rule that deletes files or versions has a second step, which counts them. */
function AddRuleDialog({ bucket, reload, close }) {
  const [draft, setDraft] = useState(null);
  const add = (rule, password) => editRules(bucket.id, (now) => [...now, rule], password).then(reload).then(close);
  const submit = ({ kind, days, prefix }) => {
    const rule = newRule(ACTIONS[kind](Number(days)), prefix);
    return kind === "unfinished" ? add(rule) : setDraft({ kind, rule });
  };
  const kinds = Object.entries(TEXTS).filter(([kind]) => kind !== "versions" || bucket.versioning);
  const options = Object.fromEntries(kinds.map(([kind, text]) => [kind, [t(text), t(`${text}_hint`)]]));
  const form = html`<${Form} action=${t("add")} close=${close} submit=${submit}>
    <${Options} legend=${t("lifecycle.what")} name="kind" options=${options} /><${Scope} />
    <${Field} label=${t("lifecycle.days")} name="days" type="number" min="1" step="1" required /><//>`;
  return html`<${Dialog} title=${t("lifecycle.add")} close=${close}>
    ${draft ? html`<${ConfirmRule} ...${{ ...draft, bucket, add, close }} />` : form}<//>`;
}

function ConfirmRule({ bucket, kind, rule, add, close }) {
  const usage = useUsage([bucket], rule.Filter.Prefix);
  const submit = ({ password }) => add(rule, password);
  return html`<${Form} action=${t("add")} danger disabled=${!usage.data} close=${close} submit=${submit}>
    <p>${describeRule(rule)}</p>
    <${QueryResult} result=${usage}>${(counts) => html`<strong>${affectedText(kind, counts)}</strong>`}<//>
    ${kind === "versions" && html`<${OpenAlerts} buckets=${[bucket]} />`}<${Password} /><//>`;
}
