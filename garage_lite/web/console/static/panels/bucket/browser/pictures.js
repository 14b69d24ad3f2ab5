// The thumbnails of the entries in view. Those that are missing are made, within a budget.
import { mediaKind } from "../../../photos/kinds.js";
import { Tiles } from "../../../photos/tiles.js";
import { html, useEffect, useLayoutEffect, useMemo, useRef, useState } from "../../../view.js";
import { photoOf } from "./content.js";
import { TypeIcon } from "./file-types.js";
import { canMake, costOf, thumbnailFor } from "./thumbnails.js";

/** What the user allows with each answer. */
const BUDGET_BYTES = 200_000_000;

/** Makes thumbnails for the plain tiles in view, one at a time and within the budget. */
class Maker {
  #allowed;
  #tried = new WeakSet();
  #download = null;
  #isPaused = false;

  constructor(bucket, setWaitingBytes, allowedBytes, margin) {
    Object.assign(this, { bucket, setWaitingBytes });
    this.#allowed = allowedBytes;
    this.tiles = new Tiles(() => this.#startNext(), margin);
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

/**
 * Return {tiles, waitingBytes, allowMore}. Originals of up to `allowedBytes` are downloaded to make
 * thumbnails, and `waitingBytes` is what the remaining ones in view would need. `margin` is as for
 * `Tiles`.
 */
export function usePictures(bucket, isCovered, { allowedBytes, margin }) {
  const [waitingBytes, setWaitingBytes] = useState(0);
  const maker = useMemo(
    () => new Maker(bucket, setWaitingBytes, allowedBytes, margin),
    [bucket.id],
  );
  useEffect(
    () => () => {
      maker.setPaused(true);
      maker.tiles.close();
    },
    [maker],
  );
  useEffect(() => maker.setPaused(isCovered), [maker, isCovered]);
  return { tiles: maker.tiles, waitingBytes, allowMore: () => maker.allowMore() };
}

/** The icon of an entry's type, which its thumbnail covers once that has loaded. */
export const Picture = ({ bucket, entry, tiles }) => html`<${TypeIcon} entry=${entry}>
  ${mediaKind(entry) && html`<${Frame} key=${entry.content} bucket=${bucket} entry=${entry} tiles=${tiles} />`}<//>`;

/** `tiles` puts the picture in this element, so it has no children here. */
function Frame({ bucket, entry, tiles }) {
  const frame = useRef(null);
  useLayoutEffect(
    () => tiles.add(frame.current, photoOf(bucket.id, entry)),
    [tiles, entry.thumbnail?.id],
  );
  return html`<span ref=${frame} class="picture"></span>`;
}
