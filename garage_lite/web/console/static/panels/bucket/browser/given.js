// The folders that were given to a member, and the way back to them from an address outside them.
import { ErrorNotice, Notice } from "../../../parts/status.js";
import { to } from "../../../router.js";
import { t } from "../../../texts.js";
import { html, useEffect } from "../../../view.js";

/** Whether a file or folder is in one of the user's folders, and not only on the way to one. */
export const isGiven = ({ member }, key) =>
  !member || member.folders.some(({ folder }) => key.startsWith(folder));

/** Whether listing `at` failed because the folder is not, or no longer, the member's. */
export const isLost = (bucket, at, error) => error?.status === 403 && !isGiven(bucket, at);

/** The error of a listing. `reloadBucket` fetches the member's present folders. */
export function ListingError({ bucket, at, list: { error, reload }, reloadBucket }) {
  const isRefused = error?.status === 403;
  useEffect(() => void (isRefused && reloadBucket()), [isRefused, at]);
  if (!isLost(bucket, at, error)) return html`<${ErrorNotice} error=${error} reload=${reload} />`;
  const back = html`<a class="button small" href=${to("buckets")}>${t("files.all")}</a>`;
  return html`<${Notice} kind="warn" action=${back}>${t("browser.not_given")}<//>`;
}
