// The ways to add to a folder: the menu of the Add button, and files dropped from the computer.
import { chosenFiles, droppedFiles } from "../../../file-input.js";
import { Icon } from "../../../parts/icon.js";
import { withTexts } from "../../../parts/lazy.js";
import { SEPARATOR } from "../../../parts/menu.js";
import { Spinner } from "../../../parts/status.js";
import { withToast } from "../../../parts/toasts.js";
import { t } from "../../../texts.js";
import { html, useRef, useState } from "../../../view.js";

let previous;

/** Return a function that uploads the result of file-input.js to the folder `at`. */
export const adderTo = (bucket, at) => (found) => {
  previous = withToast(async () => {
    await previous; // Chromium resolves pending imports of one module in any order.
    const { add } = await withTexts(import("../../../parts/upload-list.js"));
    add(bucket.id, found, at);
  });
};

/** Return the Add button's `menu`, and the hidden `inputs` that it needs on the page. */
export function useAddMenu(add, makeFolder) {
  const files = useRef(null);
  const folder = useRef(null);
  const chosen = (event) => {
    const found = chosenFiles(event.target);
    event.target.value = "";
    if (found.length) add(found);
  };
  const inputs = html`
    <input ref=${files} type="file" multiple hidden data-testid="files" onChange=${chosen} />
    <input ref=${folder} type="file" webkitdirectory hidden data-testid="folder" onChange=${chosen} />`;
  const items = [
    { icon: "up", text: t("files.upload"), run: () => files.current.click() },
    { icon: "up_folder", text: t("files.upload_folder"), run: () => folder.current.click() },
    SEPARATOR,
    { icon: "new_folder", text: t("files.new_folder"), run: makeFolder },
  ];
  return { menu: { title: t("add"), items }, inputs };
}

/** Without `drop`, dropped files are ignored. dragging.js handles what is dragged within the page. */
export function DropZone({ drop, children }) {
  const [over, setOver] = useState(false);
  const [reading, setReading] = useState(0);
  const hasFiles = (event) => event.dataTransfer.types.includes("Files");
  const dropped = async (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    setOver(false);
    if (!drop) return;
    setReading((count) => count + 1);
    const found = await droppedFiles(event.dataTransfer);
    setReading((count) => count - 1);
    if (found.length) drop(found);
  };
  const moved = (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    if (drop) setOver(true);
    else event.dataTransfer.dropEffect = "none";
  };
  const left = (event) => event.currentTarget.contains(event.relatedTarget) || setOver(false);
  return html`<div class="drop ${over ? "over" : ""}" onDragOver=${moved} onDragLeave=${left} onDrop=${dropped}>
    ${children}
    ${reading > 0 && html`<div class="list-status"><${Spinner} text=${t("files.reading")} /></div>`}
    ${over && html`<div class="drop-hint"><p><${Icon} name="up" />${t("files.drop")}</p></div>`}</div>`;
}
