// What the file browser says when its list is incomplete or empty.
import { Icon } from "../../../parts/icon.js";
import { More } from "../../../parts/list.js";
import { Spinner } from "../../../parts/status.js";
import { to } from "../../../router.js";
import { t } from "../../../texts.js";
import { isOpen, useUploads } from "../../../uploads.js";
import { hasBinBelow } from "../../../user.js";
import { html, useEffect, useRef } from "../../../view.js";

/** Say so whenever the list is not the whole result. */
export function Status({ folder, search, packing }) {
  const spinner = (text) => html`<div class="list-status"><${Spinner} text=${text} /></div>`;
  if (packing) return spinner(t("browser.packing"));
  if (folder.reading && folder.read)
    return spinner(t(search ? "browser.searching" : "browser.sorting", { n: folder.read }));
  const isLoading = !folder.entries?.length && !folder.error && folder.reading !== false;
  return isLoading && spinner();
}

/** The end of a list. Further entries load when the user scrolls near it. */
export function ListEnd({ folder }) {
  const loadsMore = folder.hasMore && !folder.error;
  return html`${loadsMore && html`<${WhenNear} key=${folder.entries.length} reached=${folder.more} />`}
    <${More} list=${folder} />`;
}

function WhenNear({ reached }) {
  const place = useRef(null);
  const latest = useRef(null);
  latest.current = reached;
  useEffect(() => {
    const moved = (changes) => changes.at(-1).isIntersecting && latest.current();
    const observer = new IntersectionObserver(moved, { rootMargin: "600px" });
    observer.observe(place.current);
    return () => observer.disconnect();
  }, []);
  return html`<div ref=${place}></div>`;
}

const Message = ({ icon, title, children }) => html`<div class="empty">
  <span class="empty-icon"><${Icon} name=${icon} /></span><h2>${t(title)}</h2>${children}</div>`;

/** `files` is described in files.js. `hasHidden` says that the folder has only system files. */
export function Empty({ files, hasHidden }) {
  const { bucket, at, search, addMenu } = files;
  const uploads = useUploads().filter(
    (item) => item.bucket === bucket.id && item.key.startsWith(at),
  );
  // A file that has arrived since the folder was listed appears with the next listing.
  const done = uploads.filter(({ state }) => state === "done").length;
  const doneBefore = useRef(done);
  const inBin = (text, query) =>
    bucket.versioning &&
    hasBinBelow(bucket, at) &&
    html`<a href=${to("buckets", bucket.id, "deleted", query)}>${t(text)}</a>`;
  if (search)
    return html`<${Message} icon="search" title="browser.no_matches"><p>${t("browser.search_hint")}</p>
      <a class="button" href=${to("buckets", { search })}>${t("finder.label")}</a>
      ${inBin("browser.search_bin", { at, search })}<//>`;
  if (uploads.some(isOpen) || done > doneBefore.current)
    return html`<${Message} icon="up" title="browser.arriving" />`;
  const canDrag = matchMedia("(hover: hover)").matches;
  const upload = addMenu?.items[0];
  return html`<${Message} icon="folder" title="files.empty">
    ${
      upload &&
      html`<p>${t(canDrag ? "files.empty_drag" : "files.empty_touch")}</p>
        <button class="button" onClick=${upload.run}><${Icon} name=${upload.icon} />${upload.text}</button>`
    }
    ${hasHidden && html`<p class="hint">${t("browser.system_files")}</p>`}
    ${inBin("browser.look_in_bin", { at })}<//>`;
}
