// Where one is: the address after `#`, taken apart. `#/buckets/ab12/files?at=photos/` is
// {parts: ["buckets", "ab12", "files"], query: URLSearchParams}.
import { useEffect, useState } from "./view.js";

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

/** The address of a place: `to("buckets", id, {at: "photos/"})`. */
export function to(...parts) {
  const query = typeof parts.at(-1) === "object" ? parts.pop() : {};
  const path = parts.map(encodeURIComponent).join("/");
  const params = new URLSearchParams(Object.entries(query).filter(([, value]) => value));
  return `#/${path}${params.size ? `?${params}` : ""}`;
}

/** Go there, as if a link had been followed. */
export const go = (...parts) => location.assign(to(...parts));

/** Where one is, now and after each move. */
export function useRoute() {
  const [route, setRoute] = useState(parseRoute);
  useEffect(() => {
    const moved = () => setRoute(parseRoute());
    addEventListener("hashchange", moved);
    return () => removeEventListener("hashchange", moved);
  }, []);
  return route;
}
