// This box's place in its cluster, what its owner can do after a removal or a split, and the files
// that it set aside when it joined again. The node decides which choices there are.
import { change, read, request, useQuery } from "../../api.js";
import { membershipSummary, named } from "../../cluster.js";
import { DialogButton, Field, FormDialog, Password, VERBATIM } from "../../parts/dialog.js";
import { Health } from "../../parts/health.js";
import { Card, Notice, QueryResult, Spinner } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { go, to } from "../../router.js";
import { dateTime, sanitizeName, t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useEffect, useState } from "../../view.js";
import { SetAsideImportDialog } from "../transfer/set-aside-dialog.js";

const POLL_SECONDS = 2;
const GUIDE = "/manual/guide/more-boxes#if-your-box-was-removed";
const ALONE_HINTS = {
  retired: "membership.alone_retired_hint",
  stalled: "membership.alone_stalled_hint",
};

/** Return whether an error is what a node gives while it restarts. */
const isRestarting = (error) => [0, 502, 503].includes(error?.status);

export function Membership() {
  const result = useQuery(() => read("GetNodeMembership"), [], POLL_SECONDS);
  const { data, error, reload } = result;
  // The node may go down before it has said that it is joining.
  const [hasAsked, setAsked] = useState(false);
  useEffect(() => setAsked(false), [data]);
  const joined = () => {
    setAsked(true);
    reload();
  };
  const isWaiting = (hasAsked && !error) || ((hasAsked || data?.isJoining) && isRestarting(error));
  const page = (membership) => html`
    <${Health} ...${membershipSummary(membership)} />
    ${membership.error && html`<${Failure} key="failure" why=${membership.error} />`}
    ${membership.setAside.map((rows) => html`<${SetAside} key=${rows.name} rows=${rows} reload=${reload} />`)}
    <${Choices} key="choices" membership=${membership} reload=${reload} joined=${joined} />
    <div class="row"><a href=${to("overview")}>${t("do.open", { page: t("shell.overview") })}</a>
      <a href=${GUIDE} target="_blank">${t("membership.guide")}</a></div>`;
  return html`
    <header class="stack"><a href=${to("nodes")}>${t("shell.nodes")}</a>
      <${Title}>${t("membership.title")}<//></header>
    <div class="stack narrow">${
      isWaiting
        ? html`<${Spinner} text=${t("membership.restarting")} />`
        : html`<${QueryResult} result=${result}>${page}<//>`
    }</div>`;
}

const Failure = ({ why }) => html`<${Notice} kind="bad">${t("membership.failed", { why })}<//>`;

/** On the Nodes page, leads here if there is something to choose or to import. */
export function MembershipNotice({ membership }) {
  const link = (text) =>
    html`<a class="button small" href=${to("nodes", "membership")}>${t(text)}</a>`;
  if (
    membership.isJoining ||
    membership.choices.includes("join_again") ||
    membership.state === "stalled"
  ) {
    const kind = membership.state === "alone" ? "" : "warn";
    return html`<${Notice} kind=${kind} action=${link("membership.see")}>
      ${membershipSummary(membership).title}<//>`;
  }
  if (!membership.setAside.length) return null;
  return html`<${Notice} action=${link("do.see_files")}>${t("set_aside.notice")}<//>`;
}

function Choices({ membership, reload, joined }) {
  const { choices, otherGroup, hasRole, isJoining, state } = membership;
  const isAppliance = useQuery(() => request("/api/box/addresses"), []).data;
  const [dialog, setDialog] = useState(null);
  const close = () => setDialog(null);
  const card = (choice, hint) => html`
    <${Card} key=${choice} title=${t(`membership.${choice}`)}><p>${hint}</p>
      <div><button class="button" onClick=${() => setDialog(choice)}>${t(`membership.${choice}`)}</button></div><//>`;
  const joinHint = state === "split" ? "membership.join_split_hint" : "membership.join_hint";
  const aloneHint = ALONE_HINTS[state] ?? "membership.alone_hint";
  // Unless the other group is waiting for this box, leaving its own is rarely what the owner wants.
  const stay = state === "split" && html`<${KeepGroup} key="stay" others=${named(otherGroup)} />`;
  const cards = html`
    ${!hasRole && stay}
    ${choices.includes("join_again") && card("join_again", t(joinHint, named(otherGroup)))}
    ${hasRole && stay}
    ${choices.includes("go_on_alone") && card("go_on_alone", t(aloneHint))}
    ${choices.includes("set_up_again") && isAppliance && html`<${SetUpAgain} key="again" />`}`;
  // A join may never end, so the choices stay within reach.
  const folded = html`<details><summary>${t("membership.other_choices")}</summary>
    <div class="stack">${cards}</div></details>`;
  return html`
    ${isJoining && choices.length > 0 ? folded : cards}
    ${
      dialog === "join_again" &&
      html`<${JoinDialog} key="join" hasRole=${hasRole}
      close=${close} joined=${joined} />`
    }
    ${
      dialog === "go_on_alone" &&
      html`<${AloneDialog} key="alone" isSplit=${state === "split"}
      close=${close} reload=${reload} />`
    }`;
}

