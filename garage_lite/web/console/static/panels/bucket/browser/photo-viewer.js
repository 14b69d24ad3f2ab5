// Opens the full-screen viewer for the photos and videos of a folder or a search.
import { openMenu } from "../../../parts/menu.js";
import { withToast } from "../../../parts/toasts.js";
import { loadStyle } from "../../../photos/dom.js";
import { mediaKind } from "../../../photos/kinds.js";
import { t } from "../../../texts.js";
import { isReadOnly } from "../../../user.js";
import { html, useEffect, useLayoutEffect, useRef } from "../../../view.js";
import { photoOf } from "./content.js";
import { shortcutOf } from "./keyboard.js";

const TEXTS = `actions close denied download failed full_screen gone logged_out next no_heic
  no_image no_video not_loaded previous share zoom`.split(/\s+/);

/** F2 and Delete act on the photo, as its menu says. */
function runShortcut({ items }, event) {
  const shortcut = shortcutOf(event);
  if (shortcut) items.find((item) => item?.shortcut === shortcut)?.run();
}

/**
 * The viewer after one of its dialogs, once the folder is up to date. If `object` has gone, it shows
 * the next photo, or else the last one.
 */
export function ResumedViewer({ object, ...shared }) {
  const { folder, close } = shared;
  const chosen = useRef(undefined);
  if (chosen.current === undefined && !folder.reading) {
    const listed = (folder.entries ?? []).filter(mediaKind);
    const same = listed.find(({ key }) => key === object.key);
    chosen.current =
      same ?? listed.find(({ rank }) => rank >= object.rank) ?? listed.at(-1) ?? null;
  }
  useLayoutEffect(() => {
    if (chosen.current === null) close();
  }, [chosen.current]);
  return chosen.current && html`<${PhotoViewer} ...${shared} object=${chosen.current} />`;
}

/**
 * `folder` is a result of `useFolder`. `open(name, entry)` replaces the viewer with a dialog, and
 * `menuOf(entry)` returns a photo's menu.
 */
export function PhotoViewer({ bucket, object, folder, open, menuOf, close }) {
  const viewer = useRef(null);
  const latest = useRef(null);
  latest.current = folder;
  const listed = () => (latest.current.entries ?? []).filter(mediaKind);
  const photos = (entries) => entries.map((entry) => photoOf(bucket.id, entry));
  const hasMore = () => latest.current.total > latest.current.entries?.length;
  useLayoutEffect(() => {
    let isOpen = true;
    const start = async () => {
      const [{ openViewer }] = await Promise.all([
        import("../../../photos/viewer.js"),
        loadStyle("./photos.css"),
        loadStyle("../vendor/photoswipe-5.4.4.css"),
      ]);
      if (!isOpen) return;
      const index = listed().findIndex(({ key }) => key === object.key);
      viewer.current = openViewer({
        photos: photos(index < 0 ? [object] : listed()),
        index: Math.max(index, 0),
        hasMore: hasMore(),
        more: () => latest.current.hasMore && !latest.current.error && latest.current.more(),
        texts: Object.fromEntries(TEXTS.map((name) => [name, t(`viewer.${name}`)])),
        actions: {
          ...(!isReadOnly() && { share: ({ entry }) => open("share", entry) }),
          actions: ({ entry }, click) => openMenu(click, menuOf(entry)),
        },
        pressed: ({ entry }, event) => runShortcut(menuOf(entry), event),
        closed: close,
      });
    };
    withToast(() => start().finally(() => viewer.current || close()));
    return () => {
      isOpen = false;
      viewer.current?.close();
    };
  }, []);
  useEffect(
    () => viewer.current?.update(photos(listed()), hasMore()),
    [folder.entries?.length, folder.hasMore],
  );
  return null;
}
