// The tabs of a bucket that the user may open.
import { isReadOnly } from "../../user.js";

export function tabsOf({ member }) {
  if (isReadOnly()) return ["files"];
  if (!member) return ["files", "access", "website", "settings"];
  return ["files", member.website && "website", member.owner && "settings"].filter(Boolean);
}

/** Return the tab to which "Bucket settings" leads, if the user has any besides the files. */
export const settingsTabOf = (bucket) => tabsOf(bucket).slice(1).at(-1);