const KeepGroup = ({ others }) => html`
  <${Card} title=${t("membership.keep_group")}><p>${t("membership.keep_group_hint", others)}</p><//>`;

const SetUpAgain = () => html`
  <${Card} title=${t("setup.again")}><p>${t("membership.again_hint")}</p>
    <div><a class="button" href="/maintenance/again">${t("setup.again")}</a></div><//>`;

function JoinDialog({ hasRole, close, joined }) {
  const submit = async ({ invitation, password }) => {
    await change("JoinClusterAgain", { invitation: invitation.trim() || undefined }, {}, password);
    user.inCluster = true; // for the navigation
    joined();
  };
  const hint = t(hasRole ? "membership.invitation_optional" : "membership.invitation_hint");
  return html`
    <${FormDialog} title=${t("membership.join_again")} action=${t("membership.join_again")}
      close=${close} submit=${submit}>
      <p>${t("membership.join_files")}</p><p>${t("membership.join_rights")}</p>
      <${Field} label=${t("invite.copy")} hint=${hint} name="invitation"
        required=${!hasRole} autofocus=${!hasRole} ...${VERBATIM} />
      <${Password} autofocus=${hasRole} /><//>`;
}

function AloneDialog({ isSplit, close, reload }) {
  const preview = useQuery(() => read("PreviewGoingOnAlone"), []);
  const submit = ({ password }) => change("GoOnAlone", undefined, {}, password);
  const title = t("membership.go_on_alone");
  return html`
    <${FormDialog} title=${title} action=${title} danger disabled=${!preview.data}
      close=${close} submit=${submit} reload=${reload}>
      <${QueryResult} result=${preview}>${(found) => html`<${OwnCopy} found=${found} isSplit=${isSplit} />`}<//>
      <${Password} /><//>`;
}

/** What the box would serve alone, from a response of PreviewGoingOnAlone. */
function OwnCopy({ found, isSplit }) {
  if (found.setAsideOn) {
    return html`<div class="stack">
      <${Notice} kind="warn">${t("alone.set_aside", { when: dateTime(found.setAsideOn) })}<//>
      <p>${t("alone.set_aside_rights")}</p><p>${t("alone.one_copy")}</p></div>`;
  }
  const { asOf, files, filesChecked, filesLacking, bucketsLacking, clusterFiles } = found;
  const isCounted = filesChecked >= files;
  const sentences = [t("alone.files", { n: files })];
  if (!isCounted) sentences.push(t("alone.checked", { n: filesChecked }));
  if (filesLacking > 0) sentences.push(t("alone.lacking", { n: filesLacking }));
  else if (files > 0) sentences.push(t(isCounted ? "alone.complete" : "alone.checked_complete"));
  if (bucketsLacking.length > 0) {
    const names = sanitizeName(bucketsLacking.join(", "));
    sentences.push(t("alone.buckets_lacking", { n: bucketsLacking.length, names }));
  }
  if (clusterFiles !== null) sentences.push(t("alone.cluster_files", { n: clusterFiles }));
  const lacksFiles = filesLacking > 0 || bucketsLacking.length > 0 || clusterFiles > files;
  const dated = asOf ? t("alone.as_of", { when: dateTime(asOf) }) : t("alone.undated");
  return html`<div class="stack">
    <${Notice} kind=${lacksFiles ? "warn" : ""}>${sentences.join(" ")}<//>
    <p>${isSplit ? t("alone.split") : `${dated} ${t("alone.rights")}`}</p>
    <p>${t("alone.one_copy")}</p></div>`;
}

function SetAside({ rows: { name, date }, reload }) {
  const [isImporting, setImporting] = useState(false);
  const when = date ? dateTime(date) : name;
  const remove = ({ password }) => change("DeleteSetAsideRows", { name }, {}, password);
  return html`
    <${Card} title=${t("set_aside.title", { when })}><p>${t("set_aside.hint")}</p>
      <div class="row">
        <button class="button primary" onClick=${() => setImporting(true)}>${t("set_aside.import")}</button>
        <${DialogButton} label=${t("delete")} title=${t("set_aside.delete_title")} danger
          submit=${remove} reload=${reload} success=${t("set_aside.deleted")}>
          <p>${t("set_aside.delete_hint", { when })}</p>
          <p><strong>${t("trouble.final")}</strong></p><${Password} /><//></div>
      ${
        isImporting &&
        html`<${SetAsideImportDialog} name=${name} close=${() => setImporting(false)}
        started=${() => go("buckets", "transfer")} />`
      }<//>`;
}
