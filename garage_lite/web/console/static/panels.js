// The panels, keyed by the first segment of their route, in the order of the navigation.
//
// A panel module exports `Panel({parts, query})`, sets its title with <Title>, and is loaded on
// first use.
import { loadPanelTexts } from "./texts.js";

const withTexts = async (module) => (await Promise.all([module, loadPanelTexts()]))[0];

export const PANELS = {
  overview: { load: () => import("./panels/overview.js"), icon: "home" },
  buckets: { load: () => withTexts(import("./panels/buckets.js")), icon: "bucket", members: true },
  keys: { load: () => withTexts(import("./panels/keys.js")), icon: "key", members: true, needsQuorum: true },
  accounts: { load: () => withTexts(import("./panels/accounts.js")), icon: "person", needsQuorum: true },
  nodes: { load: () => withTexts(import("./panels/nodes.js")), icon: "nodes" },
  settings: { load: () => withTexts(import("./panels/settings.js")), icon: "settings", members: true },
};
