// The card in the sidebar: an administrator's last backup and free space, or a member's quota.
import { hasBackup, useDisks } from "../panels/settings/backup/second-copy.js";
import { Icon } from "../parts/icon.js";
import { ProgressBar } from "../parts/status.js";
import { to } from "../router.js";
import { bytes, percent, relative, t } from "../texts.js";
import { user } from "../user.js";
import { html } from "../view.js";

/** Return {text, isGood} for a response of GetBackupStatus. */
function backupSummary(status, disks) {
  const { lastGood, destinations, inNoBackup } = status;
  if (!lastGood) return { text: t("shell.card_no_backup"), isGood: false };
  const age = lastGood.ageSeconds;
  const when = age < 60 ? t("shell.card_just_now") : relative(-age);
  const text = t(inNoBackup.length ? "shell.card_partly" : "shell.card_backed_up", { when });
  const isKeptUp = !destinations.some((each) => each.isOverdue || each.lastError);
  return { text, isGood: isKeptUp && hasBackup(status, disks) };
}

/** `space` is {free, usedShare}, or null if that is unknown or a member has no quota. */
export function StorageCard({ space, status }) {
  const disks = useDisks(status);
  const backup = status && backupSummary(status, disks);
  if (!backup && !space) return null;
  const address = user.administrator ? to("overview") : to("buckets", "space");
  return html`<a class="storage-card sidebar-only" href=${address}>
    ${
      backup &&
      html`<strong class=${backup.isGood ? "good" : "warn"}>
        <${Icon} name=${backup.isGood ? "shield" : "warn"} />${backup.text}</strong>`
    }
    ${space && html`<${FreeSpace} ...${space} />`}</a>`;
}

function FreeSpace({ free, usedShare }) {
  const kind = usedShare >= 0.95 ? "bad" : usedShare >= 0.85 ? "warn" : "";
  const label = t("shell.card_used", { share: percent(usedShare) });
  return html`<span aria-hidden="true" title=${label}>
      <${ProgressBar} value=${usedShare} kind=${kind} label=${label} /></span>
    <span class="soft">${t("shell.card_free", { size: bytes(free) })}</span>`;
}
