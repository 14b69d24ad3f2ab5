// The page of one account, and the link that sets its password.
import { change, read, useQuery } from "../../api.js";
import { Copyable } from "../../parts/copy.js";
import { Dialog, FormDialog, Password } from "../../parts/dialog.js";
import { AdvancedSection } from "../../parts/folded.js";
import { Icon } from "../../parts/icon.js";
import { PagedList } from "../../parts/list.js";
import { Qr } from "../../parts/qr.js";
import { Card, QueryResult, Tag } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { toast } from "../../parts/toasts.js";
import { go, to } from "../../router.js";
import { dateTime, sanitizeName, t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useState } from "../../view.js";
import { UndoButton } from "../bucket/restore/without-alert.js";
import { Grants, Quota } from "./grants.js";
import { IdentityPolicy } from "./identity-policy.js";

/** The operation and fields of each action, and whether it asks for the password. */
const ACTIONS = {
  reset: ["ResetAccount", {}, true],
  log_out: ["EndAccountLogins", {}],
  promote: ["SetAccountAdministrator", { enabled: true }, true],
  demote: ["SetAccountAdministrator", { enabled: false }, true],
  disable: ["UpdateAccount", { disabled: true }],
  enable: ["UpdateAccount", { disabled: false }],
  delete: ["DeleteAccount", {}, true],
};

export const OwnPassword = () => html`<${Password} label=${t("people.own_password")} autofocus=${false} />`;

export const AccountTags = ({
  account: { administrator, state, secondFactor },
}) => html`<span class="state-tags">
  <${Tag}>${t(administrator ? "people.administrator" : "people.member")}<//>
  ${state !== "active" && html`<${Tag} kind=${state === "disabled" ? "bad" : "warn"}>${t(`people.state_${state.toLowerCase()}`)}<//>`}
  ${secondFactor && html`<${Tag} kind="good">${t("factor.title")}<//>`}</span>`;

export function Account({ name }) {
  const result = useQuery(() => read("GetAccountInfo", { name }), [name]);
  const update = (fields) => change("UpdateAccount", { name, ...fields }).then(result.reload);
  return html`
    <a class="row back" href=${to("accounts")}><${Icon} name="back" />${t("shell.accounts")}</a>
    <${QueryResult} result=${result}>${(account) => html`
      <header class="stack"><${Title}>${sanitizeName(account.name)}<//><${AccountTags} account=${account} /></header>
      <div class="stack narrow">
        ${
          account.administrator
            ? html`<p>${t("people.administrator_hint")}</p>`
            : html`<${Grants} account=${account} reload=${result.reload} /><${Quota} account=${account} update=${update} />`
        }
        ${
          account.keys.length > 0 &&
          html`<${Card} title=${t("shell.keys")}>
            <${PagedList} items=${account.keys} textOf=${(key) => `${key.name} ${key.accessKeyId}`}>${(shown) => html`<ul class="names">${shown.map(
            (key) => html`
          <li key=${key.accessKeyId}><a href=${to("keys", key.accessKeyId)}>${sanitizeName(key.name)}</a></li>`,
          )}</ul>`}<//><//>`
        }
        <${Card} title=${t("undo.card")} hint=${t("undo.person_hint")}>
          <${UndoButton} by=${account.author} name=${account.name} places=${account.grants} /><//>
        ${(!account.administrator || account.policy) && html`<${AdvancedSection}>
          <${IdentityPolicy} holder=${account} hint=${t("people.policy_hint")} update=${update} /><//>`}
        <${Actions} key="actions" account=${account} reload=${result.reload} /></div>`}<//>`;
}

function Actions({ account, reload }) {
  const [action, setAction] = useState(null);
  const [invited, setInvited] = useState(null);
  const { name, administrator, state } = account;
  const offered = [
    ...(name === user.name ? [] : ["log_out", "reset"]),
    administrator ? "demote" : "promote",
    state === "disabled" ? "enable" : "disable",
    "delete",
  ];
  const [operation, fields, needsPassword] = ACTIONS[action] ?? [];
  const isEnding = ["disable", "delete"].includes(action);
  const submit = async ({ password }) => {
    const changed = await change(operation, { name, ...fields }, {}, password);
    if (name === user.name) return location.assign("/");
    if (!changed) return go("accounts");
    if (action === "log_out") toast(t("sessions.ended"));
    if (changed.invitation) setInvited(changed);
    await reload();
  };
  return html`<div class="row">${offered.map(
    (each) => html`
      <button key=${each} class="button ${each === "delete" ? "danger" : ""}" onClick=${() => setAction(each)}>${t(`people.${each}`)}</button>`,
  )}</div>
    ${
      action &&
      html`<${FormDialog} title=${sanitizeName(name)} action=${t(`people.${action}`)} danger=${isEnding} close=${() => setAction(null)} submit=${submit}>
      <p>${t(`people.${action}_hint`)}</p>${administrator && (isEnding || action === "demote") && html`<p>${t("people.knew_secrets")}</p>`}
      ${needsPassword && html`<${OwnPassword} />`}<//>`
    }
    ${invited && html`<${Invitation} account=${invited} close=${() => setInvited(null)} />`}`;
}

export function Invitation({ account: { name, invitation, invitationExpires }, close }) {
  const url = invitation.public ? invitation.url : location.origin + invitation.path;
  return html`<${Dialog} title=${t("people.link_title", { name: sanitizeName(name) })} close=${close} done=${close}>
    <p>${t("people.link_hint", { when: dateTime(invitationExpires) })}</p>
    <${Copyable} text=${url} label=${t("people.link")} />
    <div class="qr-frame"><${Qr} text=${url} /></div>
    ${!invitation.public && html`<p class="hint">${t("people.link_local")}</p>`}<//>`;
}
