// The grid view. The node has no image library, so the browser draws each image that scrolls into
// view: from its embedded preview if it has one, and otherwise from the whole file.
import { Icon } from "../../../parts/icon.js";
import { Notice } from "../../../parts/status.js";
import { bytes, t } from "../../../texts.js";
import { html, useEffect, useMemo, useRef, useState } from "../../../view.js";
import { contentOf, isHeic, kindOf } from "./content.js";
import { embeddedPreview, HEAD_BYTES } from "./exif.js";
import { ActionsButton, EntryLink, iconOf, SelectBox } from "./list.js";

const IMAGE_BYTES = 16_000_000;
/** The grid asks before whole images take its downloads beyond this. Embedded previews always load. */
const FIRST_BUDGET_BYTES = 4_000_000;
/** What the user allows with each answer. */
const BUDGET_BYTES = 200_000_000;
const DOWNLOADS = 2;
const PIXELS = 240;

const mayHavePreview = ({ key, size }) => /\.jpe?g$/i.test(key) && size > HEAD_BYTES;
/** The bytes that a job downloads next. The range has an end, because the file may have grown since it was listed. */
const costOf = ({ entry, isWhole }) => (isWhole ? entry.size : HEAD_BYTES);

/** Loads the thumbnails that are in view, a few at a time and within the budget. */
class Thumbnails {
  constructor(bucket, setWaitingBytes) {
    Object.assign(this, {
      bucket,
      setWaitingBytes,
      spent: 0,
      allowed: FIRST_BUDGET_BYTES,
      running: 0,
      showsHeic: null,
    });
    this.jobs = new Map();
    this.visible = new Set();
    this.observer = new IntersectionObserver(
      (changes) => {
        for (const { target, isIntersecting } of changes) {
          if (isIntersecting && this.jobs.has(target)) this.visible.add(target);
          else this.visible.delete(target);
        }
        this.startNext();
      },
      { rootMargin: "200px" },
    );
  }

  /** Draw `entry` on `canvas` once that is in view, then call `done`. Returns a function that cancels. */
  add(canvas, entry, done) {
    const controller = new AbortController();
    this.watch(canvas, { entry, done, signal: controller.signal, isWhole: !mayHavePreview(entry) });
    return () => {
      this.forget(canvas);
      controller.abort();
    };
  }

  watch(canvas, job) {
    this.jobs.set(canvas, job);
    this.observer.observe(canvas);
  }

  forget(canvas) {
    this.observer.unobserve(canvas);
    this.jobs.delete(canvas);
    this.visible.delete(canvas);
  }

  resume() {
    this.allowed = this.spent + BUDGET_BYTES;
    this.startNext();
  }

  /** Start the cheapest jobs first, so that whole images get only the budget that previews leave. */
  startNext() {
    const waiting = [...this.visible]
      .map((canvas) => [canvas, this.jobs.get(canvas)])
      .filter(([, { entry }]) => !isHeic(entry.key) || this.showsHeic !== false)
      .sort(([, a], [, b]) => costOf(a) - costOf(b));
    let waitingBytes = 0;
    for (const [canvas, job] of waiting) {
      const cost = costOf(job);
      if (cost > HEAD_BYTES && this.spent + cost > this.allowed) waitingBytes += cost;
      else if (this.running < DOWNLOADS) this.start(canvas, job);
    }
    this.setWaitingBytes(waitingBytes);
  }

  start(canvas, job) {
    this.forget(canvas);
    this.spent += costOf(job);
    this.running += 1;
    // An image that cannot be loaded keeps its icon. Its preview says why.
    this.load(canvas, job)
      .catch(() => {})
      .then(() => {
        this.running -= 1;
        this.startNext();
      });
  }

  async load(canvas, job) {
    const { entry, signal, isWhole } = job;
    const response = await fetch(contentOf(this.bucket, entry.key, "media"), {
      headers: { Range: `bytes=0-${costOf(job) - 1}` },
      signal,
    });
    if (!response.ok) return;
    const source = isWhole
      ? { blob: await response.blob() }
      : embeddedPreview(await response.arrayBuffer());
    const image = source && (await createImageBitmap(source.blob).catch(() => null));
    if (isHeic(entry.key)) this.showsHeic ||= Boolean(image);
    if (image) {
      this.draw(canvas, image, source.matrix);
      job.done();
    } else if (!isWhole && entry.size <= IMAGE_BYTES && !signal.aborted)
      this.watch(canvas, { ...job, isWhole: true });
  }

  draw(canvas, image, matrix = [1, 0, 0, 1]) {
    const side = Math.min(image.width, image.height);
    canvas.width = canvas.height = PIXELS;
    const context = canvas.getContext("2d");
    context.imageSmoothingQuality = "high";
    context.setTransform(...matrix, PIXELS / 2, PIXELS / 2);
    context.drawImage(
      image,
      (image.width - side) / 2,
      (image.height - side) / 2,
      side,
      side,
      -PIXELS / 2,
      -PIXELS / 2,
      PIXELS,
      PIXELS,
    );
    image.close();
  }
}

export function Grid({ entries, ...shared }) {
  const [waitingBytes, setWaitingBytes] = useState(0);
  const thumbnails = useMemo(
    () => new Thumbnails(shared.bucket.id, setWaitingBytes),
    [shared.bucket.id],
  );
  const resume = html`<button class="button small" onClick=${() => thumbnails.resume()}>${t("browser.load_thumbnails")}</button>`;
  return html`<div class="stack">
    <ul class="tiles">${entries.map(
      (entry) => html`<li key=${entry.key}>
      <${EntryLink} entry=${entry} ...${shared}>
        <${Thumbnail} key=${`${entry.size} ${entry.modified}`} entry=${entry} thumbnails=${thumbnails} /><//>
      <${SelectBox} entry=${entry} ...${shared} /><${ActionsButton} entry=${entry} ...${shared} /></li>`,
    )}</ul>
    ${waitingBytes > 0 && html`<div class="tiles-paused"><${Notice} action=${resume}>${t("browser.thumbnails_paused", { size: bytes(waitingBytes) })}<//></div>`}</div>`;
}

function Thumbnail({ entry, thumbnails }) {
  const canvas = useRef(null);
  const [drawn, setDrawn] = useState(false);
  const wanted =
    kindOf(entry.key) === "img" &&
    entry.size > 0 &&
    (entry.size <= IMAGE_BYTES || mayHavePreview(entry));
  useEffect(
    () => (wanted ? thumbnails.add(canvas.current, entry, () => setDrawn(true)) : undefined),
    [],
  );
  return html`<div class="thumbnail ${drawn ? "drawn" : ""}"><${Icon} name=${iconOf(entry.key)} />
    ${wanted && html`<canvas ref=${canvas} width="1" height="1" aria-hidden="true"></canvas>`}</div>`;
}
