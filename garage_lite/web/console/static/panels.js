// Every panel: by the first part of its address, the file that has it and where it is listed.
// A panel exports `Panel({parts, query})`, sets its title by <Title>, and is loaded when first seen.

export const PANELS = {
  overview: { load: () => import("./panels/overview.js"), icon: "home" },
  buckets: { load: () => import("./panels/buckets.js"), icon: "bucket" },
  keys: { load: () => import("./panels/keys.js"), icon: "key" },
  nodes: { load: () => import("./panels/nodes.js"), icon: "nodes" },
  settings: { load: () => import("./panels/settings.js"), icon: "settings" },
};
export const DEFAULT_PANEL = "overview";
