// Moving entries with the mouse: onto a folder of the list, or onto a folder of the path.
import { useEvent } from "../../../events.js";
import { element } from "../../../photos/dom.js";
import { t } from "../../../texts.js";
import { mayWrite } from "../../../user.js";
import { useRef, useState } from "../../../view.js";
import { commandsFor, selectedSubject, subjectOf } from "./commands.js";
import { labelOf, parentOf } from "./folder.js";
import { entryAt } from "./pointer.js";

/** The drag carries no data, so that other windows and programs make nothing of it. */
const TYPE = "application/x-garage-lite";

/** Whether moving the subject into a folder is allowed, and would change anything. */
function accepts({ bucket, at, search, selection }, { keys, everything }, folder) {
  if (!mayWrite(bucket, folder)) return false;
  if (everything) return !(folder.startsWith(at) && (folder === at || selection.has(folder)));
  const isIntoItself = keys.some((key) => key.endsWith("/") && folder.startsWith(key));
  const isThere = search ? keys.some((key) => parentOf(key) === folder) : folder === at;
  return !isIntoItself && !isThere;
}

function showLabel(transfer, textContent) {
  const label = element("div", { className: "drag-label", textContent });
  document.body.append(label);
  transfer.setDragImage(label, 0, 0);
  setTimeout(() => label.remove());
}

/** Return whether entries are being dragged. `files` is described in files.js. */
export function useDragging(files) {
  const [isDragging, setDragging] = useState(false);
  const drag = useRef({});
  const highlight = (target) => {
    drag.current.target?.toggleAttribute("data-is-target", false);
    drag.current.target = target;
    target?.toggleAttribute("data-is-target", true);
  };
  const end = () => {
    highlight(null);
    drag.current = {};
    setDragging(false);
  };
  const targetOf = (event) => {
    const { subject } = drag.current;
    const isOurs = subject && event.dataTransfer.types.includes(TYPE);
    const target = isOurs && event.target.closest?.("[data-folder]");
    return target && accepts(files, subject, target.dataset.folder) ? target : null;
  };

  // On a touch screen, a long press opens the menu, and must not start a drag too.
  useEvent("pointerdown", ({ pointerType }) => {
    if (isDragging) end(); // A row that leaves the list during its drag gets no dragend.
    drag.current.isTouch = pointerType !== "mouse";
  });
  useEvent("dragstart", (event) => {
    const { selection, entries, at } = files;
    const { entry } = entryAt(event.target, entries);
    if (!entry) return;
    const isSelection = selection.count > 1 && selection.has(entry.key);
    const subject = isSelection ? selectedSubject(selection, entries) : subjectOf(entry);
    if (drag.current.isTouch || !commandsFor(files, subject).move) return event.preventDefault();
    drag.current.subject = subject;
    event.dataTransfer.clearData();
    event.dataTransfer.setData(TYPE, "move");
    event.dataTransfer.effectAllowed = "move";
    const count = t("files.chosen", { n: selection.count });
    showLabel(event.dataTransfer, isSelection ? count : labelOf(entry.key, at));
    setDragging(true);
  });
  const over = (event) => {
    const target = targetOf(event);
    highlight(target);
    if (target) event.preventDefault();
  };
  useEvent("dragenter", over);
  useEvent("dragover", over);
  useEvent("drop", (event) => {
    const target = targetOf(event);
    if (!target) return;
    event.preventDefault();
    files.open("move", { ...drag.current.subject, droppedOn: target.dataset.folder });
    end();
  });
  useEvent("dragend", end);
  return isDragging;
}
