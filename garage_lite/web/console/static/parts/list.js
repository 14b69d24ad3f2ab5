// Lists of any length: reading all their pages, filtering them, and showing a part at a time.
import { read } from "../api.js";
import { t } from "../texts.js";
import { html, useMemo, useRef, useState } from "../view.js";
import { Field } from "./dialog.js";
import { Icon } from "./icon.js";

/** Bounds the node's memory for a response. Each request costs up to two round trips between nodes. */
const REQUEST_ITEMS = 2000;
const PAGE_ITEMS = 100;
/** A list with more items than this gets a filter. */
const UNFILTERED_MAX = 20;

const idOf = (item) => item.id ?? item.accessKeyId;

/** Return all items of an Admin API list. Its `offset` is the id of a page's first item. */
export async function readAll(operation, signal) {
  const items = new Map();
  let offset;
  for (;;) {
    const page = await read(operation, { offset, limit: REQUEST_ITEMS }, { signal });
    for (const item of page) items.set(idOf(item), item);
    if (page.length < REQUEST_ITEMS) return [...items.values()];
    offset = idOf(page.at(-1));
  }
}

export const sortedBy = (items, textOf) =>
  items
    .map((item) => [textOf(item), item])
    .sort(([a], [b]) => a.localeCompare(b))
    .map(([, item]) => item);

const folded = (text) => text.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase();

/** Return the items whose text has every typed word, ignoring case and accents. */
export function matching(items, textOf, typed) {
  const words = folded(typed).split(/\s+/).filter(Boolean);
  const hasWords = (text) => words.every((word) => text.includes(word));
  return words.length ? items.filter((item) => hasWords(folded(textOf(item)))) : items;
}

export const SearchBox = ({ label, ...attributes }) => html`
  <label class="search"><span class="hidden-text">${label}</span><${Icon} name="search" />
    <input type="search" maxlength="200" autocapitalize="none" placeholder=${label} ...${attributes} /></label>`;

/** `list` is {entries, total, hasMore, more}. */
export const More = ({ list }) =>
  list.entries &&
  list.total > list.entries.length &&
  html`<div class="row middle"><span class="soft">
    ${t("browser.shown", { n: list.entries.length, total: list.total })}</span>
    <button type="button" class="button" disabled=${!list.hasMore} onClick=${list.more}>
      ${t("files.more")}</button></div>`;

/** Return the first pages of `items`, as the `list` of `More`. A new `view` starts over. */
export function usePages(items, view = "") {
  const [state, setState] = useState({});
  const shown = state.view === view ? state.shown : PAGE_ITEMS;
  return {
    entries: items.slice(0, shown),
    total: items.length,
    hasMore: items.length > shown,
    more: () => setState({ view, shown: shown + PAGE_ITEMS }),
  };
}

/** Return the items that match the filter, and its field. Enter there submits no form. */
function useFilter(items, textOf, onEnter) {
  const [typed, setTyped] = useState("");
  const found = useMemo(() => matching(items, textOf, typed), [items, typed]);
  const pressed = (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    onEnter?.();
  };
  const field =
    textOf &&
    (items.length > UNFILTERED_MAX || typed) &&
    html`<div class="files-view"><${SearchBox} label=${t("list.filter", { n: items.length })} value=${typed}
      onInput=${(event) => setTyped(event.target.value)} onKeyDown=${pressed} /></div>`;
  const none = typed && !found.length && html`<p class="soft" role="status">${t("list.none")}</p>`;
  return { typed, found, field, none };
}

/** Render `children(entries)` for a part of `items`. With `textOf(item)`, a long list has a filter. */
export function PagedList({ items, textOf, children }) {
  const { typed, found, field, none } = useFilter(items, textOf);
  const list = usePages(found, typed);
  return html`${field}${none || children(list.entries)}<${More} list=${list} />`;
}

/**
 * A field that selects one of `options`, each {value, text}. A long list has a filter, which hides
 * neither the selected option nor those in `before` and `after`. Without `value`, the field keeps the
 * selection itself.
 */
export function Choice({ options, before = [], after = [], value, setValue, required, ...field }) {
  const select = useRef(null);
  const [own, setOwn] = useState();
  const focus = () => select.current.focus();
  const filter = useFilter(options, ({ text }) => text, focus);
  const all = [...before, ...options, ...after];
  const chosen = value ?? (all.find((each) => each.value === own) ?? all[0])?.value;
  const found = new Set([...before, ...filter.found, ...after]);
  const shown = all.filter((each) => found.has(each) || each.value === chosen);
  const choose = ({ target }) => (setValue ?? setOwn)(target.value);
  return html`<${Field} ...${field}>${(attributes) => html`${filter.field}
    <select ...${attributes} ref=${select} required=${required} value=${chosen} onChange=${choose}>
      ${shown.map((each) => html`<option key=${each.value} value=${each.value}>${each.text}</option>`)}</select>
    ${
      filter.typed &&
      html`<p class="hint" role="status">${t("list.matches", { n: filter.found.length })}</p>`
    }`}<//>`;
}
