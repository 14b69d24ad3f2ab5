// The keys of a list or grid. They work wherever the focus is, except in a dialog or a text field.
//
// The arrows, Home and End move the focus, and select with Shift. The space bar selects one entry,
// Ctrl+A all and Escape none. Enter needs no code, because the focus is on a link.
import { useEvent } from "../../../events.js";
import { useLayoutEffect, useRef } from "../../../view.js";

const ENTRIES = "main [data-key]";
const TEXT_FIELD = "textarea, select, input:not([type=checkbox])";
const COMMANDS = { Delete: "delete", F2: "rename" };

const allEntries = () => [...document.querySelectorAll(ENTRIES)];

/** Focus an entry's link, or its check box if the focus comes `from` one. */
function focusEntry(entry, from) {
  const box = entry.querySelector("[data-entry-box]:enabled");
  const link = entry.querySelector("[data-opens]");
  (from?.matches("[data-entry-box]") ? (box ?? link) : (link ?? box))?.focus();
}

/** Return the entry in the next or previous line that is nearest to `entries[at]`. */
function inNextLine(entries, at, step) {
  const from = entries[at].getBoundingClientRect();
  const distance = (box) => Math.abs(box.left + box.right - from.left - from.right);
  let nearest = null;
  for (let index = at + step; entries[index]; index += step) {
    const box = entries[index].getBoundingClientRect();
    if (box.top === from.top) continue;
    if (nearest && box.top !== nearest.box.top) break;
    if (!nearest || distance(box) < distance(nearest.box)) nearest = { index, box };
  }
  return nearest && entries[nearest.index];
}

/** Return the entry to which a key leads from `current`, or to the first in view without one. */
function destination(key, current) {
  const entries = allEntries();
  if (key === "Home" || key === "End") return entries.at(key === "End" ? -1 : 0);
  const headerEnd = document.querySelector(".page-head:not([hidden])")?.offsetHeight ?? 0;
  if (!current) return entries.find((each) => each.getBoundingClientRect().top >= headerEnd);
  const at = entries.indexOf(current);
  const step = key === "ArrowDown" || key === "ArrowRight" ? 1 : -1;
  const isVertical = key === "ArrowDown" || key === "ArrowUp";
  return isVertical ? inNextLine(entries, at, step) : entries[at + step];
}

/** Return "Delete" or "F2" for these keys. A Mac has Command+Backspace for Delete. */
export function shortcutOf({ key, metaKey, ctrlKey, shiftKey, repeat }) {
  if (repeat || ctrlKey) return null; // A key that is held down must not delete one file after another.
  if (key === "Delete" || (key === "Backspace" && metaKey)) return "Delete";
  return key === "F2" && !shiftKey ? "F2" : null;
}

/** Act on a key, and return whether it has a meaning here. */
function pressed(event, selection, runCommand) {
  const { key, target, shiftKey } = event;
  const hasControl = event.ctrlKey || event.metaKey;
  const current = target.closest(ENTRIES);
  const command = COMMANDS[shortcutOf(event)];
  if (command && runCommand) {
    runCommand(command, current?.dataset.key);
  } else if (hasControl && !shiftKey && key.toLowerCase() === "a") {
    if (selection.selectAll) selection.selectAll();
  } else if (key === "Escape" && selection.count > 0) {
    selection.clear();
  } else if (key === " " && isSelectable(target)) {
    selection.toggle(current.dataset.key, shiftKey);
  } else if (/^(Arrow\w+|Home|End)$/.test(key) && !hasControl) {
    const next = destination(key, current);
    if (!next) return false;
    if (shiftKey && current) selection.extend(current.dataset.key, next.dataset.key);
    focusEntry(next, target);
  } else return false;
  return true;
}

const isSelectable = (target) =>
  target.matches("[data-opens], [data-entry-box]") &&
  Boolean(target.closest(ENTRIES)?.querySelector("[data-entry-box]:enabled"));

/**
 * `runCommand(name, key)` gets "delete" or "rename", and the key of the focused entry if there is
 * one. `entries` are those that are shown, in the folder or search `scope`.
 */
export function useListKeys({ selection, entries, scope, runCommand }) {
  useEvent("keydown", (event) => {
    const { target, key } = event;
    const isCovered = document.querySelector("dialog[open], .pswp");
    if (isCovered || event.altKey || event.defaultPrevented || !target.closest) return;
    const leavesSearch = key === "ArrowDown" && target.matches("[type=search]");
    if (target.matches(TEXT_FIELD) && !leavesSearch) return;
    if (pressed(event, selection, runCommand)) event.preventDefault();
  });
  // Firefox clicks a check box when the space bar is released, whatever became of its keydown.
  useEvent("keyup", (event) => {
    if (event.key === " " && event.target.matches?.("[data-entry-box]")) event.preventDefault();
  });
  useFocusRecovery(entries, scope);
}

/** If the focused entry leaves the list, focus the one that takes its place. */
function useFocusRecovery(entries, scope) {
  const last = useRef(null);
  useEvent("focusin", ({ target }) => {
    if (target.closest("dialog, .pswp, .toasts")) return; // The focus comes back from these.
    const entry = target.closest(ENTRIES);
    const isByKeyboard = entry && target.matches(":focus-visible");
    last.current = isByKeyboard ? { entry, index: allEntries().indexOf(entry), scope } : null;
  });
  useLayoutEffect(() => {
    const { entry, index } = last.current?.scope === scope ? last.current : {};
    if (!entry || entry.isConnected || document.activeElement !== document.body) return;
    const remaining = allEntries();
    if (remaining.length) focusEntry(remaining[index] ?? remaining.at(-1));
  }, [entries]);
}
