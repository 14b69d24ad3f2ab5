// Reads a listing of a backup, and says so if the node needs a while for it.
import { request, useQuery } from "../../../api.js";
import { Notice, QueryResult } from "../../../parts/status.js";
import { t } from "../../../texts.js";
import { html, useState } from "../../../view.js";

/** `onPending` is called each time that the listing is not ready. */
export async function fetchListing(fields, signal, onPending) {
  for (;;) {
    const found = await request("/v2/BrowseBackup", { body: { ...fields, poll: true }, signal });
    if (!found.isPending) return found;
    onPending?.(true);
  }
}

/** Like `QueryResult`. */
export function Listing({ request: fields, children }) {
  const [isPending, setPending] = useState(false);
  const result = useQuery(
    (signal) => fetchListing(fields, signal, setPending),
    [JSON.stringify(fields)],
  );
  const isWaiting = isPending && !result.data && !result.error;
  return html`${isWaiting && html`<${Notice}>${t("retrieve.pending")}<//>`}
    <${QueryResult} result=${result}>${children}<//>`;
}
