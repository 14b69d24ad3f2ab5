// The grid view. The node has no image library, so the browser draws each image that scrolls into
// view: from its embedded preview if it has one, and otherwise from the whole file.
import { Icon } from "../../../parts/icon.js";
import { Notice } from "../../../parts/status.js";
import { bytes, t } from "../../../texts.js";
import { html, useEffect, useMemo, useRef, useState } from "../../../view.js";
import { contentOf, kindOf } from "./content.js";
import { embeddedPreview, HEAD_BYTES } from "./exif.js";
import { ActionsButton, EntryLink, iconOf, SelectBox } from "./list.js";

const IMAGE_BYTES = 16_000_000;
/** The grid asks before it downloads more than this. */
const BUDGET_BYTES = 200_000_000;
const DOWNLOADS = 2;
const PIXELS = 240;

const mayHavePreview = ({ key, size }) => /\.jpe?g$/i.test(key) && size > 2 * HEAD_BYTES;
/** The most that an entry's thumbnail downloads. */
const costOf = ({ size }) => (size > IMAGE_BYTES ? HEAD_BYTES : size);

/** Loads the thumbnails that are in view, a few at a time and within the budget. */
class Thumbnails {
  constructor(bucket, setPaused) {
    Object.assign(this, { bucket, setPaused, spent: 0, allowed: BUDGET_BYTES, running: 0 });
    this.jobs = new Map();
    this.visible = new Set();
    this.observer = new IntersectionObserver((changes) => {
      for (const { target, isIntersecting } of changes) {
        if (isIntersecting && this.jobs.has(target)) this.visible.add(target);
        else this.visible.delete(target);
      }
      this.startNext();
    }, { rootMargin: "200px" });
  }

  /** Draw `entry` on `canvas` once that is in view, then call `done`. Returns a function that cancels. */
  add(canvas, entry, done) {
    const controller = new AbortController();
    this.jobs.set(canvas, { entry, done, signal: controller.signal });
    this.observer.observe(canvas);
    return () => {
      this.forget(canvas);
      controller.abort();
    };
  }

  forget(canvas) {
    this.observer.unobserve(canvas);
    this.jobs.delete(canvas);
    this.visible.delete(canvas);
  }

  resume() {
    this.allowed = this.spent + BUDGET_BYTES;
    this.setPaused(false);
    this.startNext();
  }

  startNext() {
    for (const canvas of this.visible) {
      if (this.running >= DOWNLOADS) return;
      const job = this.jobs.get(canvas);
      if (this.spent + costOf(job.entry) > this.allowed) {
        this.setPaused(true);
        return;
      }
      this.forget(canvas);
      this.spent += costOf(job.entry);
      this.running += 1;
      // An image that cannot be loaded keeps its icon. Its preview says why.
      this.draw(canvas, job).then(job.done, () => {}).then(() => {
        this.running -= 1;
        this.startNext();
      });
    }
  }

  /** Return {image, matrix}. The ranges have an end, because the file may have grown since it was listed. */
  async load({ entry, signal }) {
    const download = async (start, end) => (await fetch(contentOf(this.bucket, entry.key, "media"), { headers: { Range: `bytes=${start}-${end - 1}` }, signal })).blob();
    const head = mayHavePreview(entry) ? await download(0, HEAD_BYTES) : new Blob();
    const preview = embeddedPreview(await head.arrayBuffer());
    const image = preview && await createImageBitmap(preview.blob).catch(() => null); // The photo itself may be intact.
    if (image) {
      this.spent -= costOf(entry) - HEAD_BYTES;
      return { image, matrix: preview.matrix };
    }
    if (entry.size > IMAGE_BYTES) throw new Error("the image is too large");
    return { image: await createImageBitmap(new Blob([head, await download(head.size, entry.size)])) };
  }

  async draw(canvas, job) {
    const { image, matrix = [1, 0, 0, 1] } = await this.load(job);
    const side = Math.min(image.width, image.height);
    canvas.width = canvas.height = PIXELS;
    const context = canvas.getContext("2d");
    context.imageSmoothingQuality = "high";
    context.setTransform(...matrix, PIXELS / 2, PIXELS / 2);
    context.drawImage(image, (image.width - side) / 2, (image.height - side) / 2, side, side, -PIXELS / 2, -PIXELS / 2, PIXELS, PIXELS);
    image.close();
  }
}

export function Grid({ entries, ...shared }) {
  const [paused, setPaused] = useState(false);
  const thumbnails = useMemo(() => new Thumbnails(shared.bucket.id, setPaused), [shared.bucket.id]);
  const resume = html`<button class="button small" onClick=${() => thumbnails.resume()}>${t("browser.load_thumbnails")}</button>`;
  return html`<div class="stack">
    <ul class="tiles">${entries.map((entry) => html`<li key=${entry.key}>
      <${EntryLink} entry=${entry} ...${shared}>
        <${Thumbnail} key=${`${entry.size} ${entry.modified}`} entry=${entry} thumbnails=${thumbnails} /><//>
      <${SelectBox} entry=${entry} ...${shared} /><${ActionsButton} entry=${entry} ...${shared} /></li>`)}</ul>
    ${paused && html`<div class="tiles-paused"><${Notice} action=${resume}>${t("browser.thumbnails_paused", { size: bytes(thumbnails.spent) })}<//></div>`}</div>`;
}

function Thumbnail({ entry, thumbnails }) {
  const canvas = useRef(null);
  const [drawn, setDrawn] = useState(false);
  const wanted = kindOf(entry.key) === "img" && entry.size > 0 && (entry.size <= IMAGE_BYTES || mayHavePreview(entry));
  useEffect(() => (wanted ? thumbnails.add(canvas.current, entry, () => setDrawn(true)) : undefined), []);
  return html`<div class="thumbnail ${drawn ? "drawn" : ""}"><${Icon} name=${iconOf(entry.key)} />
    ${wanted && html`<canvas ref=${canvas} width="1" height="1" aria-hidden="true"></canvas>`}</div>`;
}
