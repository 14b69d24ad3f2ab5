// Current problems: what happened, which data is safe, and what can be done. The node provides each
// remedy with the API calls that perform it. A role change is only staged here; the user reviews it
// on the Nodes page before it is applied.
import { change, request, useQuery } from "../api.js";
import { isMissed, nodeName } from "../cluster.js";
import { go, to } from "../router.js";
import { bytes, dateTime, hasText, serverText, t } from "../texts.js";
import { html, useState } from "../view.js";
import { FormDialog, Password } from "./dialog.js";
import { Icon } from "./icon.js";
import { lazy } from "./lazy.js";
import { Notice } from "./status.js";

const SpaceSummary = lazy(() => import("../panels/bucket/versions/space.js"), "SpaceSummary");

const part = ({ turn }) => (turn === "ended" ? "ended" : "text");

const lacksText = (about) => !hasText(`alert.${about.topic}.${part(about)}`);

/** Return a text of a problem or an event, or a general one if a newer node has reported it. */
const textOf = (about, name, values) => t(`alert.${lacksText(about) ? "unknown" : about.topic}.${name}`, { kind: about.kind, ...values });

/** A banner with a headline. `kind` is "good", "warn" or "bad". */
export const Health = ({ kind, title, text, children }) => html`
  <section class="health ${kind}"><${Icon} name=${kind === "good" ? "good" : "warn"} />
    <div class="stack grow"><div role="status"><h2>${title}</h2><p>${text}</p></div>${children}</div></section>`;

/** The causes under the headline. All that concerns offline nodes is one cause, and is shown at once. */
export function Problems({ problems, notices, nodes, membership, reload }) {
  const isCutOff = notices.some(({ mayBeOn }) => mayBeOn);
  const absent = nodes.filter(isMissed);
  const missed = absent.filter(({ inOtherGroup }) => !inOtherGroup);
  const isInHeadline = ({ actions }) => actions[0]?.name === "choose_way_out";
  const others = problems.filter((problem) => !problem.isOutage && !isInHeadline(problem) && !absent.some(({ id }) => id === problem.node));
  // A console shows only what its own node has set aside.
  const isElsewhere = ({ kind, detail }) => kind === "rows_set_aside" && !membership.setAside.some(({ name }) => name === detail.subject);
  const withRemedy = (problem) => (isElsewhere(problem) ? { ...problem, actions: [{ name: "review_elsewhere", calls: [] }] } : problem);
  return html`
    ${missed.length > 0 && html`<article class="stack tight">
      ${missed.filter((node) => node.lastSeenSecsAgo !== null).map((node) => html`
        <p key=${node.id}>${t("offline.since", { name: nodeName(node), when: dateTime(Date.now() - node.lastSeenSecsAgo * 1000) })}</p>`)}
      ${problems.filter(({ detail }) => detail.awayDays).map(({ node, detail }) => html`<p key=${node}>${t("offline.long", detail)}</p>`)}
      ${!isCutOff && html`<p>${t("offline.hint", { n: missed.length })}</p>`}
      <div><a class="button" href=${to("nodes", "gone")}>${t(isCutOff ? "relay.reconnect" : "offline.gone", { n: missed.length })}</a></div></article>`}
    ${others.map((problem) => html`<${Problem} key=${problem.kind + problem.node + problem.detail.path + problem.detail.subject} problem=${withRemedy(problem)}
      isDescribed=${problem.kind === "cluster_split" && membership.state === "split"} reload=${reload} />`)}`;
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
  <${Notice} key=${node + paths + fileSystem} kind="warn" action=${risk === "only_backup"
    ? html`<a href="/manual/guide/keep-safe" target="_blank">${t("shell.manual")}</a>`
    : html`<a href="/manual/durability#file-systems" target="_blank">${t("file_system.more")}</a>`}>
    <strong>${name}</strong> ${t(`file_system.${risk}`, { paths: paths.join(", "), fileSystem })}<//>`);

/** `isDescribed` means that the headline has said what happened. */
function Problem({ problem, isDescribed, reload }) {
  const [remedy, setRemedy] = useState(null);
  const { detail, actions } = problem;
  const [recommended, ...others] = actions.filter(({ page }) => page !== "buckets/space");
  // A reason can be several lines long, so it gets its own paragraph.
  const title = textOf(problem, "text", { ...detail, reason: "" }).replace(/ \(\)|\s*:\s*$/, "");
  const hasReason = detail.reason && textOf(problem, "text").includes("{reason}");
  const item = (action) => html`<${Remedy} key=${action.name + action.by} action=${action} choose=${() => setRemedy(action)} />`;
  const description = html`<h3>${title}</h3>
    ${hasReason && html`<p class="small-text">${serverText(detail.reason)}</p>`}
    <p>${textOf(problem, "safe")} ${t("trouble.since", { when: dateTime(problem.since) })}</p>`;
  return html`
    <article class="stack tight">${!isDescribed && description}
      ${detail.objects?.length > 0 && html`<${LostFiles} names=${detail.objects} total=${detail.objectCount} />`}
      ${actions.some(({ page }) => page === "buckets/space") && html`<${SpaceSummary} detail=${detail} />`}
      ${recommended && html`<ul class="names">${item(recommended)}</ul>`}
      ${others.length > 0 && html`<details><summary>${t("trouble.what")}</summary><ul class="names">${others.map(item)}</ul></details>`}
      ${remedy && html`<${RemedyDialog} problem=${problem} action=${remedy} close=${() => setRemedy(null)} reload=${reload} />`}</article>`;
}

const LINKS = { "nodes/gone": "offline.gone.one", "nodes/membership": "membership.open", "nodes/missing": "do.see_files", "settings/disks": "do.see_disks" };

function Remedy({ action, choose }) {
  const route = action.page?.split("/");
  return html`
    <li><span>${t(`action.${action.name}`, { by: action.by })}
      ${action.refusal && html`<br /><span class="soft small-text">${t("trouble.not_now", { why: t(`refusal.${action.refusal}`) })}</span>`}</span>
      ${route ? html`<a class="button small" href=${to(...route)}>${t(LINKS[route.slice(0, 2).join("/")] ?? "do.open", { page: t(`shell.${route[0]}`) })}</a>`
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
      <p>${textOf(problem, "text", problem.detail)}</p>
      <p>${t(`action.${action.name}`, { by: action.by })}</p>
      ${problem.detail.keptBytes > 0 && html`<p>${t("loss.kept", { size: bytes(problem.detail.keptBytes) })}</p>`}
      ${problem.detail.objects?.length > 0 && html`<${LostFiles} names=${problem.detail.objects} total=${problem.detail.objectCount} />`}
      ${action.isFinal && html`<p><strong>${t("trouble.final")}</strong></p>`}
      ${action.calls.length === 1 && (action.isFinal || needPassword?.includes(action.calls[0].operation)) && html`<${Password} />`}<//>`;
}

/** The most recent events of all nodes. */
export const Events = ({ events }) => html`
  <section class="stack"><h2>${t("events.title")}</h2><div class="card">
    ${events.length ? html`<ul class="names">${events.slice(0, 8).map((event) => html`<li key=${event.at + event.kind + event.node + event.detail?.path + event.detail?.subject}>
      <span>${textOf(event, part(event), event.detail)}</span>
      <span class="soft small-text">${dateTime((event.kind === "node_off" && event.turn === "begun" && event.detail.since) || event.at)}</span></li>`)}</ul>` : html`<p class="soft">${t("events.none")}</p>`}</div></section>`;
