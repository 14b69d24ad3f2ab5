// Undo for a device, also after it was disconnected, and whether its mass changes raise an alert.
import { request, useQuery } from "../../api.js";
import { Check } from "../../parts/dialog.js";
import { PagedList } from "../../parts/list.js";
import { Card, ErrorNotice } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { dateTime, sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";
import { UndoButton } from "../bucket/restore/without-alert.js";

const WATCHING = "/api/mass-changes/watching";

function placesOf({ buckets, presets = [], identityBuckets = [], policyBuckets = [] }) {
  const byPolicy = [...presets, ...identityBuckets, ...policyBuckets];
  return [
    ...buckets.map(({ id }) => ({ bucketId: id, folder: "" })),
    ...byPolicy.map(({ bucketId, prefix }) => ({ bucketId, folder: prefix ?? "" })),
  ];
}

export const Accidents = ({ accessKey }) => html`
  <${Card} kind="narrow" title=${t("undo.card")} hint=${t("undo.device_hint")}>
    <${UndoButton} by=${accessKey.accessKeyId} name=${accessKey.name || accessKey.accessKeyId}
      places=${placesOf(accessKey)} />
    <${Watching} accessKeyId=${accessKey.accessKeyId} /><//>`;

function Watching({ accessKeyId }) {
  const { data, error, reload } = useQuery(
    () => request(WATCHING, { query: { accessKeyId } }),
    [accessKeyId],
  );
  const save = async (bucketId, watched) => {
    await withToast(
      () => request(WATCHING, { body: { accessKeyId, bucketId, watched } }),
      t("saved"),
    );
    await reload();
  };
  const row = ({ bucketId, bucket, watched, canChange }) => html`
    <${Check} key=${bucketId} label=${t("mass.watch", { place: sanitizeName(bucket) })}
      hint=${!watched && t("mass.unwatched")} checked=${watched} disabled=${!canChange}
      onChange=${({ target }) => save(bucketId, target.checked)} />`;
  return html`<${ErrorNotice} error=${error} reload=${reload} />
    <${PagedList} items=${data?.buckets ?? []} textOf=${({ bucket }) => bucket}>${(shown) => shown.map(row)}<//>`;
}

/** The deleted keys, which have no page of their own. */
export function Disconnected() {
  const { data: keys, error, reload } = useQuery(() => request("/api/devices/disconnected"), []);
  if (!keys?.length) return html`<${ErrorNotice} error=${error} reload=${reload} />`;
  const row = ({ accessKeyId, name, created }) => html`<li key=${accessKeyId}>
    <div>${sanitizeName(name)}
      <p class="soft small-text">${t("undo.connected_on", { when: dateTime(created) })}</p></div>
    <${UndoButton} by=${accessKeyId} name=${name} /></li>`;
  const list = (shown) => html`<ul class="names">${shown.map(row)}</ul>`;
  return html`<details><summary>${t("undo.disconnected")}</summary>
    <div class="stack narrow"><${PagedList} items=${keys} textOf=${({ name }) => name}>${list}<//></div></details>`;
}
