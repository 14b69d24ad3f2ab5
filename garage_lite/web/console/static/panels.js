// The panels, keyed by the first segment of their route.
//
// A panel module exports `Panel({parts, query})` and sets its title with <Title>.
import { lazy, withTexts } from "./parts/lazy.js";
import { Spinner } from "./parts/status.js";
import { isReadOnly, user } from "./user.js";

const panel = (icon, load, more) => ({ icon, Panel: lazy(load, "Panel", Spinner), ...more });

export const PANELS = {
  buckets: panel("folder", () => import("./panels/buckets.js"), { members: true }),
  overview: panel("shield", () => withTexts(import("./panels/overview.js"))),
  keys: panel("phone", () => withTexts(import("./panels/keys.js")), {
    members: true,
    needsQuorum: true,
  }),
  accounts: panel("person", () => withTexts(import("./panels/accounts.js")), { needsQuorum: true }),
  nodes: panel("nodes", () => withTexts(import("./panels/nodes.js"))),
  settings: panel("settings", () => withTexts(import("./panels/settings.js")), { members: true }),
  advanced: panel("more", () => withTexts(import("./panels/advanced.js"))),
};

/** Return the names of the user's panels. Without a quorum, only the box's own administrator has
 * more than the files. */
export const offeredPanels = () =>
  Object.keys(PANELS).filter((name) => {
    if (isReadOnly()) return name === "buckets" || (!user.account && !PANELS[name].needsQuorum);
    return user.administrator || PANELS[name].members;
  });
