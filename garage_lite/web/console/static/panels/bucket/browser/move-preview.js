// What the node says about a move or copy before it starts: obstacles, and changes of access.
import { LeftBehind, partiesText, Problems } from "../../../parts/folder-job.js";
import { Notice } from "../../../parts/status.js";
import { sanitizeName, t } from "../../../texts.js";
import { html } from "../../../view.js";

const hasDoubts = (found) => Object.keys(found.doubts).length > 0;

/** Whether the user has to see the preview before the job starts. */
export const needsConsent = (found) =>
  found.failed > 0 ||
  found.merges ||
  found.devices.length > 0 ||
  found.leftBehind?.readers.length > 0 ||
  found.versionsStay > 0 ||
  found.partlyCompared ||
  isBlocked(found) ||
  hasDoubts(found) ||
  ["gains", "gainsWriting", "loses", "losesWriting", "stays", "lowered", "mentions"].some(
    (name) => found[name].length,
  );

/** Whether the job can't start, or could not handle any file. */
export const isBlocked = (found) =>
  found.overQuota || !found.mayDecide || (found.complete && found.failed > 0 && !found.files);

/** Return the fields with which the user accepts what the preview says. */
export const consentTo = (found, access = "ends") => ({
  skip: found.failed > 0,
  access: hasDoubts(found) ? access : undefined,
});

const mentionText = ({ kind, name }) =>
  t(`folders.mention_${kind}`) + (name ? ` (${sanitizeName(name)})` : "");

function Mentions({ mentions, ofTarget }) {
  const names = mentions.filter((each) => each.ofTarget === ofTarget).map(mentionText);
  const text = ofTarget ? "folders.mentions_new" : "folders.mentions_old";
  return (
    names.length > 0 && html`<${Notice} kind="warn">${t(text, { names: names.join(", ") })}<//>`
  );
}

export const Named = ({ text, parties = [], kind = "warn" }) =>
  parties.length > 0 &&
  html`<${Notice} kind=${kind}>${t(text, { names: partiesText(parties) })}<//>`;

function Doubts({ doubts, mayDecide }) {
  if (!mayDecide)
    return html`<${Named} kind="bad" text="folders.blocked" parties=${Object.values(doubts).flat()} />`;
  const choice = (value) => html`<label class="check">
    <input type="radio" name="access" value=${value} required />${t(`folders.choose_${value}`)}</label>`;
  return html`
    <${Named} text="folders.doubt_unsupported" parties=${doubts.unsupported} />
    <${Named} text="folders.doubt_beyond_rights" parties=${doubts.beyond_rights} />
    ${
      doubts.merge &&
      html`<fieldset class="stack tight">
      <legend>${t("folders.doubt_merge", { names: partiesText(doubts.merge) })}</legend>
      ${choice("follows")}${choice("ends")}</fieldset>`
    }`;
}

export function MovePreview({ found, verb }) {
  const { failed, versionsStay } = found;
  const loses = found.leftBehind?.readers.length ? "folders.loses_there" : "folders.loses";
  return html`
    <${Named} text="folders.devices" parties=${found.devices} />
    ${found.overQuota && html`<${Notice} kind="bad">${t("folders.over_quota")}<//>`}
    ${
      failed > 0 &&
      html`<${Notice} kind="bad">${t(`folders.${verb}_obstacles`, { n: failed })}<//><${Problems} ...${found} />`
    }
    ${found.merges && html`<${Notice} kind="warn">${t("folders.merges")}<//>`}
    <${Named} text="folders.gains" parties=${found.gains} />
    <${Named} text=${loses} parties=${found.loses} />
    <${Named} text="folders.gains_writing" parties=${found.gainsWriting} />
    <${Named} text="folders.loses_writing" parties=${found.losesWriting} />
    <${LeftBehind} ...${found} />
    <${Named} text="folders.access_stays" parties=${found.stays} />
    <${Named} text="folders.access_lowered" parties=${found.lowered} />
    <${Named} text="folders.follows" parties=${found.follows} kind="" />
    <${Doubts} ...${found} />
    <${Mentions} mentions=${found.mentions} ofTarget=${false} />
    <${Mentions} mentions=${found.mentions} ofTarget />
    ${versionsStay > 0 && html`<${Notice} kind="warn">${t("folders.versions_stay", { n: versionsStay })}<//>`}
    ${found.partlyCompared && html`<p class="hint">${t("folders.partly_compared")}</p>`}
    ${!found.complete && html`<p class="hint">${t("folders.partly_checked")}</p>`}`;
}
