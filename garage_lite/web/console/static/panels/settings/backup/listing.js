// Reads a listing of a backup, and says so if the node needs a while for it.
import { change, useQuery } from "../../../api.js";
import { Notice, QueryResult } from "../../../parts/status.js";
import { t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";

/** `keepWaiting` is called each time that the listing is not ready, and may end the wait. */
export async function fetchListing(request, keepWaiting = () => true) {
  for (;;) {
    const found = await change("BrowseBackup", { ...request, poll: true });
    if (!found.isPending || !keepWaiting()) return found;
  }
}

/** Like `QueryResult`. */
export function Listing({ request, children }) {
  const [isPending, setPending] = useState(false);
  const isShown = useRef(true);
  useEffect(() => () => (isShown.current = false), []);
  const keepWaiting = () => {
    setPending(true);
    return isShown.current;
  };
  const result = useQuery(() => fetchListing(request, keepWaiting), [JSON.stringify(request)]);
  const isWaiting = isPending && !result.data && !result.error;
  return html`${isWaiting && html`<${Notice}>${t("retrieve.pending")}<//>`}
    <${QueryResult} result=${result}>${children}<//>`;
}
