// Offers to make the thumbnails that a shared folder lacks, since its visitors cannot make them.
import { request } from "../../../api.js";
import { ErrorNotice, Notice, ProgressBar } from "../../../parts/status.js";
import { bytes, t } from "../../../texts.js";
import { mayWrite } from "../../../user.js";
import { html, useEffect, useMemo, useState } from "../../../view.js";
import { canMake, costOf, isKnown, thumbnailFor } from "./thumbnails.js";

/** One offer covers this many pages of 200 entries. The next offer continues after them. */
const PAGES = 25;

/** Return the next files without a thumbnail. `places` holds the pages that are still to be read. */
async function findMissing(bucket, places, signal) {
  const missing = [];
  for (let pages = 0; pages < PAGES && places.length; pages++) {
    const query = places.pop();
    const { folders, objects, next } = await request(`/api/objects/${bucket.id}`, {
      query,
      signal,
    });
    if (next) places.push({ ...query, after: next });
    places.push(...folders.reverse().map((prefix) => ({ prefix })));
    const isMissing = (entry) => canMake(entry) && !isKnown(bucket.id, entry);
    missing.push(...objects.filter((entry) => isMissing(entry) && mayWrite(bucket, entry.key)));
  }
  return missing;
}

export function MissingThumbnails({ bucket, folder }) {
  const [state, setState] = useState({ missing: [], made: 0, failed: 0 });
  const { places, stop } = useMemo(
    () => ({ places: [{ prefix: folder }], stop: new AbortController() }),
    [],
  );
  const update = (values) =>
    stop.signal.aborted || setState((before) => ({ ...before, ...values }));
  const find = async () => update({ missing: await findMissing(bucket, places, stop.signal) });
  useEffect(() => {
    find().catch((error) => update({ error }));
    return () => stop.abort();
  }, []);
  const { missing, done, error, isDeclined } = state;
  const makeAll = async () => {
    let { made, failed } = state;
    for (const [index, entry] of missing.entries()) {
      update({ done: index, error: null });
      stop.signal.throwIfAborted();
      const result = canMake(entry) && (await thumbnailFor(bucket.id, entry, stop.signal));
      if (result && !result.url) return update({ isDeclined: true });
      if (result) made += 1;
      else failed += 1;
    }
    update({ made, failed, missing: [] });
    return find();
  };
  const start = () =>
    makeAll()
      .catch((error) => update({ error }))
      .then(() => update({ done: undefined }));
  if (isDeclined) return html`<${Notice} kind="warn">${t("photos.declined")}<//>`;
  if (done !== undefined && missing.length) {
    const text = t("photos.making", { done, total: missing.length });
    return html`<div class="stack"><${ProgressBar} value=${done / missing.length} label=${text} />
      <p class="soft" role="status">${text}</p></div>`;
  }
  const size = bytes(missing.reduce((sum, entry) => sum + costOf(entry), 0));
  const offer = t(places.length ? "photos.missing_more" : "photos.missing", {
    n: missing.length,
    size,
  });
  const button = html`<button type="button" class="button small" onClick=${start}>${t("photos.make")}</button>`;
  return html`
    ${state.made > 0 && html`<${Notice} kind="good">${t("photos.made", { n: state.made })}<//>`}
    ${state.failed > 0 && html`<${Notice}>${t("photos.not_made", { n: state.failed })}<//>`}
    <${ErrorNotice} error=${error} />
    ${missing.length > 0 && html`<${Notice} action=${button}>${offer}<//>`}`;
}
