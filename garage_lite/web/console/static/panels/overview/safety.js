// "Are my files safe?": the answer, the last backup, the number of copies, and the problems.
//
// The answer names no cause, so that each cause is on the page only once, as a problem.
import {
  durabilityText,
  isMissed,
  isUnsettled,
  lacksCopies,
  membershipSummary,
} from "../../cluster.js";
import { Icon } from "../../parts/icon.js";
import { Job } from "../../parts/job.js";
import { ErrorNotice, Tag } from "../../parts/status.js";
import { to } from "../../router.js";
import { dateTime, relative, t } from "../../texts.js";
import { html } from "../../view.js";
import { hasBackup } from "../settings/backup/second-copy.js";
import { progressOf, titleOf } from "../settings/backup/summary.js";
import { problemsOf, STALLED_NOTICES } from "./problem-list.js";
import { Problem } from "./problem.js";

/** Return {kind, title, text}, of which the text is optional. `facts` are those of `problemsOf`. */
function answerOf(facts, problems) {
  const { health, current, nodes, membership, failsReads } = facts;
  const { safety, notices, durability } = current;
  const answer = (kind, title) => ({ kind, title: t(title) });
  if (facts.isStale) return { ...answer("warn", "health.unknown"), text: t("health.unknown_text") };
  if (isUnsettled(membership)) return membershipSummary(membership);
  if (!health.partitions) return answer("warn", "health.new");
  if (safety.readable && !safety.writable && !failsReads) return answer("bad", "health.read_only");
  if (health.status === "unavailable" || failsReads || !safety.readable)
    return answer("bad", "health.bad");
  if (nodes.some(isMissed)) return answer("warn", "health.degraded");

  const kinds = notices.map(({ kind }) => kind);
  const isStalled = kinds.some((kind) => STALLED_NOTICES.includes(kind));
  const isTroubled = current.troubles.length > 0 || current.zoneWarnings.length > 0 || isStalled;
  if (isTroubled) return answer("warn", "health.troubled");
  if (kinds.some((kind) => kind !== "checking")) return answer("warn", "health.copying");
  const isBackedUp = !facts.backupError && hasBackup(facts.backups, facts.places);
  const needsBackup = durability.copies <= 1;
  if (kinds.length || (needsBackup && isBackedUp === undefined))
    return answer("warn", "health.checking");
  if (needsBackup && !isBackedUp) return answer("warn", "health.one_copy");
  if (problems.some(({ isAdvice }) => !isAdvice)) return answer("warn", "health.troubled");
  return answer("good", "health.good");
}

export function Safety({ facts, reload }) {
  const problems = problemsOf(facts);
  const { kind, title, text } = answerOf(facts, problems);
  const mustChoose = isUnsettled(facts.membership);
  const choose = html`<div>
    <a class="button primary" href=${to("nodes", "membership")}>${t("membership.see")}</a></div>`;
  const row = (problem) =>
    html`<${Problem} key=${problem.key} problem=${problem} reload=${reload} />`;
  return html`<section class="card stack safety">
    <h2>${t("health.title")}</h2>
    <div class="health ${kind}"><${Icon} name=${kind === "good" ? "good" : "warn"} />
      <div class="stack tight grow">
        <div role="status"><h3>${title}</h3>${text && html`<p>${text}</p>`}</div>${mustChoose && choose}</div></div>
    ${problems.length > 0 && html`<div class="problems">${problems.map(row)}</div>`}
    ${!mustChoose && facts.health.partitions > 0 && html`<${Protection} ...${facts} />`}</section>`;
}

/** A destination whose last run failed may have lost its backup, so it does not count as a copy. */
const withoutFailed = (status) =>
  status && { ...status, destinations: status.destinations.filter(({ lastError }) => !lastError) };

function Protection({ backups, backupError, places, current, isStale }) {
  const lastBackups = backups && html`<${LastBackups} status=${backups} places=${places} />`;
  const error = backupError && !isStale && html`<${ErrorNotice} error=${backupError} />`;
  return html`<dl class="grid protection">
    <div><dt>${t("safety.last_backup")}</dt><dd class="stack tight">${error || lastBackups}</dd></div>
    <div><dt>${t("safety.copies")}</dt>
      <dd><${Copies} current=${current} isBackedUp=${hasBackup(withoutFailed(backups), places)} /></dd></div></dl>`;
}

const ageText = ({ ageSeconds }) =>
  ageSeconds < 60
    ? t("safety.just_now")
    : relative(-ageSeconds).replace(/^./, (first) => first.toUpperCase());

function LastBackups({ status: { destinations, lastGood }, places }) {
  const made = (good) =>
    good
      ? html`<strong title=${dateTime(good.madeAt)}>${ageText(good)}</strong>`
      : html`<strong>${t("safety.none")}</strong>`;
  if (!destinations.length) return html`<p>${made(lastGood)}</p>`;
  const age = (destination) => destination.lastGood?.ageSeconds ?? Number.MAX_SAFE_INTEGER;
  const newestFirst = [...destinations].sort((a, b) => age(a) - age(b));
  return newestFirst.map(
    (each) => html`<div key=${each.destination}>
      <p>${made(each.lastGood)}${" "}
        ${each.state === "paused" && html`<${Tag} kind="warn">${t("backup.paused")}<//>`}</p>
      <p class="small-text"><a href=${to("settings")}>${titleOf(each, places[each.destination])}</a></p>
      <${Job} progress=${progressOf(each)} /></div>`,
  );
}

function Copies({ current, isBackedUp }) {
  const { durability, safety } = current;
  const isShort = safety.leastCopies < safety.copies;
  const count = isShort
    ? t("safety.available", { least: safety.leastCopies, n: safety.copies })
    : t(isBackedUp ? "safety.with_backup" : "safety.count", { n: durability.copies });
  const survival = durability.copies > 1 && durabilityText(durability, lacksCopies(current));
  return html`<p><strong>${count}</strong></p>${survival && html`<p class="soft small-text">${survival}</p>`}`;
}
