// What is wrong and lasts: what happened, what is safe, what can be done. The node gives the advice
// with the calls that carry it out; a change of roles is only prepared here, and seen on the Nodes
// page before it is applied.
import { change, needsPassword } from "../api.js";
import { go, to } from "../router.js";
import { dateTime, t } from "../texts.js";
import { html, useState } from "../view.js";
import { Field, FormDialog, Password } from "./dialog.js";
import { Icon } from "./icon.js";

const PLACES = { see_buckets: ["buckets"], set_quota: ["buckets"], expire_old: ["buckets"], add_node: ["nodes"], set_clock: ["settings"] };

export const Troubles = ({ troubles, again }) => troubles.length > 0 && html`
  <section class="stack">${troubles.map((trouble) => html`<${Trouble} key=${trouble.kind + trouble.node} trouble=${trouble} again=${again} />`)}</section>`;

function Trouble({ trouble, again }) {
  const [doing, setDoing] = useState(null);
  return html`
    <article class="health warn"><${Icon} name="warn" /><div class="stack grow">
      <div><h2>${t(`alert.${trouble.kind}.text`, trouble.detail)}</h2>
        <p>${t(`alert.${trouble.kind}.safe`)} ${t("trouble.since", { when: dateTime(trouble.since) })}</p></div>
      ${trouble.actions.length > 0 && html`<details><summary>${t("trouble.what")}</summary><ul class="names">${trouble.actions.map((action) => html`
        <li key=${action.name + action.by}><span>${t(`action.${action.name}`, { by: action.by })}
          ${action.refusal && html`<br /><span class="soft small-text">${t("trouble.not_now", { why: t(`refusal.${action.refusal}`) })}</span>`}</span>
          ${action.calls.length > 0 ? html`<button class="button small" onClick=${() => setDoing(action)}>${t("trouble.do")}</button>`
            : PLACES[action.name] && html`<a class="button small" href=${to(...PLACES[action.name])}>${t("trouble.do")}</a>`}</li>`)}</ul></details>`}
    </div>${doing && html`<${Doing} action=${doing} close=${() => setDoing(null)} again=${again} />`}</article>`;
}

function Doing({ action, close, again }) {
  const submit = async (fields) => {
    const [first] = action.calls;
    const staged = first.operation === "UpdateClusterLayout";
    for (const { operation, query, body } of staged ? [first] : action.calls) {
      const filled = JSON.parse(body, (_, value) => typeof value === "string"
        ? action.asksFor.reduce((text, name) => text.replaceAll(`$${name}`, fields[name]), value) : value);
      await change(operation, filled, query, fields.password);
    }
    if (staged) go("nodes");
    else await again();
  };
  return html`
    <${FormDialog} title=${t("trouble.sure")} action=${t("trouble.do")} danger=${action.isFinal} close=${close} submit=${submit}>
      <p>${t(`action.${action.name}`, { by: action.by })}</p>
      ${action.isFinal && html`<p><strong>${t("trouble.final")}</strong></p>`}
      ${action.calls.length === 1 && needsPassword(action.calls[0].operation) && html`<${Password} />`}
      ${action.asksFor.map((name) => html`<${Field} key=${name} label=${t(`trouble.${name}`)} name=${name} required autocomplete="off" />`)}<//>`;
}

/** The last things that happened, on any node. */
export const Events = ({ events }) => html`
  <section class="stack"><h2>${t("events.title")}</h2><div class="card">
    ${events.length ? html`<ul class="names">${events.slice(0, 8).map((event) => html`<li key=${event.at + event.kind + event.node}>
      <span>${t(`alert.${event.kind}.${event.turn === "ended" ? "ended" : "text"}`, event.detail)}</span>
      <span class="soft small-text">${dateTime(event.at)}</span></li>`)}</ul>` : html`<p class="soft">${t("events.none")}</p>`}</div></section>`;
