// Asks the node which existing folder a name means, so that no two folders look the same.
import { errorText, request } from "../../../api.js";
import { toast } from "../../../parts/toasts.js";
import { to } from "../../../router.js";
import { useEffect } from "../../../view.js";

/** Return {folder, exists} for a path that the user typed below the folder `parent`. */
export async function typedFolder(bucket, parent, text) {
  const body = { parent, paths: [text], typed: true };
  return (await request(`/api/objects/${bucket}/folders/find`, { body })).folders[0];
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
