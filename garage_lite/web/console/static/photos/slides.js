// What the viewer's slides hold: photos, videos, and the message for one that cannot be shown.
import { element } from "./dom.js";
import { isHeic } from "./kinds.js";

/** The height of a video's own controls. Dragging there seeks and must not swipe. */
const CONTROLS_PIXELS = 90;
const REFUSALS = { 401: "logged_out", 403: "denied", 404: "gone" };
const OPAQUE = /\.(jpe?g|jfif)$/i;

/** Return the size to lay a photo out with. A small one is enlarged, to fill the screen and zoom. */
function layoutSize(width, height) {
  const scale = Math.max(1, (2 * Math.max(innerWidth, innerHeight)) / Math.max(width, height));
  return { width: width * scale, height: height * scale };
}

/** Return PhotoSwipe's description of a photo. Until its size is known, it has the screen's shape. */
export function slideData(photo) {
  if (photo.kind === "video") return { photo, type: "video" };
  const size = layoutSize(photo.width || innerWidth, photo.height || innerHeight);
  return { photo, src: photo.source, alt: photo.name, ...size };
}

function layOut(slide, size) {
  Object.assign(slide.content, size);
  Object.assign(slide, size, { currentResolution: 0 });
  slide.calculateSize();
  slide.zoomAndPanToInitial();
  slide.applyCurrentZoomPan();
  slide.updateContentSize(true);
}

/** Give a slide the shape of its decoded image, which the browser has turned as Exif says. */
function correctShape(slide) {
  const { naturalWidth: width, naturalHeight: height } = slide.content.element ?? {};
  if (width && Math.abs(width / height / (slide.width / slide.height) - 1) > 0.002)
    layOut(slide, layoutSize(width, height));
  else if (width > slide.width) layOut(slide, { width, height });
  // Any earlier, the background would fill a box of the wrong shape and cover the thumbnail.
  if (width && slide.content.element.complete && !OPAQUE.test(slide.data.photo.name))
    slide.content.element.classList.add("viewer-backed");
}

/** Return why the node does not deliver the file, or null if it does. Throws without a response. */
async function refusalOf({ source }, texts) {
  const response = await fetch(source, { headers: { Range: "bytes=0-0" }, cache: "no-store" });
  if (response.ok) return null;
  // A link responds with a page that gives the reason. The console has only its status.
  const { content } = element("template", { innerHTML: await response.text() });
  const isPage = response.headers.get("Content-Type")?.startsWith("text/html");
  const reason = isPage && content.querySelector("main > p")?.textContent;
  return reason || texts[REFUSALS[response.status]] || texts.failed;
}

function problemOf(photo, texts) {
  const message = element("p", { role: "status" });
  const box = element("div", { className: "viewer-problem" });
  if (photo.thumbnail) {
    const image = element("img", { src: photo.thumbnail, alt: photo.name });
    image.onerror = () => image.remove();
    box.append(image);
  }
  box.append(message);
  refusalOf(photo, texts)
    .catch(() => texts.not_loaded)
    .then((refusal) => {
      const format =
        photo.kind === "video" ? "no_video" : isHeic(photo.name) ? "no_heic" : "no_image";
      message.textContent = refusal ?? texts[format];
      if (!refusal)
        box.append(
          element("a", { href: photo.download, download: "", textContent: texts.download }),
        );
    });
  return box;
}

/**
 * Load the photo on the screen first, and then only the next one, so that a slow link is not shared
 * with photos that the user has passed.
 */
export function showPhotos(viewer, texts) {
  const isWanted = ({ index }) =>
    index === viewer.currIndex ||
    (index === viewer.currIndex + 1 && viewer.currSlide?.content.state === "loaded");
  const loadWanted = () => {
    for (const { slide } of viewer.mainScroll.itemHolders)
      if (slide?.content.state === "idle" && isWanted(slide)) slide.content.loadImage();
  };
  const abort = ({ content }) => {
    if (!content.isImageContent() || content.state !== "loading") return;
    content.element.onload = content.element.onerror = null;
    content.element.removeAttribute("src");
    content.state = "idle";
  };
  viewer.addFilter("placeholderSrc", (_, { data }) => data.photo.thumbnail || false);
  viewer.addFilter("contentErrorElement", (_, { data }) => problemOf(data.photo, texts));
  viewer.on("contentLoadImage", (event) => isWanted(event.content) || event.preventDefault());
  viewer.on("contentDeactivate", abort);
  viewer.on("contentDestroy", abort);
  viewer.on("change", loadWanted);
  viewer.on("afterSetContent", ({ slide }) => correctShape(slide));
  viewer.on("loadComplete", ({ slide, isError }) => {
    if (isError) return layOut(slide, { width: 0, height: 0 });
    correctShape(slide);
    return loadWanted();
  });
}

/** A video loads only while it is on the screen. The one that the user clicked starts by itself. */
export function showVideos(viewer, texts) {
  let clicked = viewer.options.index;
  const unload = ({ content }) => {
    const video = content.element?.querySelector("video");
    if (!video) return;
    video.onerror = null;
    video.removeAttribute("src");
    video.load();
  };
  viewer.on("contentLoad", (event) => {
    const { content } = event;
    if (content.type !== "video") return;
    event.preventDefault();
    const poster = content.data.photo.thumbnail;
    content.element = element("div", { className: "pswp__content viewer-video" });
    if (poster) content.element.append(element("video", { poster }));
  });
  viewer.on("contentActivate", ({ content }) => {
    if (content.type !== "video") return;
    const { photo } = content.data;
    const video = element("video", { controls: true, playsInline: true, ariaLabel: photo.name });
    const failed = () => {
      unload({ content });
      content.element.replaceChildren(problemOf(photo, texts));
    };
    if (photo.thumbnail) video.poster = photo.thumbnail;
    Object.assign(video, { preload: "metadata", autoplay: content.index === clicked });
    clicked = null;
    video.onerror = failed;
    // Without a decoder for the picture, a browser would play only the sound.
    video.onloadedmetadata = () => video.videoWidth || failed();
    video.src = photo.source;
    content.element.replaceChildren(video);
  });
  viewer.on("contentDeactivate", unload);
  viewer.on("contentDestroy", unload);
  viewer.on("pointerDown", (event) => {
    const { target, clientY } = event.originalEvent;
    if (
      target.matches("video") &&
      target.getBoundingClientRect().bottom - clientY < CONTROLS_PIXELS
    )
      event.preventDefault();
  });
  viewer.on("keydown", ({ originalEvent: pressed }) => {
    const video = viewer.currSlide?.content.element?.querySelector("video[src]");
    if (pressed.key !== " " || !video || pressed.target.matches("video, button, a")) return;
    pressed.preventDefault();
    if (video.paused) video.play().catch(console.warn);
    else video.pause();
  });
}
