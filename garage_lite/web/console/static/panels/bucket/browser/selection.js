// Selecting entries of a list or grid that is loaded only in part.
//
// A selection is either a set of keys, or everything except a set of keys. Its size in memory
// therefore depends on what the user clicked and not on the size of the folder.
import { HeaderButton } from "../../../parts/header.js";
import { t } from "../../../texts.js";
import { html, useState } from "../../../view.js";

const NOTHING = { isAll: false, keys: new Set(), recent: [] };
/** "Select all" names each entry up to this number, so that dialogs can list them. */
const NAMED_MAX = 200;

/** Return the keys of `entries` from one key to another, in either order. */
function rangeOf(entries, ...ends) {
  const [a, b] = ends.map((end) => entries.findIndex(({ key }) => key === end));
  if (a < 0 || b < 0) return [];
  return entries.slice(Math.min(a, b), Math.max(a, b) + 1).map(({ key }) => key);
}

/**
 * Keep the selection of a list: {entries, total, reading}, as `useFolder` returns it.
 * `scope` says what is listed, such as {folder, search}. A new scope starts with nothing selected.
 * `isNested` says that an entry can be inside another.
 */
export function useSelection({ entries = [], total = 0, reading }, scope, isNested = false) {
  const id = JSON.stringify(scope);
  const [stored, store] = useState({ ...NOTHING, id });
  const state = stored.id === id ? stored : { ...NOTHING, id };
  if (state !== stored) store(state);
  const { isAll, keys, recent } = state;
  // A search can list a folder and files in it. Leaving the folder out leaves those out too.
  const folders = isAll ? [...keys].filter((key) => key.endsWith("/")) : [];
  const isInLeftOut = (key) =>
    isNested && folders.some((each) => key !== each && key.startsWith(each));
  const has = (key) => keys.has(key) !== isAll && !isInLeftOut(key);
  const leftOut =
    keys.size + entries.filter(({ key }) => !keys.has(key) && isInLeftOut(key)).length;
  const count = isAll ? Math.max(total - leftOut, 0) : keys.size;
  const change = (selected, unselected, clicked = []) => {
    const now = new Set(keys);
    for (const key of isAll ? unselected : selected) now.add(key);
    for (const key of isAll ? selected : unselected) now.delete(key);
    store(
      isAll && now.size >= total ? { ...NOTHING, id } : { id, isAll, keys: now, recent: clicked },
    );
  };
  const loaded = entries.map(({ key }) => key);
  const between = recent.length === 2 && recent.every(has) ? rangeOf(entries, ...recent) : [];
  const clear = () => store({ ...NOTHING, id });
  const selectAll = () =>
    total > Math.min(loaded.length, NAMED_MAX)
      ? store({ ...NOTHING, id, isAll: true })
      : change(loaded, []);
  return {
    count,
    total,
    has,
    isInLeftOut,
    clear,
    hasLoaded: loaded.length > 0 && loaded.every(has),
    selectLoaded: () => change(loaded, []),
    /** Set if there is more to select, and it is known how much. */
    selectAll: count < total && !reading && selectAll,
    /** Set if the last two clicks selected the ends of a range. It needs no keyboard. */
    selectBetween: !between.every(has) && (() => change(between, [])),
    /** With `isRange`, the entries since the previous click change too. */
    toggle(key, isRange) {
      const range = isRange ? rangeOf(entries, recent.at(-1), key) : [];
      const clicked = [...recent.slice(-1), key];
      if (has(key)) change([], [key, ...range], clicked);
      else change([key, ...range], [], clicked);
    },
    /** Move the end of a range from the entry `key` to the entry `next`, as Shift and an arrow do. */
    extend(key, next) {
      const anchor = recent.length === 2 && recent[1] === key ? recent[0] : key;
      const range = rangeOf(entries, anchor, next);
      const left = rangeOf(entries, anchor, key).filter((each) => !range.includes(each));
      change(range, left, [anchor, next]);
    },
    /** Return {keys}, with `everything` instead if entries that are not loaded are selected. */
    value: () =>
      isAll
        ? { keys: [], everything: { ...scope, except: [...keys], count } }
        : { keys: [...keys] },
  };
}

/** The check box of one entry. A click with Shift selects a range. */
export const EntryBox = ({ selection, entry, name, disabled }) => html`
  <input type="checkbox" class="entry-box" data-entry-box aria-label=${t("files.choose", { name })}
    disabled=${disabled || selection.isInLeftOut(entry.key)} checked=${selection.has(entry.key)}
    onClick=${(event) => selection.toggle(entry.key, event.shiftKey)} />`;

/** The check box in the head of a table. It selects the loaded entries. */
export const AllBox = ({ selection }) => html`
  <input type="checkbox" class="entry-box" aria-label=${t("files.choose_all")} checked=${selection.hasLoaded}
    indeterminate=${selection.count > 0 && !selection.hasLoaded}
    onChange=${selection.hasLoaded ? selection.clear : selection.selectLoaded} />`;

/** Return the menu items that add to a selection. */
export const extendingItems = ({ total, selectAll, selectBetween }) => [
  selectAll && { icon: "good", text: t("selection.all", { n: total }), run: selectAll },
  selectBetween && { icon: "sort", text: t("selection.between"), run: selectBetween },
];

/**
 * The header while something is selected. `children` are the buttons that act on the selection.
 * They include a menu with `extendingItems`, for which a narrow screen has no room here.
 */
export function SelectionHeader({ selection, children }) {
  const extend = (item) =>
    item && html`<button class="tool quiet roomy-only" onClick=${item.run}>${item.text}</button>`;
  return html`<header class="page-head chosen">
    <${HeaderButton} icon="close" text=${t("files.choose_none")} onClick=${selection.clear} />
    <h1 class="one-line"><span role="status">${t("files.chosen", { n: selection.count })}</span></h1>
    <div class="head-title">${extendingItems(selection).map(extend)}</div>
    ${children}</header>`;
}
