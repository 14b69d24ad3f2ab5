// The grid view. For those who may write, it makes the thumbnails that the node does not.
import { Notice } from "../../../parts/status.js";
import { loadStyle } from "../../../photos/dom.js";
import { mediaKind } from "../../../photos/kinds.js";
import { Tiles } from "../../../photos/tiles.js";
import { bytes, t } from "../../../texts.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../../../view.js";
import { photoOf } from "./content.js";
import { isFolder } from "./folder.js";
import { ActionsButton, EntryLink, SelectBox } from "./list.js";
import { canMake, costOf, thumbnailFor } from "./thumbnails.js";

/** The grid asks before it downloads more originals than this: 20 seconds of a 10 Mbps link. */
const FIRST_BUDGET_BYTES = 25_000_000;
/** What the user allows with each answer. */
const BUDGET_BYTES = 200_000_000;

/** Makes thumbnails for the plain tiles in view, one at a time and within the budget. */
class Maker {
  #allowed = navigator.connection?.saveData ? 0 : FIRST_BUDGET_BYTES;
  #tried = new WeakSet();
  #download = null;
  #isPaused = false;
  tiles = new Tiles(() => this.#startNext());

  constructor(bucket, setWaitingBytes) {
    Object.assign(this, { bucket, setWaitingBytes });
  }

  /** The viewer gets the whole link while it is open. */
  setPaused(isPaused) {
    this.#isPaused = isPaused;
    if (isPaused) this.#download?.abort();
    else this.#startNext();
  }

  allowMore() {
    this.#allowed = BUDGET_BYTES;
    this.#startNext();
  }

  #startNext() {
    if (this.#download || this.#isPaused) return;
    const cost = ({ photo }) => costOf(this.bucket, photo.entry);
    const isLeft = (tile) => !this.#tried.has(tile) && canMake(this.bucket, tile.photo.entry);
    const waiting = this.tiles.plain().filter(isLeft);
    const tile = waiting.find((each) => cost(each) <= this.#allowed);
    this.setWaitingBytes(tile ? 0 : waiting.reduce((sum, each) => sum + cost(each), 0));
    if (!tile) return;
    this.#allowed -= cost(tile);
    this.#make(tile);
  }

  async #make(tile) {
    const { signal } = (this.#download = new AbortController());
    this.#tried.add(tile);
    try {
      const made = await thumbnailFor(this.bucket, tile.photo.entry, signal);
      if (made) await this.tiles.show(tile, made);
    } catch (error) {
      // The tile keeps its icon, and the viewer says why. After a 501, the browser takes over.
      if (signal.aborted || error.status === 501) this.#tried.delete(tile);
      else console.warn(error);
    }
    this.#download = null;
    this.#startNext();
  }
}

export function Grid({ entries, folder, isCovered, ...shared }) {
  const [waitingBytes, setWaitingBytes] = useState(0);
  const [isStyled, setStyled] = useState(false);
  const maker = useMemo(() => new Maker(shared.bucket, setWaitingBytes), [shared.bucket.id]);
  useEffect(() => {
    loadStyle("./photos.css").finally(() => setStyled(true));
    return () => {
      maker.setPaused(true);
      maker.tiles.close();
    };
  }, [maker]);
  useEffect(() => maker.setPaused(isCovered), [maker, isCovered]);
  if (!isStyled) return null;
  const tile = (entry) => html`<li key=${entry.key}>
    <${EntryLink} entry=${entry} ...${shared}>
      <${Frame} key=${entry.content} bucket=${shared.bucket.id} entry=${entry} tiles=${maker.tiles} /><//>
    <${SelectBox} entry=${entry} ...${shared} /><${ActionsButton} entry=${entry} ...${shared} /></li>`;
  const allow = html`<button class="button small" onClick=${() => maker.allowMore()}>${t("photos.make")}</button>`;
  return html`<div class="stack">
    <ul class="tiles">${entries.map(tile)}</ul>
    ${folder.hasMore && !folder.error && html`<${End} key=${entries.length} reached=${folder.more} />`}
    ${
      waitingBytes > 0 &&
      html`<div class="tiles-paused">
        <${Notice} action=${allow}>${t("photos.paused", { size: bytes(waitingBytes) })}<//></div>`
    }</div>`;
}

/** Call `reached` when the user scrolls near this place. */
function End({ reached }) {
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

/** `tiles` puts the picture in this element, so it has no children here. */
function Frame({ bucket, entry, tiles }) {
  const frame = useRef(null);
  const kind = mediaKind(entry);
  useLayoutEffect(
    () => (kind ? tiles.add(frame.current, photoOf(bucket, entry)) : undefined),
    [tiles, entry.thumbnail?.id],
  );
  return html`<span ref=${frame} class="thumbnail" data-kind=${isFolder(entry.key) ? "folder" : kind}></span>`;
}
