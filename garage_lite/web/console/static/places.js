// The user's places: the spaces and shared folders that the sidebar lists (handlers/places.py).
import { request, useQuery } from "./api.js";
import { to } from "./router.js";
import { sanitizeName, t } from "./texts.js";
import { useRef } from "./view.js";

const SECONDS = 60;

/**
 * Return {places, hasMore, space}, with the place of the bucket `openId` if one is open. They are
 * read again when `page` changes. Until then, and after an error, the last ones stay.
 */
export function usePlaces(openId, page) {
  const fetchPlaces = (signal) => request("/api/places", { query: { bucket: openId }, signal });
  const { data } = useQuery(fetchPlaces, [openId, page], SECONDS);
  const last = useRef({ places: [], hasMore: false, space: null });
  last.current = data ?? last.current;
  return last.current;
}

export const placeName = ({ folder, name, isOwn }) =>
  isOwn ? t("files.own") : sanitizeName(folder.split("/").at(-2) ?? name);

/** `view` is "files" or "deleted". */
export const placeAddress = ({ id, folder }, view = "files") =>
  to("buckets", id, view, { at: folder });

/** Return the innermost place that contains a folder of a bucket, if there is one. */
export const placeOf = (places, bucketId, at) =>
  places
    .filter(({ id, folder }) => id === bucketId && at.startsWith(folder))
    .sort((a, b) => b.folder.length - a.folder.length)[0];
