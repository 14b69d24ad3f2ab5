// Selecting entries of a list or grid that is loaded only in part.
//
// A selection is either a set of keys, or everything except a set of keys. Its size in memory
// therefore depends on what the user clicked and not on the size of the folder.
import { Icon } from "../../../parts/icon.js";
import { t } from "../../../texts.js";
import { html, useState } from "../../../view.js";

const NOTHING = { isAll: false, keys: new Set(), recent: [] };
/** "Select all" names each entry up to this number, so that dialogs can list them. */
const NAMED_MAX = 200;
const STEPS = { ArrowUp: -1, ArrowLeft: -1, ArrowDown: 1, ArrowRight: 1 };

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
  const set = (changed, isOn, clicked = []) => {
    const now = new Set(keys);
    for (const key of changed) {
      if (isOn === isAll) now.delete(key);
      else now.add(key);
    }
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
      : set(loaded, true);
  return {
    count,
    total,
    has,
    isInLeftOut,
    clear,
    hasLoaded: loaded.length > 0 && loaded.every(has),
    selectLoaded: () => set(loaded, true),
    /** Set if there is more to select, and it is known how much. */
    selectAll: count < total && !reading && selectAll,
    /** Set if the last two clicks selected the ends of a range. It needs no keyboard. */
    selectBetween: !between.every(has) && (() => set(between, true)),
    /** With `isRange`, the entries since the previous click change too. */
    toggle(key, isRange) {
      const range = isRange ? rangeOf(entries, recent.at(-1), key) : [];
      set([key, ...range], !has(key), [...recent.slice(-1), key]);
    },
    /** Move the end of the selection by one entry. Returns whether there is such an entry. */
    extend(key, step) {
      const next = loaded[loaded.indexOf(key) + step];
      if (next === undefined) return false;
      const isReturning =
        has(key) &&
        has(next) &&
        recent.at(-1) === key &&
        recent.at(-2) !== undefined &&
        rangeOf(entries, recent.at(-2), key).includes(next);
      const anchor = recent.at(-1) === key && recent.length === 2 ? recent[0] : key;
      set(isReturning ? [key] : [key, next], !isReturning, [anchor, next]);
      return true;
    },
    /** Return {keys}, with `everything` instead if entries that are not loaded are selected. */
    value: () =>
      isAll
        ? { keys: [], everything: { ...scope, except: [...keys], count } }
        : { keys: [...keys] },
  };
}

/** The check box of one entry. Shift with a click, the space bar or an arrow key selects a range. */
export function EntryBox({ selection, entry, name, disabled }) {
  const pressed = (event) => {
    if (!event.shiftKey) return;
    const step = STEPS[event.key];
    if (step || event.key === " ") event.preventDefault();
    if (event.key === " ") selection.toggle(entry.key, true);
    if (step && selection.extend(entry.key, step)) {
      const boxes = [...event.target.closest("tbody, ul").querySelectorAll("[data-entry-box]")];
      boxes[boxes.indexOf(event.target) + step]?.focus();
    }
  };
  return html`<input type="checkbox" class="box" data-entry-box aria-label=${t("files.choose", { name })}
    disabled=${disabled || selection.isInLeftOut(entry.key)} checked=${selection.has(entry.key)}
    onClick=${(event) => selection.toggle(entry.key, event.shiftKey)}
    onKeyDown=${pressed} onKeyUp=${(event) => event.shiftKey && event.key === " " && event.preventDefault()} />`;
}

/** The check box in the head of a table. It selects the loaded entries. */
export const AllBox = ({ selection }) => html`
  <input type="checkbox" class="box" aria-label=${t("files.choose_all")} checked=${selection.hasLoaded}
    indeterminate=${selection.count > 0 && !selection.hasLoaded}
    onChange=${selection.hasLoaded ? selection.clear : selection.selectLoaded} />`;

/** The size of the selection and the ways to change it. `children` are the buttons that act on it. */
export function SelectionBar({ selection, children }) {
  const { count, total, selectAll, selectBetween, clear } = selection;
  const button = (action, text) =>
    action && html`<button class="button small quiet" onClick=${action}>${text}</button>`;
  return (
    count > 0 &&
    html`<div class="chosen">
      <div class="row chosen-count">
        <button class="button quiet icon small" aria-label=${t("files.choose_none")} title=${t("files.choose_none")}
          onClick=${clear}><${Icon} name="close" /></button>
        <span role="status">${t("files.chosen", { n: count })}</span>
        ${button(selectAll, t("selection.all", { n: total }))}${button(selectBetween, t("selection.between"))}</div>
      <div class="row">${children}</div></div>`
  );
}
