// How long a bucket keeps deleted and replaced files, and suspending that.
import { change } from "../../../api.js";
import { DialogButton, Form, Password } from "../../../parts/dialog.js";
import { Notice, QueryResult } from "../../../parts/status.js";
import { toast } from "../../../parts/toasts.js";
import { t } from "../../../texts.js";
import { NumberInput } from "../../../typed.js";
import { html, useState } from "../../../view.js";
import { ACTIONS, affectedText, describeRule, editRules, filterOf, newRule } from "../lifecycle.js";
import { OpenAlerts } from "../restore/alerts.js";
import { usageText, useUsage } from "./usage.js";

const oldOf = (rule) => rule.Status === "Enabled" && rule.NoncurrentVersionExpiration;
const expires = ({ Status, Expiration }) =>
  Status === "Enabled" && (Expiration?.Days || Expiration?.Date);
/** The setting stands for the rules that remove every old version of every file. */
const isBinRule = (rule) =>
  oldOf(rule) &&
  !oldOf(rule).NewerNoncurrentVersions &&
  Object.values(filterOf(rule)).every((each) => each === "");
export const daysOf = (rules) =>
  Math.min(...rules.filter(isBinRule).map((rule) => oldOf(rule).NoncurrentDays));

/** Return the rules with another number of days, which may be Infinity. All else in them stays. */
function withDays(rules, days) {
  const period = days < Infinity ? { NoncurrentDays: days } : undefined;
  if (period && !rules.some(isBinRule)) return [...rules, newRule(ACTIONS.versions(days))];
  return rules
    .map((rule) => (isBinRule(rule) ? { ...rule, NoncurrentVersionExpiration: period } : rule))
    .filter(
      (rule) =>
        rule.Expiration || rule.NoncurrentVersionExpiration || rule.AbortIncompleteMultipartUpload,
    );
}

export function Versioning({ bucket, reload }) {
  const { id, versioning, vault, lifecycleRules: rules = [] } = bucket;
  const [days, setDays] = useState(daysOf(rules) === Infinity && !versioning ? 30 : daysOf(rules));
  const [shown] = useState(days < Infinity ? days : "");
  const usage = useUsage(versioning ? [bucket] : []);
  const shortens = (now) => versioning && days < daysOf(now);
  const submit = async ({ password }) => {
    const edit = (now) => {
      if (shortens(now) && !password) throw new Error(t("versions.changed"));
      return withDays(now, days);
    };
    await editRules(id, edit, password).finally(reload);
    if (versioning !== "Enabled")
      await change("SetBucketVersioning", { bucketId: id, enabled: true }).then(reload);
    toast(t("saved"));
  };
  const danger = shortens(rules);
  const form = html`<${Form} action=${t("save")} danger=${danger} disabled=${danger && !usage.data} submit=${submit}>
    <label class="row">${t("versions.keep_for")}<${NumberInput} class="days" name="days" min="1" step="1"
      defaultValue=${shown} onValue=${(value) => setDays(value || Infinity)} />${t("versions.days")}</label>
    <p class="hint">${danger && usage.data ? affectedText("versions", usage.data) : t("versions.days_hint")}</p>
    ${danger && html`<${OpenAlerts} buckets=${[bucket]} /><${Password} autofocus=${false} />`}<//>`;
  const warn = (text) => html`<${Notice} kind="warn">${text}<//>`;
  const others = rules.filter((rule) => expires(rule) || (oldOf(rule) && !isBinRule(rule)));
  return html`<section class="card stack"><h2>${t("versions.keep")}</h2>
    ${versioning !== "Enabled" && warn(t(versioning ? "versions.is_suspended" : "versions.is_off"))}
    <${QueryResult} result=${usage}>${(counts) => usageText({ ...counts, bytes: bucket.bytes ?? 0 })}<//>
    ${vault ? html`<p>${t("versions.is_vault")} ${shown && t("presets.old_versions", { n: shown })}</p>` : form}
    ${others.map((rule) => warn(t("versions.rule", { rule: describeRule(rule) })))}</section>`;
}

export function Suspend({ bucket: { id: bucketId, versioning, objectLock }, reload }) {
  if (versioning !== "Enabled" || objectLock) return null;
  const submit = ({ password }) =>
    change("SetBucketVersioning", { bucketId, enabled: false }, {}, password).then(reload);
  const hint = () => html`<p class="hint">${t("versions.suspend_hint")}</p>`;
  return html`<section class="card stack"><div><h2>${t("versions.title")}</h2>${hint()}</div><div class="actions">
    <${DialogButton} label=${t("versions.suspend")} danger submit=${submit}>${hint()}<${Password} /><//>
  </div></section>`;
}
