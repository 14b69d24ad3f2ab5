// A bucket's Object Lock: enabling it, the default retention of new versions, and the maximum.
import { change } from "../../api.js";
import { Check, DialogButton, Field, FormDialog, Password } from "../../parts/dialog.js";
import { Choice } from "../../parts/list.js";
import { Options } from "../../parts/options.js";
import { Card, Notice } from "../../parts/status.js";
import { dateTime, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const MODES = ["GOVERNANCE", "COMPLIANCE"];

function describe({ objectLock: lock, vault }) {
  if (!lock) return t("lock.off");
  const retention = lock.defaultRetention;
  if (!retention) return t("lock.no_default");
  const mode = t(`lock.${retention.mode.toLowerCase()}`);
  const text = t(retention.years ? "lock.for_years" : "lock.for_days", { n: retention.years ?? retention.days, mode });
  return vault ? `${text} ${t("lock.vault")}` : text;
}

function describeMaximum({ maxRetentionDays: days, vault }) {
  return days ? t("lock.max_days", { n: days }) : t(vault ? "lock.max_vault" : "lock.max_none");
}

/** Radio buttons for the retention mode. Compliance mode must be confirmed before the form is sent. */
export function ModeChoice({ mode, setMode, modes = MODES }) {
  const texts = (each) => ["", "_hint"].map((part) => t(`lock.${each.toLowerCase()}${part}`));
  const options = Object.fromEntries(modes.map((each) => [each, texts(each)]));
  return html`<${Options} legend=${t("lock.mode")} name="mode" options=${options} value=${mode} setValue=${setMode} />
    ${mode === "COMPLIANCE" && html`
      <${Notice} kind="warn">${t("lock.compliance_warning")}<//>
      <${Check} label=${t("lock.compliance_confirm")} required />`}`;
}

export function ObjectLock({ bucket, reload }) {
  const [editing, setEditing] = useState(false);
  const lock = bucket.objectLock;
  const limit = ({ days }) =>
    change("SetBucketMaxRetention", { bucketId: bucket.id, ...(days ? { days: Number(days) } : { remove: true }) });
  const submit = async ({ mode, count, unit, password }) => {
    const wanted = mode === "NONE" ? { removeDefaultRetention: true } : { defaultRetention: { mode, [unit]: Number(count) } };
    await change("SetBucketObjectLock", { bucketId: bucket.id, ...wanted }, undefined, password);
  };
  return html`
    <${Card} title=${t("lock.title")} hint=${t("lock.hint")}>
      <p>${describe(bucket)}</p>
      ${bucket.formerVaultPeriods?.map(({ days, until }) => html`<p key=${until}>${t("lock.former", { n: days, date: dateTime(until) })}</p>`)}
      <p>${describeMaximum(bucket)}</p>
      <div class="actions"><button class="button" onClick=${() => setEditing(true)}>${t(lock ? "lock.change" : "lock.enable")}</button>
        <${DialogButton} label=${t("lock.max")} action=${t("save")} submit=${limit} reload=${reload}>
          <${Field} label=${t("lock.max_label")} hint=${t("lock.max_hint")} name="days" type="number" min="1" step="1" autofocus
            defaultValue=${bucket.maxRetentionDays} /><//></div>
      ${editing && html`<${LockDialog} lock=${lock} vault=${bucket.vault} close=${() => setEditing(false)} submit=${submit} reload=${reload} />`}
    <//>`;
}

function LockDialog({ lock, vault, ...form }) {
  const before = lock?.defaultRetention;
  const [mode, setMode] = useState(before?.mode ?? (lock && "NONE"));
  const [unit, setUnit] = useState(before?.years ? "years" : "days");
  return html`
    <${FormDialog} title=${t(lock ? "lock.change" : "lock.enable")} danger=${mode === "COMPLIANCE"} ...${form}>
      <p>${t(vault ? "lock.vault_change_hint" : lock ? "lock.change_hint" : "lock.enable_hint")}</p>
      <${ModeChoice} mode=${mode} setMode=${setMode} modes=${[...MODES, "NONE"]} />
      ${mode !== "NONE" && html`<div class="grid">
        <${Field} label=${t("lock.period")} name="count" type="number" min="1" step="1" required defaultValue=${before?.years ?? before?.days ?? 30} />
        <${Choice} label=${t("lock.unit")} name="unit" value=${unit} setValue=${setUnit}
          options=${["days", "years"].map((value) => ({ value, text: t(`lock.${value}`) }))} />
      </div>`}<${Password} autofocus=${false} />
    <//>`;
}
