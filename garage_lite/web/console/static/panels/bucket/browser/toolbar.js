// The controls above the files: the path, the buttons, the search, the sort order and the view.
import { Icon } from "../../../parts/icon.js";
import { SearchBox } from "../../../parts/list.js";
import { mediaKind } from "../../../photos/kinds.js";
import { to } from "../../../router.js";
import { sanitizeName, t } from "../../../texts.js";
import { isReadOnly, mayWrite, seesVersions } from "../../../user.js";
import { html, useRef, useState } from "../../../view.js";
import { titleOf } from "../name.js";
import { UploadButtons } from "./adding.js";
import { isGiven } from "./given.js";

const ORDERS = ["name", "size", "modified"].flatMap((sort) => [
  { sort, descending: false },
  { sort, descending: true },
]);
const VIEWS = ["list", "grid"];
const orderName = ({ sort, descending }) => `${sort}_${descending ? "descending" : "ascending"}`;

/** Keep one of `choices` in the browser's storage. The first is the default. */
function useStored(key, choices, nameOfChoice = String) {
  const [name, setName] = useState(() => localStorage.getItem(key));
  const choose = (choice) => {
    setName(nameOfChoice(choice));
    localStorage.setItem(key, nameOfChoice(choice));
  };
  return [choices.find((choice) => nameOfChoice(choice) === name) ?? choices[0], choose];
}

/** Return the typed search and the sort order, with their setters. */
export function useViewOptions(search) {
  const [typed, setTyped] = useState(search);
  const [order, setOrder] = useStored("files order", ORDERS, orderName);
  return { typed, setTyped, order, setOrder };
}

/**
 * Return the view and its setter. Folders that hold mostly photos and videos have a choice of their
 * own, by default the grid. A folder's first entries decide, so that the view stays while it changes.
 */
export function useView(files, at) {
  const kind = useRef({});
  if (kind.current.at !== at && files?.length)
    kind.current = { at, isPhotos: files.filter(mediaKind).length * 2 > files.length };
  const ofFiles = useStored("files view", VIEWS);
  const ofPhotos = useStored("photos view", [...VIEWS].reverse());
  return kind.current.at === at && kind.current.isPhotos ? ofPhotos : ofFiles;
}

/** `download` is set if the folder can be downloaded as a whole. */
export function Toolbar({ bucket, at, options, add, open, download, packing }) {
  const [expanded, setExpanded] = useState(false);
  const mayGoBack = mayWrite(bucket, at) && seesVersions(bucket, at);
  const button = (icon, text, act, disabled) => html`<button class="button" disabled=${disabled}
    onClick=${act}><${Icon} name=${icon} />${t(text)}</button>`;
  return html`<div class="stack files-tools ${expanded ? "" : "collapsed"}">
    <div class="files-head">
      ${at && html`<${Path} bucket=${bucket} at=${at} />`}
      <div class="row">
        ${mayWrite(bucket, at) && html`<${UploadButtons} add=${add} />`}
        ${mayWrite(bucket, at) && button("folder", "files.new_folder", () => open("folder"))}
        ${isGiven(bucket, at) && !isReadOnly() && button("share", "share", () => open("share", { key: at }))}
        ${download && button("down", "files.zip", download, packing)}
        ${mayGoBack && button("history", "browser.go_back", () => open("rewind", { key: at }))}
      </div>
    </div>
    <${ViewOptions} ...${options} />
    <button class="button entry-actions more-tools" aria-label=${t("browser.tools")} aria-expanded=${String(expanded)}
      onClick=${() => setExpanded(!expanded)}><${Icon} name="more" /></button>
  </div>`;
}

function ViewOptions({ typed, setTyped, order, setOrder, view, setView }) {
  return html`<div class="files-view">
    <${SearchBox} label=${t("browser.search")} value=${typed} onInput=${(event) => setTyped(event.target.value)} />
    <select aria-label=${t("browser.sort")} value=${orderName(order)}
      onChange=${(event) => setOrder(ORDERS[event.target.selectedIndex])}>
      ${ORDERS.map(orderName).map(
        (name) => html`<option key=${name} value=${name}>
        ${t(`browser.${name}`)}</option>`,
      )}</select>
    <div class="segments" role="group" aria-label=${t("browser.view")}>${VIEWS.map(
      (name) => html`
      <button key=${name} aria-pressed=${view === name ? "true" : "false"} onClick=${() => setView(name)}>
        ${t(`browser.${name}`)}</button>`,
    )}</div></div>`;
}

/** Links to the folders above `at`, in the given `tab` of the bucket. */
export function Path({ bucket, at, tab = "files" }) {
  const names = at.split("/").filter(Boolean);
  const steps = names.map((name, index) => ({
    name,
    at: `${names.slice(0, index + 1).join("/")}/`,
  }));
  return html`<nav class="path" aria-label=${t("files.path")}>
    <a href=${to("buckets", bucket.id, tab)}>${titleOf(bucket)}</a>
    ${steps.map(
      (step) => html`<span key=${step.at}><span aria-hidden="true"> / </span>
      <a href=${to("buckets", bucket.id, tab, { at: step.at })}>${sanitizeName(step.name)}</a></span>`,
    )}</nav>`;
}
