// "This box is gone": says whether every file is safe without the offline nodes, removes them after
// one confirmation, and then offers to add a replacement. If some of them may well be on, it offers
// to connect to those instead. The other group of a split cluster is removed in the same way, but
// is running, and has files of its own.
import { change, read, useQuery } from "../../api.js";
import { named } from "../../cluster.js";
import { Check, FormDialog, Password } from "../../parts/dialog.js";
import { Health } from "../../parts/health.js";
import { Notice, QueryResult, Spinner } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { to } from "../../router.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { NewAddress } from "./address.js";
import { Invitations, ReachabilityDialog } from "./invitations.js";

const TONES = { safe: "good", recent_writes: "warn", unsure: "warn", no_copy: "bad" };
const verdictKey = ({ verdict, running }) => (verdict === "safe" && running.length ? "gone.split_safe" : `gone.${verdict}`);
const explanation = (plan) => t(`${verdictKey(plan)}_text`, { ...named(plan.nodes), others: named(plan.incomplete).names });
const obstacles = (nodes) => nodes.filter(({ reason }) => reason !== "copying");
const Reasons = ({ nodes }) => nodes.map(({ id, name, reason }) => html`<p key=${id}>${t(`gone.why_${reason}`, { name })}</p>`);
const label = (plan, by) => t(by ? "gone.replace" : "gone.without", { ...named(plan.nodes), by: by?.name });

/** Return the preview, with its nodes divided into those `running` in the other group and the `silent` ones. */
async function fetchPlan() {
  const [plan, { otherGroup, state }] = await Promise.all([read("PreviewLostNodeRemoval"), read("GetNodeMembership")]);
  const running = plan.nodes.filter((node) => otherGroup.some(({ id }) => id === node.id));
  return { ...plan, isStalled: state === "stalled", running, silent: plan.nodes.filter((node) => !running.includes(node)) };
}

