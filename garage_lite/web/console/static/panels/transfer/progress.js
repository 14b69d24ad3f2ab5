// The progress of a running import or mirror, and the objects that it could not copy.
import { bytes, inMinutes, rate, sanitizeName, serverText, t } from "../../texts.js";
import { html } from "../../view.js";

/** Return a message of a report. Flags of the command line are named as the import dialog labels them. */
export const reportText = (message) => sanitizeName(serverText(message)).replace(/ --(versions|overwrite|ignore-etags|check|separate)\.$/,
  (_, flag) => ` ${t("transfer.option", { name: t(`transfer.${flag.replace("-", "_")}`) })}.`);

/** Return the `progress` of a `Job`. */
export function progressOf({ counts, bytesPerSecond, secondsLeft, retrying }) {
  const { done, doneBytes, total, totalBytes } = counts;
  const share = totalBytes ? doneBytes / totalBytes : total ? done / total : 0;
  const parts = [
    total === null ? `${t("contents.objects", { n: done })} · ${bytes(doneBytes)}`
      : t("transfer.progress", { done, total, size: bytes(doneBytes), whole: bytes(totalBytes) }),
    bytesPerSecond > 0 && rate(bytesPerSecond),
    secondsLeft > 0 && t("transfer.time_left", { time: inMinutes(secondsLeft) }),
  ];
  const warning = retrying && t("transfer.retrying", { why: retrying });
  return { label: t("transfer.state_running"), share, text: parts.filter(Boolean).join(" · "), warning };
}

export const Totals = ({ counts }) => html`<p>${t("transfer.totals", {
  copied: counts.copied, size: bytes(counts.copiedBytes), unchanged: counts.unchanged, missed: counts.failed + counts.conflicts,
})}</p>`;

/** `total` counts all objects of this kind, of which `findings` may be only the first. */
export const Findings = ({ title, findings, total = 0 }) => findings.length > 0 && html`
  <div class="stack tight"><h4>${title}</h4>
    ${findings.map(({ bucket, key, message, count = 1 }) => html`<p class="small-text">
      <span class="mono">${sanitizeName(bucket ? `${bucket}/${key}` : key)}</span>${count > 1 && ` ${t("transfer.more", { n: count - 1 })}`}<br />${reportText(message)}</p>`)}
    ${total > findings.length && html`<p class="soft small-text">${t("transfer.more", { n: total - findings.length })}</p>`}</div>`;
