// Adding nodes: creates an invitation to paste on the new node, lists the open invitations, and
// tests whether other nodes can reach this one.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Copyable } from "../../parts/copy.js";
import { Dialog } from "../../parts/dialog.js";
import { Icon } from "../../parts/icon.js";
import { Qr } from "../../parts/qr.js";
import { ErrorNotice, Notice, Spinner } from "../../parts/status.js";
import { reloadAfter, toast, withToast } from "../../parts/toasts.js";
import { dateTime, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { Nearby, SecondNodeWarning } from "./nearby.js";

const SCOPE_WARNINGS = { local: "network.local_only", ipv6: "network.ipv6_only" };

export function Invitations() {
  const [made, setMade] = useState(null);
  const [checking, setChecking] = useState(false);
  const open = useQuery(async () => (await read("ListClusterInvitations")).filter((one) => !one.joinedBy), [], 5);
  const invite = () => withToast(async () => {
    setMade(await change("InviteClusterNode", {}));
    await open.reload();
  });
  const revoke = (id) => reloadAfter(change("RevokeClusterInvitation", { id }), open.reload, t("saved"));
  return html`
    <div class="row"><${AsyncButton} class="button primary" run=${invite}><${Icon} name="plus" />${t("invite.button")}<//>
      <button class="button" onClick=${() => setChecking(true)}>${t("reach.button")}</button></div>
    ${open.data?.length > 0 && html`<section class="card"><h2>${t("invite.open")}</h2><ul class="names">${open.data.map((one) => html`
      <li key=${one.id}><span class="mono">${one.id.slice(0, 8)}</span>
        <span class="soft">${t("invite.until", { when: dateTime(one.expiration) })}</span>
        <button class="button small" onClick=${() => revoke(one.id)}>${t("invite.revoke")}</button></li>`)}</ul></section>`}
    <${Nearby} />
    ${made && html`<${Dialog} title=${t("invite.button")} close=${() => setMade(null)} done=${() => setMade(null)}>
      ${SCOPE_WARNINGS[made.addressScope] && html`<${Notice} kind="warn"
        action=${html`<button class="button small" onClick=${() => { setMade(null); setChecking(true); }}>${t("reach.button")}</button>`}>
        ${t(SCOPE_WARNINGS[made.addressScope], { addresses: made.addresses.join(", ") })} ${t("network.open_first")}<//>`}
      <${Notice} kind="warn">${t("network.members_see")}<//>
      <p>${t("invite.hint", { choice: t("cluster.join") })}</p><${Copyable} text=${made.joinString} label=${t("invite.copy")} />
      <${SecondNodeWarning} />
      <div class="qr-frame"><${Qr} text=${made.joinString} /></div>
      <p class="soft">${t("invite.until", { when: dateTime(made.expiration * 1000) })}</p><//>`}
    ${checking && html`<${ReachabilityDialog} close=${() => setChecking(false)} />`}`;
}

/** Keep a port from being formatted like a quantity, as in "3,901". */
const portAsText = (values) => ({ ...values, port: String(values.port ?? "?") });

const RouterPort = ({ port }) => html`
  ${port.ipv4Error ? html`<${Notice} kind="warn">${t("network.no_ipv4", { reason: port.ipv4Error.message })}<//>`
    : port.isPublic ? html`<p>${t("network.port_open", portAsText(port))}</p>`
    : html`<${Notice} kind="warn">${t("network.port_private", { ...portAsText(port), host: port.host ?? "?" })}<//>`}
  ${port.pinhole && html`<p>${t("network.pinhole", port)}</p>`}`;

export function ReachabilityDialog({ close }) {
  const { data, error, reload } = useQuery(() => change("CheckReachability"), []);
  const [refusal, setRefusal] = useState(null);
  const setPort = (open) => async () => {
    setRefusal(null);
    try {
      await change("SetRouterPort", { open });
    } catch (failed) {
      setRefusal(failed);
      return;
    }
    toast(t(open ? "reach.opened" : "network.port_closed"));
    await reload();
  };
  // A node that is alone, or has only local peers, needs the port before it invites one elsewhere.
  const mayOpen = data && !data.routerPort && data.verdict !== "reachable" && (!data.advice.includes("shared_address") || data.advice.includes("allow_ipv6"));
  return html`
    <${Dialog} title=${t("reach.title")} close=${close}>
      <${ErrorNotice} error=${error} reload=${reload} />
      ${data ? html`<${Notice} kind=${{ not_reachable: "warn", alone: "" }[data.verdict] ?? "good"}>${t(`reach.${data.verdict}`, portAsText(data))}<//>
        ${data.advice.length > 0 && html`<ul class="names">${data.advice.map((one) => html`<li key=${one}>${t(`reach.advice.${one}`, portAsText(data))}</li>`)}</ul>`}`
        : !error && html`<${Spinner} />`}
      ${data?.routerPort && html`<${RouterPort} port=${data.routerPort} />`}
      ${data?.verdict === "alone" && html`<p>${t("network.own_addresses", { addresses: data.addresses.join(", ") || "–" })}</p>`}
      ${mayOpen && html`<p class="hint">${t("network.port_hint")}</p>`}
      <${ErrorNotice} error=${refusal} />
      <p><a href="/manual/cluster/remote-access" target="_blank">${t("network.manual")}</a></p>
      <div class="actions">${mayOpen && html`<${AsyncButton} class="button primary" run=${setPort(true)}>${t("reach.open")}<//>`}
        ${data?.routerPort && html`<${AsyncButton} class="button" run=${setPort(false)}>${t("network.port_close")}<//>`}
        <button class="button" onClick=${close}>${t("close")}</button></div><//>`;
}
