// Asks the node which existing folder a name means, so that no two folders look the same.
import { errorText, request } from "../../../api.js";
import { toast } from "../../../parts/toasts.js";
import { to } from "../../../router.js";
import { useEffect } from "../../../view.js";
import { baseName, parentOf } from "./folder.js";

const PATHS_MAX = 100;

const find = async (bucket, body) =>
  (await request(`/api/objects/${bucket}/folders/find`, { body })).folders;

/** Return {folder, exists} for a path that the user typed below the folder `parent`. */
export const typedFolder = async (bucket, parent, text) =>
  (await find(bucket, { parent, paths: [text], typed: true }))[0];

/**
 * Return a map from each of the folders `paths` to the one that it means below `parent`. If two
 * would be merged, their files could replace each other, so then all keep their names.
 */
async function targetsOf(bucket, parent, paths) {
  const found = [];
  for (let from = 0; from < paths.length; from += PATHS_MAX)
    found.push(...(await find(bucket, { parent, paths: paths.slice(from, from + PATHS_MAX) })));
  const isMerging = new Set(found.map(({ folder }) => folder)).size < paths.length;
  return new Map(paths.map((path, at) => [path, isMerging ? parent + path : found[at].folder]));
}

/** Return the {key, file} of each {path, file} that is uploaded into the folder `parent`. */
export async function uploadKeys(bucket, parent, files) {
  const paths = [...new Set(files.map(({ path }) => parentOf(path)))].filter(Boolean);
  const targets = await targetsOf(bucket, parent, paths);
  return files.map(({ path, file }) => ({
    key: (targets.get(parentOf(path)) ?? parent) + baseName(path),
    file,
  }));
}

/** If the folder in the address `isMissing`, go to the existing one that its name means. */
export function useExistingFolder(bucket, at, isMissing) {
  useEffect(() => {
    if (!at || !isMissing) return undefined;
    let isCurrent = true;
    typedFolder(bucket, "", at).then(
      ({ folder, exists }) => {
        if (isCurrent && exists && folder !== at)
          location.replace(to("buckets", bucket, "files", { at: folder }));
      },
      (error) => isCurrent && toast(errorText(error), "bad"),
    );
    return () => (isCurrent = false);
  }, [bucket, at, isMissing]);
}
