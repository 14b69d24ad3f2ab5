// The data that "Set up again" has set aside on this box. The server's page deletes it.
import { request, useQuery } from "../../api.js";
import { Card } from "../../parts/status.js";
import { bytes, dateTime, t } from "../../texts.js";
import { html } from "../../view.js";

const POLL_SECONDS = 5;

export function OldData() {
  const { data } = useQuery(() => request("/api/box/old-data"), [], POLL_SECONDS);
  if (!data?.nodes.length) return null;
  return html`<${Card} title=${t("old_data.title")}>
    ${data.nodes.map(
      ({ name, atMs, size, paths }) =>
        html`<div class="stack tight" key=${name}>
          <p><strong>${t("old_data.summary", { when: dateTime(atMs), size: bytes(size) })}</strong></p>
          ${paths.map((path) => html`<p class="mono small-text" key=${path}>${path}</p>`)}
        </div>`,
    )}
    <div class="row">
      <a class="button" href="/maintenance/old-data">${t(data.isDeleting ? "old_data.deleting" : "old_data.review")}</a>
    </div>
  <//>`;
}
