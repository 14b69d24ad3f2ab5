// Fills the tiles of a grid as they scroll into view, in the console and on the pages of links.
//
// A photo is {name, details, kind, source, download, thumbnail, converted, width, height}. A tile
// shows the URL `thumbnail`, or else `converted`, which the node makes, or else the preview in a JPEG
// file, or else its icon. This module never downloads an original. It does not use loading="lazy",
// with which browsers fetch several screens ahead.
import { element, withUrl } from "./dom.js";
import { findPreview } from "./exif.js";

const REQUESTS = 4;
/** Previews can have 64 KiB each. Beyond this total, further ones wait until the page scrolls. */
const PREVIEW_BYTES = 1_000_000;

const mayHavePreview = ({ name }) => /\.(jpe?g|jfif)$/i.test(name);

export class Tiles {
  /** By frame: {photo, state, preview}. States: new, loading, missing, postponed, plain, drawn. */
  #tiles = new Map();
  #visible = new Set();
  #running = 0;
  /** The node converts one photo at a time. More requests would only hold connections. */
  #isConverting = false;
  #previewBytes = 0;
  #stop = new AbortController();
  #observer;
  #settled;

  /**
   * `settled()` is called whenever nothing is left to load for the tiles in view. Those within
   * `margin` of the window count as in view.
   */
  constructor(settled, margin = "100px") {
    this.#settled = settled;
    const moved = (changes) => {
      for (const { target, isIntersecting } of changes) {
        if (isIntersecting && this.#tiles.has(target)) this.#visible.add(target);
        else this.#visible.delete(target);
      }
      this.#startNext();
    };
    this.#observer = new IntersectionObserver(moved, { rootMargin: margin });
    addEventListener("scroll", () => this.#scrolled(), { signal: this.#stop.signal });
  }

  /** Show `photo` in the element `frame` once that is in view. Returns a function that undoes this. */
  add(frame, photo) {
    this.#tiles.set(frame, { frame, photo, state: "new" });
    this.#observer.observe(frame);
    return () => {
      this.#observer.unobserve(frame);
      this.#tiles.delete(frame);
      this.#visible.delete(frame);
    };
  }

  close() {
    this.#observer.disconnect();
    this.#visible.clear();
    this.#stop.abort();
  }

  /** Return the tiles in view for which there is no picture, as {frame, photo}. */
  plain() {
    return this.#inView("plain");
  }

  /** Show an image that was made for a plain tile. It has a `url`, or else a `blob`. */
  async show(tile, { url, blob }) {
    if (await draw(tile.frame, url ?? blob)) tile.state = "drawn";
  }

  #inView(state) {
    const tiles = [...this.#visible].map((frame) => this.#tiles.get(frame));
    return tiles.filter((tile) => tile.state === state);
  }

  #scrolled() {
    this.#previewBytes = 0;
    if (this.#inView("postponed").length) this.#startNext();
  }

  #startNext() {
    const fits = ({ preview }) => this.#previewBytes + preview.length <= PREVIEW_BYTES;
    while (this.#running < REQUESTS) {
      const tile =
        this.#inView("missing").find(() => !this.#isConverting) ??
        this.#inView("new")[0] ??
        this.#inView("postponed").find(fits);
      if (!tile) break;
      const { state } = tile;
      tile.state = "loading";
      this.#running += 1;
      // A tile whose picture cannot be loaded keeps its icon. The viewer says what is wrong.
      this.#load(tile, state)
        .catch(() => "plain")
        .then((next) => {
          tile.state = next;
          if (next !== "postponed") tile.preview = null;
          this.#running -= 1;
          this.#startNext();
        });
    }
    if (!this.#running) this.#settled?.();
  }

  /** Return the tile's next state. */
  async #load(tile, state) {
    const { frame, photo } = tile;
    const { signal } = this.#stop;
    if (state === "new") {
      if (photo.thumbnail && (await draw(frame, photo.thumbnail))) return "drawn";
      if (photo.converted) return "missing";
    } else if (state === "missing") {
      this.#isConverting = true;
      const body = fetch(photo.converted, { signal }).then((response) => response.blob());
      const made = await body.finally(() => (this.#isConverting = false));
      if (await draw(frame, made)) return "drawn";
    }
    if (mayHavePreview(photo)) tile.preview ??= await findPreview(photo.source, signal);
    const { preview } = tile;
    if (!preview) return "plain";
    if (this.#previewBytes + preview.length > PREVIEW_BYTES) return "postponed";
    this.#previewBytes += preview.length;
    return (await draw(frame, await preview.load(), preview.matrix)) ? "drawn" : "plain";
  }
}

/** Put a URL or Blob in the frame once it has loaded. Resolves to whether it could be decoded. */
function draw(frame, src, matrix) {
  if (src instanceof Blob) return withUrl(src, (url) => draw(frame, url, matrix));
  return new Promise((resolve) => {
    const image = element("img", { alt: "", decoding: "async", src });
    if (matrix) image.style.transform = `matrix(${matrix},0,0)`;
    image.onerror = () => resolve(false);
    image.onload = () => {
      frame.replaceChildren(image);
      frame.classList.add("drawn");
      resolve(true);
    };
  });
}
