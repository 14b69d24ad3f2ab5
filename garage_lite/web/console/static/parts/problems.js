// Current problems: what happened, which data is safe, and what can be done. The node provides each
// remedy with the API calls that perform it. A role change is only staged here; the user reviews it
// on the Nodes page before it is applied.
import { change, request, useQuery } from "../api.js";
import { isMissed, nodeName } from "../cluster.js";
import { go, to } from "../router.js";
import { bytes, dateTime, serverText, t } from "../texts.js";
import { html, useState } from "../view.js";
import { FormDialog, Password } from "./dialog.js";
import { Icon } from "./icon.js";
import { Notice } from "./status.js";

function topic({ kind, detail }) {
  if (kind === "data_recovered" && detail?.backup) return "data_healed";
  if (kind === "disk_emptied") return `disk_emptied_${detail?.outcome}`;
  if (detail?.isBack !== undefined) return detail.isBack ? "node_back" : "node_removed";
  if (detail?.mayBeOn) return "node_cut_off";
  if (detail?.isRetired) return "disk_retired";
  if (kind === "disk_failed" && ["missing", "not_responding"].includes(detail?.state)) return `disk_${detail.state}`;
  if (kind === "disk_failing" && detail?.role === "backup") return "backup_disk_failing";
  if (detail?.hasEnded) return "system_unsupported";
  if (detail?.wentBack) return "clock_went_back";
  if (detail?.turnedOff) return detail.path ? "backup_off_at" : "backup_off";
  if (kind === "backup_overdue" && detail?.because) return `${kind}_${detail.because}`;
  return detail?.destination && ["backup_failed", "backup_overdue"].includes(kind) ? `${kind}_at` : kind;
}

const ROUTES = { see_buckets: ["buckets"], set_quota: ["buckets"], expire_old: ["buckets"], add_node: ["nodes"], raise_limit: ["nodes"], replace_disk: ["settings", "disks"], set_clock: ["settings", "system"], check_clock: ["settings", "system"], check_backup: ["settings"], resume_backup: ["settings"], follow_backup: ["settings"], check_offsite_backup: ["settings"], confirm_passphrase: ["settings"], check_mirror: ["buckets", "transfer"], check_target: ["settings", "alerts"], check_webhook: ["settings", "alerts"], check_mail: ["settings", "alerts"], check_heartbeat: ["settings", "alerts"], save_cluster_key: ["settings"], import_cluster_key: ["settings", "security"], restart_for_update: ["settings", "system"], check_update: ["settings", "system"], check_dynamic_dns: ["settings", "network"] };

const routeOf = (name, node) => ["bring_back", "see_hurt_files"].includes(name) ? ["nodes", "missing", node] : ROUTES[name];

const OUTAGE_KINDS = ["node_off", "layout_stuck"];

/** A banner with a headline. `kind` is "good", "warn" or "bad". */
export const Health = ({ kind, title, text, children }) => html`
  <section class="health ${kind}"><${Icon} name=${kind === "good" ? "good" : "warn"} />
    <div class="stack grow"><div role="status"><h2>${title}</h2><p>${text}</p></div>${children}</div></section>`;

/** The causes under the headline. All that concerns offline nodes is one cause, and is shown at once. */
export function Problems({ problems, notices, nodes, reload }) {
  const isCutOff = notices.some(({ mayBeOn }) => mayBeOn);
  const missed = nodes.filter(isMissed);
  const others = problems.filter(({ kind, node }) => !OUTAGE_KINDS.includes(kind) && !missed.some(({ id }) => id === node));
  return html`
    ${missed.length > 0 && html`<article class="stack tight">
      ${missed.filter((node) => node.lastSeenSecsAgo !== null).map((node) => html`
        <p key=${node.id}>${t("offline.since", { name: nodeName(node), when: dateTime(Date.now() - node.lastSeenSecsAgo * 1000) })}</p>`)}
      ${problems.filter(({ detail }) => detail.awayDays).map(({ node, detail }) => html`<p key=${node}>${t("offline.long", detail)}</p>`)}
      ${!isCutOff && html`<p>${t("offline.hint", { n: missed.length })}</p>`}
      <div><a class="button" href=${to("nodes", "gone")}>${t(isCutOff ? "relay.reconnect" : "offline.gone", { n: missed.length })}</a></div></article>`}
    ${others.map((problem) => html`<${Problem} key=${problem.kind + problem.node + problem.detail.path} problem=${problem} reload=${reload} />`)}`;
}

/** A warning that some nodes reach each other only through the nodes with these names. */
export const OnlyPaths = ({ names }) => names.length > 0 && html`
  <${Notice} kind="warn" action=${html`<a href="/manual/cluster/remote-access" target="_blank">${t("relay.more")}</a>`}>
    ${t("relay.only_path", { names: names.join(", ") })}<//>`;

/** A warning for each place that the layout spells in several ways. */
export const ZoneWarnings = ({ warnings }) => warnings.map((warning) => html`
  <${Notice} key=${warning.zones} kind="warn">${t("zones.variants", warning)}<//>`);

