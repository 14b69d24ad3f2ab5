// Makes the thumbnails that a folder and its subfolders lack.
import { request } from "../../../api.js";
import { needsThumbnail } from "../../../photos/kinds.js";
import { canMake, costOf, thumbnailFor } from "./thumbnails.js";

/** One batch covers this many pages of 200 entries. */
const PAGES = 25;
/** A run asks before it downloads more than this. */
const UNASKED_BYTES = 200_000_000;

export class ThumbnailRun {
  /** One of searching, making, waiting (for the user), declined (by the node) and done. */
  state = "searching";
  /** The files of this batch that are left, the last one first. */
  missing = [];
  made = 0;
  failed = 0;
  batches = 0;
  error = null;
  #places;
  #allowed = navigator.connection?.saveData ? 0 : UNASKED_BYTES;
  #stop = null;
  #changed;

  /** `changed()` is called after each step. */
  constructor(bucket, folder, changed) {
    Object.assign(this, { bucket, folder });
    this.#places = [{ prefix: folder }];
    this.#changed = changed;
  }

  get isActive() {
    return this.state === "searching" || this.state === "making";
  }

  /** Whether some folders have not been read yet. */
  get hasMore() {
    return this.#places.length > 0;
  }

  /** The bytes that the rest of this batch downloads. */
  get cost() {
    return this.missing.reduce((sum, entry) => sum + costOf(this.bucket, entry), 0);
  }

  /** Start or continue. The files that were found so far are made without a question. */
  async start() {
    const { signal } = (this.#stop = new AbortController());
    this.error = null;
    try {
      this.#enter(await this.#work(signal));
    } catch (error) {
      if (signal.aborted) return;
      this.error = error;
      this.#enter("waiting");
    }
  }

  stop() {
    this.#stop.abort();
    this.#enter("waiting");
  }

  #enter(state) {
    this.state = state;
    this.#changed();
  }

  /** Return the state in which the work ends. */
  async #work(signal) {
    for (;;) {
      while (this.missing.length) {
        this.#enter("making");
        const result = await this.#make(this.missing.at(-1), signal);
        signal.throwIfAborted();
        if (result && !result.url) return "declined";
        this.missing.pop();
        this[result ? "made" : "failed"] += 1;
      }
      if (!this.hasMore) return "done";
      this.#enter("searching");
      await this.#findBatch(signal);
      if (this.cost > this.#allowed) return "waiting";
      this.#allowed -= this.cost;
    }
  }

  #make(entry, signal) {
    const make = () => thumbnailFor(this.bucket, entry, signal);
    // The grid may have begun the same download, and cancels it when it is left.
    const again = (error) =>
      error.name === "AbortError" && !signal.aborted ? make() : Promise.reject(error);
    return canMake(this.bucket, entry) && make().catch(again);
  }

  /** Changes nothing if it fails or is stopped. */
  async #findBatch(signal) {
    const [places, missing] = [[...this.#places], []];
    for (let pages = 0; pages < PAGES && places.length; pages++) {
      const query = places.pop();
      const path = `/api/objects/${this.bucket.id}`;
      const { folders, objects, next } = await request(path, { query, signal });
      if (next) places.push({ ...query, after: next });
      places.push(...folders.reverse().map((prefix) => ({ prefix })));
      missing.push(...objects.filter((entry) => !entry.thumbnail && needsThumbnail(entry)));
    }
    signal.throwIfAborted();
    this.#places = places;
    this.missing = missing.reverse();
    this.batches += 1;
  }
}
