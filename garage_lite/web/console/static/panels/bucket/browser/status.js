// What the file browser says when its list is incomplete or empty.
import { Icon } from "../../../parts/icon.js";
import { Spinner } from "../../../parts/status.js";
import { t } from "../../../texts.js";
import { isOpen, useUploads } from "../../../uploads.js";
import { mayWrite } from "../../../user.js";
import { html, useRef } from "../../../view.js";

/** Say so whenever the list is not the whole result. */
export function Status({ folder, search, packing }) {
  if (packing) return html`<${Spinner} text=${t("browser.packing")} />`;
  if (folder.reading && folder.read)
    return html`<${Spinner} text=${t(search ? "browser.searching" : "browser.sorting", { n: folder.read })} />`;
  if (!folder.entries?.length && !folder.error && folder.reading !== false)
    return html`<${Spinner} />`;
  return null;
}

export function Empty({ bucket, at, search }) {
  const uploads = useUploads().filter(
    (item) => item.bucket === bucket.id && item.key.startsWith(at),
  );
  // A file that has arrived since the folder was listed appears with the next listing.
  const done = uploads.filter(({ state }) => state === "done").length;
  const doneBefore = useRef(done);
  if (!search && (uploads.some(isOpen) || done > doneBefore.current)) {
    return html`<div class="card empty"><${Icon} name="up" /><h2>${t("browser.arriving")}</h2></div>`;
  }
  const hint = search ? t("browser.search_hint") : mayWrite(bucket, at) && t("files.none_hint");
  return html`<div class="card empty"><${Icon} name=${search ? "search" : "up"} />
    <h2>${t(search ? "browser.no_matches" : bucket.versioning ? "versions.no_files" : "files.none")}</h2>
    <p>${hint} ${bucket.versioning && t("versions.no_files_hint")}</p></div>`;
}
