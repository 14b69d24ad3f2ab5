// Loads a folder in the wanted order. The node returns the first entries of one stretch at a time,
// which are merged here by their rank. With its file index, one stretch is usually the whole folder.
import { request } from "../../../api.js";
import { sanitizeName } from "../../../texts.js";
import { useEffect, useRef, useState } from "../../../view.js";

const PAGE = 200;
export const TYPING_MS = 250;

export const isFolder = (key) => key.endsWith("/");

/** Return the last part of a key, with the slash if it is a folder. */
export const baseName = (key) => key.match(/[^/]*\/?$/)[0];

export const parentOf = (key) => key.slice(0, key.length - baseName(key).length);

/** Return the name to show in the folder `at`. A search result also has the path of its subfolder. */
export const labelOf = (key, at) => sanitizeName(key.slice(at.length).replace(/\/$/, "")) || "/";

const byRank = (a, b) => (a.rank < b.rank ? -1 : a.rank > b.rank ? 1 : 0);

/**
 * Read the folder once for the entries that follow `earlier`. `report` gets each partial result.
 * A result is {entries, total, read}, where `total` also counts entries that were not kept.
 */
async function readOnce({ path, query, join }, earlier, signal, report) {
  const last = earlier.at(-1);
  const after = last ? { afterRank: last.rank } : { screen: 1 };
  if (last && !join) after.afterName = last.key.slice(query.folder.length);
  const result = { read: 0 };
  let [best, parts, found, limit] = [[], [], 0, Infinity];
  let from;
  do {
    const stretch = await request(path, {
      query: { hideSystem: 1, ...query, ...after, from },
      signal,
    });
    if (stretch.restarted) [best, found, limit, result.read] = [[], 0, Infinity, 0];
    limit = Math.min(limit, stretch.limit);
    // A search can find a folder again after a subfolder that it skipped.
    const known = new Set(best.map(({ key }) => key));
    const fresh = stretch.entries.filter(({ key }) => !known.has(key));
    best = [...best, ...fresh].sort(byRank).slice(0, limit); // stable: ties stay in key order
    parts = join?.(parts, stretch) ?? [];
    const joined = parts.filter(({ rank, isHidden }) => !isHidden && (!last || rank > last.rank));
    found += stretch.found - (stretch.entries.length - fresh.length);
    result.entries = [...earlier, ...[...best, ...joined].sort(byRank).slice(0, limit)];
    result.total = earlier.length + found + joined.length;
    result.read += stretch.read;
    result.hasHidden ||= Boolean(stretch.hasHidden);
    from = stretch.next;
    if (from) report({ ...result });
  } while (from);
  return result;
}

/**
 * List a folder, or search it and its subfolders. Returns what `useRanked` does. With `asIs`, a
 * bucket that nobody has opened gets no file index.
 */
export function useFolder(
  bucket,
  folder,
  { search = "", sort = "name", descending = false, delayMs = TYPING_MS, asIs } = {},
) {
  const query = {
    folder,
    sort,
    search: search || undefined,
    descending: descending ? 1 : undefined,
    asIs,
  };
  return useRanked({ path: `/api/objects/${bucket}/sorted`, query, delayMs: search ? delayMs : 0 });
}

/**
 * Load the entries of `source`: {path, query, delayMs, join}. If an entry can span several
 * stretches, `join(parts, stretch)` returns all such entries so far.
 *
 * Returns {entries, total, hasHidden, read, reading, error, hasMore, more, reload}.
 * While `reading` is set, the entries are only the first of those that were read so far.
 */
export function useRanked(source) {
  const view = JSON.stringify(source);
  const [state, setState] = useState({});
  const running = useRef(null);
  const now = state.view === view ? state : { view, shown: PAGE };
  const latest = useRef(now);
  latest.current = now;

  /** Load entries after `earlier` until there are enough to show. */
  const load = async (earlier, changes = {}) => {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    const start = { ...latest.current, ...changes, error: null, reading: true };
    const update = (values) => signal.aborted || setState((before) => ({ ...before, ...values }));
    // A list that is being reloaded stays on the page until the new one is complete.
    const report = (partial) => update(start.entries ? { read: partial.read } : partial);
    setState({ ...start, read: 0 });
    try {
      let result = { entries: earlier };
      do result = await readOnce(source, result.entries, signal, report);
      while (result.entries.length < Math.min(start.shown, result.total));
      update({ ...result, reading: false });
    } catch (error) {
      // A partial list would look like the whole folder.
      update({ error, reading: false, entries: start.entries, total: start.total });
    }
  };
  const loadLatest = useRef(load);
  loadLatest.current = load;
  useEffect(() => {
    const timer = setTimeout(() => loadLatest.current([]), source.delayMs ?? 0);
    return () => {
      clearTimeout(timer);
      running.current?.abort();
    };
  }, [view]);

  const more = () => {
    const shown = now.shown + PAGE;
    if (now.entries.length >= Math.min(shown, now.total))
      setState((before) => ({ ...before, shown }));
    else load(now.entries, { shown });
  };
  return {
    ...now,
    entries: now.entries?.slice(0, now.shown),
    hasMore: !now.reading && now.total > now.shown,
    more,
    reload: () => loadLatest.current([]),
  };
}
