// A device's or a person's deletions and overwrites for each day, as the choice of the first bad day.
import { ProgressBar } from "../../../parts/status.js";
import { date, dateTime, t } from "../../../texts.js";
import { html } from "../../../view.js";

/** An alert can begin a moment before its first change, and is then one choice with its day. */
function startOf(day, alertTime) {
  const isAlertDay = alertTime && date(alertTime) === date(day.since);
  return isAlertDay && Date.parse(alertTime) < Date.parse(day.since) ? alertTime : day.since;
}

/** Return a report's days, newest first. After an Undo, only the earlier changes are left to choose. */
function rowsOf({ days, preview }, alertTime) {
  const rows = days.map((day) => ({
    since: startOf(day, alertTime),
    // A date without a time would be read as UTC.
    label: date(`${day.date}T12:00`),
    count: preview ? day.deleted + day.replaced : day.undecided,
    text: preview ? t("undo.day", day) : t("undo.day_left", { n: day.undecided }),
  }));
  return rows.filter(({ count }) => count > 0).reverse();
}

/** `job` has the days, and `time` is chosen. `alertTime` adds the start of an alert as a choice. */
export function Days({ job, time, alertTime, choose }) {
  const rows = rowsOf(job, alertTime);
  if (!rows.length) return null;
  const largest = Math.max(...rows.map(({ count }) => count));
  const radio = (since) => html`
    <input type="radio" name="day" checked=${since === time} onChange=${() => choose(since)} />`;
  const isIncluded = (since) => Date.parse(since) >= Date.parse(time);
  const row = ({ since, label, count, text }) => html`
    <label key=${since} class="check ${isIncluded(since) ? "included" : ""}">${radio(since)}
      <span class="day"><strong>${label}</strong><span>${text}</span>
        <span aria-hidden="true"><${ProgressBar} value=${count / largest} /></span></span></label>`;
  const offersAlert = alertTime && job.preview && rows.every(({ since }) => since !== alertTime);
  const ofAlert = () => html`<label class="check">${radio(alertTime)}
    <span>${t("undo.from_alert", { when: dateTime(alertTime) })}</span></label>`;
  return html`<fieldset><legend>${t("undo.first_day")}</legend>
    <p class="hint">${t("undo.first_day_hint")}</p>
    <div class="undo-days">${offersAlert && ofAlert()}${rows.map(row)}</div></fieldset>`;
}
