// The identity policy of an account or a key.
import { Field, FormDialog } from "../../parts/dialog.js";
import { Notice } from "../../parts/status.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";

/** Return the policy that limits a member's key to one bucket. */
export function limitPolicy(bucket, access) {
  const Resource = [`arn:aws:s3:::${bucket}`, `arn:aws:s3:::${bucket}/*`];
  const Action = [
    "s3:Get*",
    "s3:List*",
    ...(access === "write" ? ["s3:PutObject*", "s3:DeleteObject*", "s3:AbortMultipartUpload"] : []),
  ];
  return JSON.stringify({ Version: "2012-10-17", Statement: [{ Effect: "Allow", Action, Resource }] }, null, 2);
}

export function IdentityPolicy({ holder: { policy, unusedActions }, hint, update }) {
  const [open, setOpen] = useState(false);
  return html`<section class="card stack narrow"><h2>${t("people.policy")}</h2>
      <p class="hint">${hint}</p>
      ${policy && html`<pre tabindex="0" role="region" aria-label=${t("people.policy")}>${policy}</pre>`}
      ${unusedActions?.length > 0 && html`<${Notice} kind="warn">${t("people.unused", { names: unusedActions.join(", ") })}<//>`}
      <div class="spread"><a href="/manual/accounts#identity-policies" target="_blank">${t("shell.manual")}</a>
        <button class="button" onClick=${() => setOpen(true)}>${t("policy.edit")}</button></div>
    ${
      open &&
      html`<${FormDialog} title=${t("people.policy")} wide close=${() => setOpen(false)} submit=${(fields) => update({ policy: fields.policy.trim() })}>
      <${Field} label=${t("policy.text")} hint=${t("people.policy_empty")} name="policy">${(
        attributes,
      ) => html`
        <textarea ...${attributes} class="mono" rows="16" spellcheck=${false} autocapitalize="none" defaultValue=${policy} />`}<//><//>`
    }</section>`;
}
