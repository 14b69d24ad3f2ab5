// The grid view: the folders, and below them the files as rows of tiles that fill the width.
import { Notice } from "../../../parts/status.js";
import { mediaKind } from "../../../photos/kinds.js";
import { bytes, t } from "../../../texts.js";
import { html } from "../../../view.js";
import { dayHeading, dayOf } from "./dates.js";
import { ActionsButton, entryAttributes, EntryLink, SelectBox } from "./entry.js";
import { isFolder } from "./folder.js";
import { Picture, usePictures } from "./pictures.js";
import { SharingMark } from "./sharing-marks.js";

/** The grid asks before it downloads more originals than this: 20 seconds of a 10 Mbps link. */
const FIRST_BUDGET_BYTES = 25_000_000;
/** A tile's width divided by its height. Panoramas and screenshots are cropped to these. */
const [RATIO_MIN, RATIO_MAX] = [0.66, 2];
const USUAL_RATIO = 4 / 3;

function ratioOf(entry) {
  if (!mediaKind(entry)) return 1;
  const { width, height } = entry.thumbnail ?? {};
  return width && height ? Math.min(Math.max(width / height, RATIO_MIN), RATIO_MAX) : USUAL_RATIO;
}

/** Return the groups by name: "folders", and then "files" or the start of each day. */
function groupsOf(entries, isByDate) {
  const groups = new Map();
  for (const entry of entries) {
    const name = isFolder(entry.key) ? "folders" : isByDate ? dayOf(entry.modified) : "files";
    if (!groups.has(name)) groups.set(name, []);
    groups.get(name).push(entry);
  }
  return groups;
}

export function Grid({ files }) {
  const allowedBytes = navigator.connection?.saveData ? 0 : FIRST_BUDGET_BYTES;
  const pictures = usePictures(files.bucket, files.isCovered, { allowedBytes });
  const tile = (entry) =>
    html`<${Tile} key=${entry.key} files=${files} entry=${entry} tiles=${pictures.tiles} />`;
  const group = ([name, entries]) => html`<div key=${name}>
    ${typeof name === "number" && html`<h2 class="day">${dayHeading(name, Date.now())}</h2>`}
    <ul class=${name === "folders" ? "folder-tiles" : "wall"}>${entries.map(tile)}</ul></div>`;
  const allow = html`<button class="button small" onClick=${pictures.allowMore}>${t("photos.make")}</button>`;
  return html`<div class="tile-groups">
    ${[...groupsOf(files.entries, files.order.sort === "modified")].map(group)}
    ${
      pictures.waitingBytes > 0 &&
      html`<div class="tiles-paused">
        <${Notice} action=${allow}>${t("photos.paused", { size: bytes(pictures.waitingBytes) })}<//></div>`
    }</div>`;
}

const Tile = ({ files, entry, tiles }) => html`
  <li ...${entryAttributes(files, entry)} style=${{ "--ratio": `${ratioOf(entry)}` }}>
    <${EntryLink} files=${files} entry=${entry}><${Picture} bucket=${files.bucket} entry=${entry} tiles=${tiles} /><//>
    <span class="tile-marks"><${SharingMark} shares=${files.shares.get(entry.key)} /></span>
    <${SelectBox} files=${files} entry=${entry} /><${ActionsButton} files=${files} entry=${entry} /></li>`;
