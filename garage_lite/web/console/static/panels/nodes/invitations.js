// Letting another node in: an invitation to paste there, those that are open, and whether others
// reach this node at all.
import { change, read, useAsked } from "../../api.js";
import { Act } from "../../parts/async-button.js";
import { Copied } from "../../parts/copy.js";
import { Dialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { Qr } from "../../parts/qr.js";
import { Failed, Notice, Waiting } from "../../parts/status.js";
import { telling } from "../../parts/toasts.js";
import { dateTime, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { Nearby } from "./nearby.js";

export function Inviting() {
  const [made, setMade] = useState(null);
  const [looking, setLooking] = useState(false);
  const open = useAsked(async () => (await read("ListClusterInvitations")).filter((one) => !one.joinedBy), []);
  const invite = () => telling(async () => {
    setMade(await change("InviteClusterNode", {}));
    await open.again();
  });
  const revoke = (id) => telling(async () => {
    await change("RevokeClusterInvitation", { id });
    await open.again();
  }, t("saved"));
  return html`
    <div class="row"><${Act} class="button primary" act=${invite}><${Icon} name="plus" />${t("invite.button")}<//>
      <button class="button" onClick=${() => setLooking(true)}>${t("reach.button")}</button></div>
    ${open.data?.length > 0 && html`<section class="card"><h2>${t("invite.open")}</h2><ul class="names">${open.data.map((one) => html`
      <li key=${one.id}><span class="mono">${one.id.slice(0, 8)}</span>
        <span class="soft">${t("invite.until", { when: dateTime(one.expiration) })}</span>
        <button class="button small" onClick=${() => revoke(one.id)}>${t("invite.revoke")}</button></li>`)}</ul></section>`}
    <${Nearby} />
    ${made && html`<${Dialog} title=${t("invite.button")} close=${() => setMade(null)}>
      <p>${t("invite.hint", { choice: t("cluster.join") })}</p><${Copied} text=${made.joinString} label=${t("invite.copy")} />
      <div class="qr-frame"><${Qr} text=${made.joinString} /></div>
      <p class="soft">${t("invite.until", { when: dateTime(made.expiration * 1000) })}</p>
      <div class="actions"><button class="button primary" onClick=${() => setMade(null)}>${t("done")}</button></div><//>`}
    ${looking && html`<${Reaching} close=${() => setLooking(false)} />`}`;
}

function Reaching({ close }) {
  const { data, error, again } = useAsked(() => change("CheckReachability"), []);
  const open = () => telling(async () => {
    await change("SetRouterPort", { open: true });
    await again();
  }, t("reach.opened"));
  return html`
    <${Dialog} title=${t("reach.title")} close=${close}>
      <${Failed} error=${error} again=${again} />
      ${data ? html`<${Notice} kind=${{ not_reachable: "warn", alone: "" }[data.verdict] ?? "good"}>${t(`reach.${data.verdict}`, data)}<//>
        ${data.advice.length > 0 && html`<ul class="names">${data.advice.map((one) => html`<li key=${one}>${t(`reach.advice.${one}`, data)}</li>`)}</ul>`}`
        : !error && html`<${Waiting} />`}
      <div class="actions">${data?.advice.includes("forward_port") && !data.routerPort && html`<${Act} class="button primary" act=${open}>${t("reach.open")}<//>`}
        <button class="button" onClick=${close}>${t("close")}</button></div><//>`;
}
