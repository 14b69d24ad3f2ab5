// Routing by URL fragment. `#/buckets/ab12/files?at=photos/` is parsed into {parts: ["buckets",
// "ab12", "files"], query: URLSearchParams}.
import { useEvent } from "./events.js";
import { useState } from "./view.js";

export function parseRoute(hash = location.hash) {
  const [path, query = ""] = hash.replace(/^#\/?/, "").split("?", 2);
  const parts = path.split("/").filter(Boolean).map(decoded);
  return { parts, query: new URLSearchParams(query) };
}

function decoded(part) {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}

/** Return the URL of a route, for example `to("buckets", id, {at: "photos/"})`. */
export function to(...parts) {
  const query = typeof parts.at(-1) === "object" ? parts.pop() : {};
  const path = parts.map(encodeURIComponent).join("/");
  const params = new URLSearchParams(Object.entries(query).filter(([, value]) => value));
  return `#/${path}${params.size ? `?${params}` : ""}`;
}

/** Navigate to a route, as if the user had followed a link. */
export const go = (...parts) => location.assign(to(...parts));

/** Return the current route, and render again after each navigation. */
export function useRoute() {
  const [route, setRoute] = useState(parseRoute);
  useEvent("hashchange", () => setRoute(parseRoute()));
  return route;
}