/** A warning for each node that stores data on a file system that may lose it. */
export const FileSystemWarnings = ({ warnings }) => warnings.map(({ node, name, paths, fileSystem, risk }) => html`
  <${Notice} key=${node + paths} kind="warn" action=${html`<a href="/manual/durability#file-systems" target="_blank">${t("file_system.more")}</a>`}>
    <strong>${name}</strong> ${t(`file_system.${risk}`, { paths: paths.join(", "), fileSystem })}<//>`);

function Problem({ problem, reload }) {
  const [remedy, setRemedy] = useState(null);
  const { detail, actions: [recommended, ...others] } = problem;
  // A reason can be several lines long, so it gets its own paragraph.
  const title = t(`alert.${topic(problem)}.text`, { ...detail, reason: "" }).replace(/ \(\)|\s*:\s*$/, "");
  const hasReason = detail.reason && t(`alert.${topic(problem)}.text`).includes("{reason}");
  const item = (action) => html`<${Remedy} key=${action.name + action.by} action=${action} node=${problem.node} choose=${() => setRemedy(action)} />`;
  return html`
    <article class="stack tight"><h3>${title}</h3>
      ${hasReason && html`<p class="small-text">${serverText(detail.reason)}</p>`}
      <p>${t(`alert.${topic(problem)}.safe`)} ${t("trouble.since", { when: dateTime(problem.since) })}</p>
      ${detail.objects?.length > 0 && html`<${LostFiles} names=${detail.objects} total=${detail.objectCount} />`}
      ${recommended && html`<ul class="names">${item(recommended)}</ul>`}
      ${others.length > 0 && html`<details><summary>${t("trouble.what")}</summary><ul class="names">${others.map(item)}</ul></details>`}
      ${remedy && html`<${RemedyDialog} problem=${problem} action=${remedy} close=${() => setRemedy(null)} reload=${reload} />`}</article>`;
}

function Remedy({ action, node, choose }) {
  const route = routeOf(action.name, node);
  return html`
    <li><span>${t(`action.${action.name}`, { by: action.by })}
      ${action.refusal && html`<br /><span class="soft small-text">${t("trouble.not_now", { why: t(`refusal.${action.refusal}`) })}</span>`}</span>
      ${route ? html`<a class="button small" href=${to(...route)}>${route[1] === "missing" ? t("do.see_files") : route[1] === "disks" ? t("do.see_disks") : t("do.open", { page: t(`shell.${route[0]}`) })}</a>`
        : action.calls.length > 0 && html`<button class="button small" onClick=${choose}>${t(`do.${action.name}`)}</button>`}</li>`;
}

export const LostFiles = ({ names, total }) => html`
  <details open=${total <= 5}><summary>${t("loss.objects", { n: total })}</summary><ul class="names">
    ${names.map((name) => html`<li key=${name}>${name}</li>`)}
    ${total > names.length && html`<li class="soft">${t("loss.more", { n: total - names.length })}</li>`}</ul></details>`;

function RemedyDialog({ problem, action, close, reload }) {
  const { data: needPassword } = useQuery(() => request("/api/password-operations"), []);
  const submit = async (fields) => {
    const [first] = action.calls;
    const staged = first.operation === "UpdateClusterLayout";
    for (const { operation, query, body } of staged ? [first] : action.calls) {
      const [failure] = Object.values((await change(operation, JSON.parse(body), query, fields.password))?.error ?? {});
      if (failure) throw new Error(failure);
    }
    if (staged) go("nodes");
    else await reload();
  };
  return html`
    <${FormDialog} title=${t("trouble.sure")} action=${t(`do.${action.name}`)} danger=${action.isFinal} close=${close} submit=${submit}>
      <p>${t(`alert.${topic(problem)}.text`, problem.detail)}</p>
      <p>${t(`action.${action.name}`, { by: action.by })}</p>
      ${problem.detail.keptBytes > 0 && html`<p>${t("loss.kept", { size: bytes(problem.detail.keptBytes) })}</p>`}
      ${action.isFinal && html`<p><strong>${t("trouble.final")}</strong></p>`}
      ${action.calls.length === 1 && needPassword?.includes(action.calls[0].operation) && html`<${Password} />`}<//>`;
}

/** The most recent events of all nodes. */
export const Events = ({ events }) => html`
  <section class="stack"><h2>${t("events.title")}</h2><div class="card">
    ${events.length ? html`<ul class="names">${events.slice(0, 8).map((event) => html`<li key=${event.at + event.kind + event.node + event.detail?.path}>
      <span>${t(`alert.${topic(event)}.${event.turn === "ended" ? "ended" : "text"}`, event.detail)}</span>
      <span class="soft small-text">${dateTime((event.kind === "node_off" && event.turn === "begun" && event.detail.since) || event.at)}</span></li>`)}</ul>` : html`<p class="soft">${t("events.none")}</p>`}</div></section>`;