export function Gone() {
  const result = useQuery(fetchPlan, [], 3);
  // The choice keeps the preview that the user saw. The node refuses it if things have become worse.
  const [choice, setChoice] = useState(null);
  const [done, setDone] = useState(null);
  const shown = (done ?? choice)?.plan ?? result.data;
  const isCutOff = !done && shown?.mayBeOn.length > 0;
  return html`
    <header class="stack"><a href=${to("nodes")}>${t("shell.nodes")}</a><${Title}>${t(isCutOff ? "relay.reconnect" : "offline.gone", { n: shown?.nodes.length || 1 })}<//></header>
    <div class="stack narrow">${done ? html`<${Done} ...${done} now=${result.data} />`
      : html`<${QueryResult} result=${result}>${() => html`<${isCutOff ? Reconnect : Options} plan=${shown} reload=${result.reload} choose=${(by) => setChoice({ plan: shown, by })} />`}<//>`}</div>
    ${choice && html`<${Confirmation} ...${choice} close=${() => setChoice(null)} finish=${() => setDone(choice)} />`}`;
}

function Reconnect({ plan, choose, reload }) {
  const [dialog, setDialog] = useState(null);
  const [confirmed, setConfirmed] = useState(null);
  const [others, close] = [named(plan.mayBeOn), () => setDialog(null)];
  const offline = plan.silent.filter(({ id }) => !plan.mayBeOn.some((node) => node.id === id));
  return html`
    <${Notice} kind="warn">${offline.length > 0 && t("notice.offline", named(offline))} ${t("notice.cut_off", others)}<//>
    <section class="card stack"><p>${t("gone.relay_step_open")}</p>
      <div><button class="button" onClick=${() => setDialog("test")}>${t("reach.button")}</button></div>
      <p>${t("gone.relay_step_enter")}</p>
      <div class="row">${plan.mayBeOn.map((node) => html`<button key=${node.id} class="button" onClick=${() => setDialog(node)}>${t("rescue.address_title", node)}</button>`)}</div></section>
    <p>${t("gone.relay_split")}</p>
    <${Check} label=${t("gone.relay_confirm", others)} checked=${confirmed === others.names} onChange=${(event) => setConfirmed(event.target.checked && others.names)} />
    ${confirmed === others.names && html`<${Options} plan=${plan} choose=${choose} />`}
    ${dialog === "test" ? html`<${ReachabilityDialog} close=${close} />`
      : dialog && html`<${NewAddress} node=${{ id: dialog.id, hostname: dialog.name }} close=${close} reload=${reload} />`}`;
}

function Options({ plan, choose }) {
  const { verdict, nodes, running, silent, replacements, copies, copiesAfter } = plan;
  if (!nodes.length) return html`<${Notice} kind="good">${t("gone.all_online")}<//>`;
  // The verdict counts only the copies of the layout, and not the one that a retiring box keeps.
  if (verdict === "no_copy" && plan.isStalled) {
    return html`<${Health} kind="warn" title=${t("membership.stalled")} text=${t("membership.stalled_text")}>
      <div><a class="button primary" href=${to("nodes", "membership")}>${t("membership.see")}</a></div><//>`;
  }
  const button = (by, isFirst) => html`<div><button class="button ${verdict !== "safe" ? "danger" : isFirst ? "primary" : ""}" onClick=${() => choose(by)}>${label(plan, by)}</button></div>`;
  return html`
    <${Health} kind=${TONES[verdict]} title=${t(verdictKey(plan))} text=${explanation(plan)}>
      ${verdict === "unsure" && html`<${Reasons} nodes=${obstacles(plan.incomplete).length ? obstacles(plan.incomplete) : plan.incomplete} />`}<//>
    ${verdict !== "no_copy" && html`<section class="card stack">
      ${running.length > 0 && html`<p>${t("gone.split_only_if", named(running))}</p>`}
      ${silent.length > 0 && html`<p>${t("gone.only_if", named(silent))}</p>`}
      ${replacements.map((by, at) => button(by, at === 0))}
      ${copiesAfter > 0 && html`<p>${t(copiesAfter < copies ? "gone.fewer" : "gone.same", { n: copiesAfter })}</p>${button(null, !replacements.length)}`}
      ${!copiesAfter && !replacements.length && html`<p>${t("gone.add_first")}</p><${Invitations} />`}</section>`}
    <p><a href="/manual/recovery#a-node-is-gone-for-good" target="_blank">${t("gone.guide")}</a></p>`;
}

function Confirmation({ plan, by, close, finish }) {
  const [busy, setBusy] = useState(false);
  const isSafe = plan.verdict === "safe";
  const submit = async ({ password }) => {
    setBusy(true);
    const body = { nodes: plan.nodes.map(({ id }) => id), verdict: plan.verdict, replacement: by?.id };
    await change("RemoveLostNodes", body, {}, password).finally(() => setBusy(false));
    finish();
  };
  return html`
    <${FormDialog} title=${label(plan, by)} action=${t(isSafe ? "gone.remove" : "gone.remove_anyway", named(plan.nodes))} danger=${!isSafe} close=${close} submit=${submit}>
      <p>${explanation(plan)}</p>${isSafe && html`<p>${t("gone.banned", named(plan.nodes))}</p>`}
      <${Password} />${busy && html`<${Spinner} text=${t("gone.working")} />`}<//>`;
}

// A node that joins before the removal has ended would make the cluster wait for the lost ones again.
const Done = ({ plan, by, now }) => html`
  <${Health} kind="good" title=${t("gone.done", named(plan.nodes))} text=${t("gone.done_text")}>
    <${Reasons} nodes=${obstacles(now.incomplete)} /><//>
  ${!by && plan.copiesAfter < plan.copies && html`<h2>${t("gone.add")}</h2>
    ${!now.nodes.length ? html`<p>${t("gone.add_text")}</p><${Invitations} />` : html`<${Spinner} text=${t("gone.add_later")} />`}`}
  <p><a href=${to("overview")}>${t("do.open", { page: t("shell.overview") })}</a></p>`;
