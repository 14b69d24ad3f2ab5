// Carries out the commands of a folder, and keeps the dialog or the viewer that is open over it.
import { withTexts } from "../../../parts/lazy.js";
import { withdrawUndo, withToast } from "../../../parts/toasts.js";
import { mediaKind } from "../../../photos/kinds.js";
import { useLayoutEffect, useRef, useState } from "../../../view.js";
import { useBackToClose } from "./back.js";
import { downloadArchive } from "./content.js";
import { isGiven } from "./given.js";

let resumptions = 0;

const isViewer = ({ name, entry }) => name === "preview" && Boolean(mediaKind(entry));

/** Return the photo viewer at `entry`, or at its neighbour if it has gone. */
const resumedViewer = (entry) => ({ name: "preview", entry, resumption: ++resumptions });

/**
 * Return {dialog, open, close}. `open(name, subject)` begins a command (see commands.js), and
 * `changed(subject)` is called if that has deleted or moved it without a dialog.
 */
export function useActions(bucket, at, changed) {
  const [dialog, setDialog] = useState({});
  const latest = useRef(null);
  latest.current = dialog;
  const running = useRef(new Set());
  useBackToClose(dialog.name, () => setDialog({}));
  useLayoutEffect(() => setDialog({}), [at]);

  // A dialog that replaces the photo viewer returns to it.
  const show = (name, subject) =>
    setDialog((now) => {
      const isFromViewer = name !== "preview" && (now.isFromViewer || isViewer(now));
      return { name, ...subject, isFromViewer };
    });
  const close = () =>
    setDialog((now) => {
      if (now.name !== dialog.name) return now;
      return now.isFromViewer ? resumedViewer(now.entry) : {};
    });

  const tryDirectly = async (name, subject) => {
    const before = latest.current;
    const { deleteDirectly, moveDirectly } = await withTexts(import("./direct-jobs.js"));
    const isDone = await (name === "delete" ? deleteDirectly : moveDirectly)(bucket, subject);
    if (!isDone) return show(name, subject);
    changed(subject);
    // A preview from which the file was deleted does not stay on it.
    if (before.name === "preview" && latest.current === before)
      setDialog(isViewer(before) ? resumedViewer(subject.entry) : {});
  };
  const open = async (name, subject) => {
    if (name !== "preview") withdrawUndo();
    if (name !== "delete" && subject?.droppedOn === undefined) return show(name, subject);
    // A second click or key press does not start the same job again.
    const id = JSON.stringify([subject.keys, subject.everything]);
    if (running.current.has(id)) return;
    running.current.add(id);
    await withToast(() => tryDirectly(name, subject));
    running.current.delete(id);
  };
  return { dialog, open, close };
}

/** Return {archive, isPacking}. `archive(folder, chosen)` downloads a selection, or else the folder. */
export function useArchive(bucket) {
  const [isPacking, setPacking] = useState(false);
  const archive = async (top, chosen) => {
    // Above a member's folders, the archive has what those contain.
    chosen ??= isGiven(bucket, top) ? undefined : { everything: { folder: top } };
    setPacking(true);
    await withToast(() => downloadArchive(bucket.id, top, chosen));
    setPacking(false);
  };
  return { archive, isPacking };
}
