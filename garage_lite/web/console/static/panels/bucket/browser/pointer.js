// Clicks, right clicks and long presses on the rows and tiles of a folder.
//
// A click opens an entry. With Ctrl or Shift, or while anything is selected, it selects instead.
import { openMenu } from "../../../parts/menu.js";
import { useEffect, useRef } from "../../../view.js";
import { entryMenu, selectedSubject, selectionMenu } from "./commands.js";

const LONG_PRESS_MS = 500;
/** A finger that moves further than this is scrolling. */
const STILL_PIXELS = 10;

/** Return {element, entry} for the row or tile that contains `target`, or else {}. */
export function entryAt(target, entries = []) {
  const element = target.closest?.("[data-key]");
  const entry = element && entries.find(({ key }) => key === element.dataset.key);
  return entry ? { element, entry } : {};
}

/** Open the menu of an entry, or that of the selection if the entry is one of several selected. */
function showMenu(files, from, { element, entry }) {
  const { selection, entries } = files;
  const isOneOfMany = selection.count > 1 && selection.has(entry.key);
  const menu = isOneOfMany
    ? selectionMenu(files, selectedSubject(selection, entries), selection)
    : entryMenu(files, entry, selection);
  // The focus returns there afterwards, so that the keys act on the same entry.
  if (!element.contains(document.activeElement))
    element.querySelector("[data-opens]").focus({ preventScroll: true });
  openMenu(from, { ...menu, owner: element });
}

function clicked(files, event) {
  const { target, detail: clicks, shiftKey } = event;
  const found = entryAt(target, files.entries);
  if (!found.entry || target.closest("[data-entry-box]")) return;
  if (target.closest(".entry-actions")) return showMenu(files, event, found);
  if (clicks === 0) return; // Enter, or the last line here, has activated the link.
  const link = found.element.querySelector("[data-opens]");
  const selects = event.ctrlKey || event.metaKey || shiftKey || files.selection.count > 0;
  // The second half of a double click would open what the first has put in that place.
  const opens = !selects && clicks === 1;
  if (opens && link.contains(target)) return;
  event.preventDefault();
  event.stopPropagation();
  link.focus({ preventScroll: true });
  if (selects && !files.selection.isInLeftOut(found.entry.key))
    files.selection.toggle(found.entry.key, shiftKey);
  else if (opens) link.click();
}

/** Return the handlers for the element around the entries. `files` is described in files.js. */
export function usePointer(files) {
  const latest = useRef(null);
  latest.current = files;
  const press = useRef(null);
  const endPress = () => {
    clearTimeout(press.current?.timer);
    press.current = null;
  };
  useEffect(() => endPress, []);

  // Safari on an iPhone sends no contextmenu event, so a timer detects the long press.
  const pressed = ({ pointerType, isPrimary, target, clientX: x, clientY: y }) => {
    endPress();
    const found = entryAt(target, files.entries);
    if (pointerType === "mouse" || !isPrimary || !found.entry) return;
    const held = () => {
      endPress();
      ignoreRelease();
      showMenu(latest.current, { x, y }, found);
    };
    press.current = { x, y, timer: setTimeout(held, LONG_PRESS_MS) };
  };
  const moved = ({ clientX, clientY }) => {
    const { x, y } = press.current ?? {};
    if (Math.hypot(clientX - x, clientY - y) > STILL_PIXELS) endPress();
  };
  const contextMenu = (event) => {
    endPress();
    const found = entryAt(event.target, files.entries);
    const point = { x: event.clientX, y: event.clientY };
    if (found.entry) showMenu(files, point, found);
    else if (files.addMenu) openMenu(point, files.addMenu);
    else return;
    event.preventDefault();
  };
  return {
    onClickCapture: (event) => clicked(files, event),
    onContextMenu: contextMenu,
    onPointerDown: pressed,
    onPointerMove: moved,
    onPointerUp: endPress,
    onPointerCancel: endPress,
  };
}

/** Keep the end of a long press from being a click on the menu that has opened under the finger. */
function ignoreRelease() {
  const over = new AbortController();
  const options = { signal: over.signal, capture: true, passive: false };
  addEventListener("touchend", (event) => event.cancelable && event.preventDefault(), options);
  addEventListener("pointerdown", () => over.abort(), options);
}
