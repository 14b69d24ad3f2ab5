// The full-screen viewer of the console and of links. tiles.js describes a photo.
// The caller loads photos.css and PhotoSwipe's style sheet, at the same time as this module.
import { default as PhotoSwipe } from "../vendor/photoswipe-5.4.4.js";
import { element } from "./dom.js";
import { showPhotos, showVideos, slideData } from "./slides.js";

/** More photos are requested when this few are left. */
const AHEAD = 5;
const ICONS = {
  download: "M12 4v12M7 11l5 5 5-5M4 20h16",
  full_screen: "M4 9V4h5M15 4h5v5M20 15v5h-5M9 20H4v-5",
  share: "M9.5 14.5l5-5M11 6.5l1.5-1.5a4 4 0 0 1 6 6L17 12.5M13 17.5L11.5 19a4 4 0 0 1-6-6L7 11.5",
  actions: "M11.5 5h1M11.5 12h1M11.5 19h1",
};

function addControls(viewer, texts, actions) {
  const current = () => viewer.currSlide.data.photo;
  const button = (name, order, more) =>
    viewer.ui.registerElement({
      name,
      order,
      isButton: true,
      title: texts[name],
      html: `<svg class="viewer-icon" viewBox="0 0 24 24" aria-hidden="true"><path d="${ICONS[name]}"/></svg>`,
      ...more,
    });
  const follow = (update) => (control) => viewer.on("change", () => update(control, current()));
  button("download", 12, {
    tagName: "a",
    onInit: follow((link, photo) => Object.assign(link, { href: photo.download, download: "" })),
  });
  for (const [name, act] of Object.entries(actions))
    button(name, 13, { onClick: (event) => act(current(), event) });
  if (document.fullscreenEnabled)
    button("full_screen", 11, {
      onClick: () =>
        document.fullscreenElement ? document.exitFullscreen() : viewer.element.requestFullscreen(),
    });
  viewer.ui.registerElement({
    className: "viewer-name",
    order: 6,
    onInit: follow((label, { name, details }) => {
      label.replaceChildren(element("span", { textContent: name }));
      label.append(element("small", { textContent: details }));
      viewer.element.ariaLabel = name;
    }),
  });
}

/**
 * Open the viewer at `photos[index]`, and return {update, close}.
 *
 * `hasMore` says that further photos exist. `more()` requests them, and the caller passes them to
 * `update(photos, hasMore)`. `actions` maps the names of further buttons to functions of a photo
 * and the click.
 * `pressed(photo, event)` gets each key.
 * `closed(photo)` is called with the last photo if the user closes the viewer.
 */
export function openViewer({ photos, index, hasMore, more, texts, actions = {}, pressed, closed }) {
  const viewer = new PhotoSwipe({
    index,
    loop: false,
    bgOpacity: 1,
    preload: [1, 1],
    preloaderDelay: 500,
    showHideAnimationType: "none",
    bgClickAction: false,
    clickToCloseNonZoomable: false,
    imageClickAction: "zoom",
    counter: false,
    closeTitle: texts.close,
    zoomTitle: texts.zoom,
    arrowPrevTitle: texts.previous,
    arrowNextTitle: texts.next,
  });
  viewer.addFilter("numItems", () => photos.length);
  viewer.addFilter("itemData", (data, at) => (photos[at] ? slideData(photos[at]) : data));
  showPhotos(viewer, texts);
  showVideos(viewer, texts);
  viewer.on("uiRegister", () => {
    addControls(viewer, texts, actions);
    const count = () => `${viewer.currIndex + 1} / ${photos.length}${hasMore ? "+" : ""}`;
    const onInit = (counter) => viewer.on("change", () => (counter.textContent = count()));
    viewer.ui.registerElement({ className: "pswp__counter", order: 5, onInit });
  });
  viewer.on("change", () => {
    viewer.element.classList.toggle("pswp--one-slide", photos.length === 1);
    if (hasMore && viewer.currIndex >= photos.length - AHEAD) more();
  });
  viewer.on("keydown", (event) => {
    const { key, target } = event.originalEvent;
    pressed?.(photos[viewer.currIndex], event.originalEvent);
    // On a video, the arrow keys seek.
    if (target.matches("video") && key.startsWith("Arrow")) event.preventDefault();
    else if (key === "Home" || key === "End") viewer.goTo(key === "End" ? photos.length - 1 : 0);
  });
  viewer.on("destroy", () => closed?.(photos[viewer.currIndex]));
  viewer.init();
  viewer.element.ariaModal = "true";
  return {
    update(now, nowHasMore) {
      const known = photos.length;
      // The slides keep their positions, so only photos after the last known one are added.
      const last = now.findIndex(({ download }) => download === photos.at(-1).download);
      [photos, hasMore] = [[...photos, ...now.slice(last < 0 ? now.length : last + 1)], nowHasMore];
      if (photos.length > known && viewer.currIndex === known - 1)
        viewer.refreshSlideContent(known);
      else viewer.dispatch("change");
    },
    close() {
      closed = null;
      viewer.close();
    },
  };
}
