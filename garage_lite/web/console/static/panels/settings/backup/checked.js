// How much of a backup the daily check has read, and since when.
import { bytes, date, percent, t } from "../../../texts.js";
import { html } from "../../../view.js";

export function Checked({ check }) {
  if (!check) return null;
  const { checkedBytes, totalBytes, startedAt, lastCompletedAt, passDays } = check;
  const share = Math.floor((1000 * checkedBytes) / totalBytes) / 1000;
  const sentences = [
    checkedBytes < totalBytes &&
      t("destination.checked_part", {
        share: percent(Math.min(share, 0.99)),
        size: bytes(totalBytes),
        since: date(startedAt),
        days: passDays,
      }),
    lastCompletedAt && t("destination.checked_all", { when: date(lastCompletedAt) }),
  ];
  return html`<p class="soft small-text">${sentences.filter(Boolean).join(" ")}</p>`;
}
