// The short dates of the file list, in the user's time zone. `now` is a time in milliseconds.
import { clock, locale, t } from "../../../texts.js";

const DAY_MS = 86_400_000;
/** Creating a formatter is slower than formatting a hundred dates. */
const formats = new Map();

function format(time, options) {
  const name = JSON.stringify([locale(), options]);
  if (!formats.has(name)) formats.set(name, new Intl.DateTimeFormat(locale(), options));
  return formats.get(name).format(time);
}

/** Return the start of the day that contains a time. */
export const dayOf = (time) => new Date(time).setHours(0, 0, 0, 0);

/** Rounded, because a day on which the clocks change has 23 or 25 hours. */
const daysAgo = (time, now) => Math.round((dayOf(now) - dayOf(time)) / DAY_MS);

const yearUnlessCurrent = (time, now) =>
  new Date(time).getFullYear() === new Date(now).getFullYear() ? {} : { year: "numeric" };

/** "17 Dec", or "3 Mar 2026" in another year. */
export const dayAndMonth = (time, now) =>
  format(time, { day: "numeric", month: "short", ...yearUnlessCurrent(time, now) });

/** "Today, 07:40", "Yesterday", or else like `dayAndMonth`. */
export function shortDate(time, now) {
  const days = daysAgo(time, now);
  if (days === 0) return t("browser.today_at", { time: clock(time) });
  return days === 1 ? t("browser.yesterday") : dayAndMonth(time, now);
}

/** "Today", "Yesterday" or "Tuesday 14 July". */
export function dayHeading(time, now) {
  const days = daysAgo(time, now);
  if (days === 0 || days === 1) return t(days ? "browser.yesterday" : "browser.today");
  const year = yearUnlessCurrent(time, now);
  return format(time, { weekday: "long", day: "numeric", month: "long", ...year });
}
