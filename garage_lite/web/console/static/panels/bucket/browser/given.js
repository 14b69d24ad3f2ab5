// The folders that were given to a member, and the way back to them from an address outside them.
import { ErrorNotice, Notice } from "../../../parts/status.js";
import { to } from "../../../router.js";
import { sanitizeName, t } from "../../../texts.js";
import { html, useEffect } from "../../../view.js";
import { nameOf } from "../name.js";

const LINKS_MAX = 20;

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
  const { folders } = bucket.member;
  const link = ({ folder }) => html`<li key=${folder}>
    <a href=${to("buckets", bucket.id, "files", { at: folder })}>
      ${nameOf(bucket)}/${sanitizeName(folder.slice(0, -1))}</a></li>`;
  return html`<${Notice} kind="warn"><p>${t("browser.not_given")}</p>
    <ul class="names">${(folders.length > LINKS_MAX ? [{ folder: "" }] : folders).map(link)}</ul><//>`;
}
