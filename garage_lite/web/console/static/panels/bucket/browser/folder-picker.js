// Chooses a bucket and a folder in it.
import { useQuery } from "../../../api.js";
import { Icon } from "../../../parts/icon.js";
import { Choice, readAll } from "../../../parts/list.js";
import { ErrorNotice, Spinner } from "../../../parts/status.js";
import { sanitizeName, t } from "../../../texts.js";
import { mayWrite } from "../../../user.js";
import { html, useMemo } from "../../../view.js";
import { bucketOptions } from "../name.js";
import { baseName, isFolder, parentOf, useFolder } from "./folder.js";

const DESTINATION = { bucket: "browser.bucket", folder: "browser.destination" };

/**
 * `place` is {bucket, folder}, with a bucket's id. Unless the caller has all `buckets`, `bucket` is
 * offered until they are loaded. `labels` name the texts of the bucket's field and of the chosen path.
 */
export function FolderPicker({ bucket, buckets: given, place, setPlace, labels = DESTINATION }) {
  const load = (signal) => given ?? readAll("ListBuckets", signal);
  const { data: buckets = given ?? [bucket], error } = useQuery(load, []);
  const listed = useFolder(place.bucket, place.folder);
  const folders = (listed.entries ?? []).filter(({ key }) => isFolder(key));
  const options = useMemo(() => bucketOptions(buckets), [buckets]);
  const choice = (folder, icon, text) => html`<li key=${folder}>
    <button type="button" class="row-link file" onClick=${() => setPlace({ ...place, folder })}>
      <${Icon} name=${icon} /><span>${text}</span></button></li>`;
  const hasMore = listed.hasMore && folders.length === listed.entries.length;
  const isEmpty = listed.reading === false && !folders.length && !listed.error;
  const chosen = buckets.find(({ id }) => id === place.bucket) ?? {};
  return html`
    <${Choice} label=${t(labels.bucket)} name="bucket" options=${options} value=${place.bucket}
      setValue=${(id) => setPlace({ bucket: id, folder: "" })} />
    <${ErrorNotice} error=${error ?? listed.error} />
    <div class="field" role="group" aria-labelledby="destination">
      <p class="label" id="destination">${t(labels.folder, { path: `/${sanitizeName(place.folder)}` })}</p>
      <ul class="folder-picker">
        ${place.folder && choice(parentOf(place.folder), "back", t("browser.parent"))}
        ${folders.map(({ key }) => choice(key, "folder", sanitizeName(baseName(key).slice(0, -1)) || "/"))}
        ${
          hasMore &&
          html`<li><button type="button" class="button small" onClick=${listed.more}>
            ${t("files.more")}</button></li>`
        }
        ${listed.reading !== false && html`<li><${Spinner} /></li>`}
        ${isEmpty && html`<li class="soft">${t("browser.no_subfolders")}</li>`}
      </ul>
      ${!mayWrite(chosen, place.folder) && html`<p class="hint" role="status">${t("browser.read_only")}</p>`}</div>`;
}
