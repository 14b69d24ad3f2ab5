// Loads the rows of the bin, latest deletion first. core/store/versions/deletions.py defines them.
import { useRanked } from "../browser/folder.js";

function commonFolder(one, other) {
  let folder = one.replace(/[^/]*$/, "");
  while (!other.startsWith(folder)) folder = folder.replace(/[^/]*\/$/, "");
  return folder;
}

/** Join the rows below one name that belong to the same deletion, as the node does. */
function joined(rows) {
  const result = [];
  for (const row of rows.sort((a, b) => a.cause.localeCompare(b.cause) || a.first - b.first)) {
    const before = result.at(-1);
    if (before?.cause !== row.cause || row.first - before.last > row.pauseMax) {
      result.push(row);
      continue;
    }
    const { cause, last, rank } = row.last > before.last ? row : before;
    const path = commonFolder(rowOf(before.key).path, rowOf(row.key).path);
    const key = `${cause}-${before.first}-${last} ${path}`;
    const [files, size] = [before.files + row.files, before.size + row.size];
    const expires = Math.min(before.expires ?? Infinity, row.expires ?? Infinity);
    result[result.length - 1] = { ...before, key, last, rank, files, size, expires };
  }
  return result;
}

/** Add a stretch's `parts`: the rows of folders that begin before it or end after it. */
function join(earlier, { parts, unfinished }) {
  const names = new Set(parts.map(({ name }) => name));
  const all = [...earlier, ...parts];
  return [
    ...earlier.filter(({ name }) => !names.has(name)),
    ...[...names].flatMap((name) => joined(all.filter((row) => row.name === name))),
  ].map((row) => ({
    ...row,
    isCounting: row.name === unfinished,
    // System files add to a row's size, but are not counted.
    isHidden: !row.files && (row.size > 0 || !row.key.endsWith("/")),
  }));
}

/** Return the {path, deletion} of the row with this key. */
export function rowOf(key) {
  const space = key.indexOf(" ");
  return { deletion: key.slice(0, space), path: key.slice(space + 1) };
}

/** `scope` is {folder, search, deletion}. A row that `isCounting` may still grow. */
export const useBin = (bucket, scope) =>
  useRanked({ path: `/api/objects/${bucket}/bin`, query: scope, join });
