// Makes the thumbnail of a photo or video in the browser.
import { element, withUrl } from "./dom.js";

/** A screen has up to about 50 tiles, and should load less than 1.5 MB. */
const BYTES_MAX = 20 * 1024;
/** Pairs of the shorter side's pixels and a quality, tried until the result is small enough. */
const ATTEMPTS = [
  [320, 0.75],
  [320, 0.5],
  [240, 0.5],
  [160, 0.4],
  [80, 0.3],
];
/** The longer side of a panorama has at most this many times the pixels above. */
const RATIO_MAX = 3;
/** A decoded image takes four bytes for each pixel. More could make a phone close the page. */
const PIXELS_MAX = 110_000_000;
const VIDEO_MS = 30_000;
/** What shows where an image is transparent, as in photos.css. */
const BACKGROUND = "#ccc";

function scaled({ width, height }, side) {
  const scale = Math.min(
    1,
    side / Math.min(width, height),
    (side * RATIO_MAX) / Math.max(width, height),
  );
  const [w, h] = [width, height].map((length) => Math.max(1, Math.round(length * scale)));
  return { width: w, height: h };
}

async function encode(picture, size) {
  for (const [side, quality] of ATTEMPTS) {
    const canvas = element("canvas", scaled(size, side));
    const context = canvas.getContext("2d");
    context.fillStyle = "#fff";
    context.fillRect(0, 0, canvas.width, canvas.height);
    // A browser that resists fingerprinting returns random pixels, which must not be kept.
    if (context.getImageData(0, 0, 1, 1).data.some((value) => value < 250)) return null;
    context.fillStyle = BACKGROUND;
    context.fillRect(0, 0, canvas.width, canvas.height);
    context.imageSmoothingQuality = "high";
    context.drawImage(picture, 0, 0, canvas.width, canvas.height);
    const as = (type) => new Promise((resolve) => canvas.toBlob(resolve, type, quality));
    let blob = await as("image/webp");
    if (blob?.type !== "image/webp") blob = await as("image/jpeg");
    if (blob?.size <= BYTES_MAX) return { blob, ...size };
  }
  return null;
}

/** Resolve to whether `target` fires the event `name` before an error. */
const fires = (target, name, signal) =>
  new Promise((resolve) => {
    target.addEventListener(name, () => resolve(true));
    target.addEventListener("error", () => resolve(false));
    signal?.addEventListener("abort", () => resolve(false));
  });

/**
 * Return {blob, width, height}, with the size of the upright original, or null if this browser
 * cannot decode the Blob `file`.
 */
export async function imageThumbnail(file) {
  const image = new Image();
  const isLoaded = await withUrl(file, (src) => fires(Object.assign(image, { src }), "load"));
  const size = { width: image.naturalWidth, height: image.naturalHeight };
  if (!isLoaded || size.width * size.height > PIXELS_MAX) return null;
  const { width: resizeWidth, height: resizeHeight } = scaled(size, 2 * ATTEMPTS[0][0]);
  const options = { resizeWidth, resizeHeight, resizeQuality: "medium" };
  const bitmap = await createImageBitmap(file, options).catch(() => null);
  return bitmap && encode(bitmap, size).finally(() => bitmap.close());
}

/** The same for a frame near the start of a video, which is a Blob or a URL that serves ranges. */
export async function videoThumbnail(source) {
  if (source instanceof Blob) return withUrl(source, videoThumbnail);
  const signal = AbortSignal.timeout(VIDEO_MS);
  const video = element("video", {
    muted: true,
    playsInline: true,
    preload: "metadata",
    src: source,
  });
  try {
    if (!(await fires(video, "loadedmetadata", signal)) || !video.videoWidth) return null;
    video.currentTime = Math.min(0.5, video.duration / 2); // The first frame is often black.
    if (!(await fires(video, "seeked", signal))) return null;
    return await encode(video, { width: video.videoWidth, height: video.videoHeight });
  } finally {
    video.removeAttribute("src");
    video.load();
  }
}
