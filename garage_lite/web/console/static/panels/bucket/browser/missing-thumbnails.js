// Makes the thumbnails that a shared folder lacks. The work is shown in the dialog, and continues
// in the corner of the page when the dialog is closed.
import { emit, useEvent } from "../../../events.js";
import { ErrorNotice, Notice, ProgressBar } from "../../../parts/status.js";
import { toast } from "../../../parts/toasts.js";
import { bytes, sanitizeName, t } from "../../../texts.js";
import { html, useLayoutEffect } from "../../../view.js";
import { nameOf } from "../name.js";
import { ThumbnailRun } from "./thumbnail-run.js";

/** One run for each folder, until it has ended well or the user has closed it. */
const runs = new Set();
let inDialog = null;

function changed() {
  for (const run of runs) {
    if (run === inDialog || run.state !== "done" || run.failed) continue;
    runs.delete(run);
    if (run.made) toast(t("photos.made", { n: run.made }));
  }
  emit("thumbnails-changed");
}

function dismiss(run) {
  runs.delete(run);
  changed();
}

/** Most folders lack nothing, so the first search is not shown. */
const isShown = (run) => run.state !== "searching" || run.batches > 0;

/** Starts the work when it appears. */
export function MissingThumbnails({ bucket, folder }) {
  useEvent("thumbnails-changed");
  useLayoutEffect(() => {
    const earlier = [...runs].find((run) => run.bucket.id === bucket.id && run.folder === folder);
    earlier?.stop();
    runs.delete(earlier);
    const run = (inDialog = new ThumbnailRun(bucket, folder, changed));
    runs.add(run);
    run.start();
    emit("thumbnails", { List });
    return () => {
      inDialog = null;
      // The user has seen the outcome.
      if (run.state === "done" || run.state === "declined") runs.delete(run);
      changed();
    };
  }, []);
  return inDialog && isShown(inDialog) && html`<${Progress} run=${inDialog} />`;
}

function List() {
  useEvent("thumbnails-changed");
  const shown = [...runs].filter((run) => run !== inDialog && isShown(run));
  return shown.map((run) => {
    const name = sanitizeName(run.folder.split("/").findLast(Boolean) ?? nameOf(run.bucket));
    const title = t("photos.title", { name });
    return html`<section key=${run} class="uploads jobs" aria-label=${title}>
      <div class="spread"><strong>${title}</strong>
        ${!run.isActive && html`<${Button} text="close" act=${() => dismiss(run)} />`}</div>
      <${Progress} run=${run} /></section>`;
  });
}

const Button = ({ text, act }) =>
  html`<button type="button" class="button small" onClick=${act}>${t(text)}</button>`;

function Progress({ run }) {
  const { state, made, failed, missing, error } = run;
  if (state === "declined") return html`<${Notice} kind="warn">${t("photos.declined")}<//>`;
  if (run.isActive) {
    const [done, total] = [made + failed, made + failed + missing.length];
    const isMaking = state === "making";
    const text = isMaking ? t("photos.making", { done, total }) : t("photos.searching");
    return html`<div class="stack tight">
      <${ProgressBar} value=${isMaking ? done / total : undefined} label=${text} />
      <div class="spread"><p class="soft" role="status">${text}</p>
        <${Button} text="browser.stop" act=${() => run.stop()} /></div></div>`;
  }
  const lack = t(run.hasMore ? "photos.missing_more" : "photos.missing", { n: missing.length });
  const cost = run.cost > 0 && t("photos.cost", { size: bytes(run.cost) });
  return html`
    ${made > 0 && html`<${Notice} kind="good">${t("photos.made", { n: made })}<//>`}
    ${failed > 0 && html`<${Notice}>${t("photos.not_made", { n: failed })}<//>`}
    <${ErrorNotice} error=${error} />
    ${missing.length > 0 && html`<${Notice} kind="warn">${lack} ${cost}<//>`}
    ${state === "waiting" && html`<div><${Button} text="photos.make" act=${() => run.start()} /></div>`}`;
}

addEventListener("beforeunload", (event) => {
  if ([...runs].some(({ state }) => state === "making")) event.preventDefault();
});
