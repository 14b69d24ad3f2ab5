// The marks of files and folders that have a share link, or that a member has been given.
//
// Only an administrator is told about members, and a member only about the member's own links.
import { request, useQuery } from "../../../api.js";
import { Icon } from "../../../parts/icon.js";
import { sanitizeName, t } from "../../../texts.js";
import { isReadOnly } from "../../../user.js";
import { html, useMemo } from "../../../view.js";
import { dayAndMonth } from "./dates.js";

/** Return {shares, reload}. `shares` has a list for each key, of {person} or of links. */
export function useShares(bucket) {
  const hasLinks = Boolean(bucket.publicRoutes?.includes("shareLinks")) && !isReadOnly();
  const fetchLinks = (signal) =>
    hasLinks ? request("/api/links", { query: { bucket: bucket.id }, signal }) : [];
  // Without the links, the files are still listed. The page of the links shows the error.
  const { data: links, reload } = useQuery(fetchLinks, [bucket.id, hasLinks]);
  const shares = useMemo(() => {
    const found = new Map();
    const add = (key, share) => found.set(key, [...(found.get(key) ?? []), share]);
    for (const { name, folders } of bucket.accounts ?? [])
      for (const folder of folders) add(folder, { person: sanitizeName(name) });
    for (const link of links ?? [])
      if (!link.suspended && link.hasFile !== false) add(link.file, link);
    return found;
  }, [bucket.accounts, links]);
  return { shares, reload };
}

/** Return the shares of a folder, with those of the folders above that open it too. */
export const sharesReaching = (shares, folder) =>
  [...shares].flatMap(([key, list]) => {
    const isAbove = /(^|\/)$/.test(key) && folder.startsWith(key);
    return isAbove ? list.filter(({ kind }) => kind !== "upload" || key === folder) : [];
  });

export function SharingMark({ shares = [] }) {
  const people = [...new Set(shares.flatMap(({ person }) => person ?? []))].join(", ");
  const links = shares.filter(({ person }) => !person);
  const reading = links.filter(({ kind }) => kind !== "upload");
  const until = Math.max(...(reading.length ? reading : links).map((link) => link.until));
  const linkText = reading.length ? "browser.link_until" : "browser.collects_until";
  const mark = (icon, text) => html`<span class="mark" title=${text}>
    <${Icon} name=${icon} /><span class="one-line">${text}</span></span>`;
  return html`${people && mark("person", t("browser.shared_with", { names: people }))}
    ${links.length > 0 && mark("share", t(linkText, { date: dayAndMonth(until, Date.now()) }))}`;
}
