// The panels, keyed by the first segment of their route, in the order of the navigation.
//
// A panel module exports `Panel({parts, query})`, sets its title with <Title>, and is loaded on
// first use.

export const PANELS = {
  overview: { load: () => import("./panels/overview.js"), icon: "home" },
  buckets: { load: () => import("./panels/buckets.js"), icon: "bucket" },
  keys: { load: () => import("./panels/keys.js"), icon: "key" },
  nodes: { load: () => import("./panels/nodes.js"), icon: "nodes" },
  settings: { load: () => import("./panels/settings.js"), icon: "settings" },
};
export const DEFAULT_PANEL = "overview";
