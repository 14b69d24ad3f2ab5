// Asks the node which existing folder a name means, so that no two folders look the same.
import { request, useQuery } from "../../../api.js";
import { withToast } from "../../../parts/toasts.js";
import { to } from "../../../router.js";

/** Return {folder, exists} for a path that the user typed below the folder `parent`. */
export async function typedFolder(bucket, parent, text) {
  const body = { parent, paths: [text], typed: true };
  return (await request(`/api/objects/${bucket}/folders/find`, { body })).folders[0];
}

/** If the folder in the address `isMissing`, go to the existing one that its name means. */
export function useExistingFolder(bucket, at, isMissing) {
  const find = async (signal) => {
    const { folder, exists } = await typedFolder(bucket, "", at);
    if (!signal.aborted && exists && folder !== at)
      location.replace(to("buckets", bucket, "files", { at: folder }));
  };
  useQuery((signal) => at && isMissing && withToast(() => find(signal)), [bucket, at, isMissing]);
}
