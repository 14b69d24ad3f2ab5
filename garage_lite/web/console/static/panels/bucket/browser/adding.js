// The ways to add files to a folder: the upload buttons and the drop zone.
import { chosenFiles, droppedFiles } from "../../../file-input.js";
import { Icon } from "../../../parts/icon.js";
import { withTexts } from "../../../parts/lazy.js";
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

export function UploadButtons({ add }) {
  const files = useRef(null);
  const folder = useRef(null);
  const chosen = (event) => {
    const found = chosenFiles(event.target);
    event.target.value = "";
    if (found.length) add(found);
  };
  return html`
    <input ref=${files} type="file" multiple hidden data-testid="files" onChange=${chosen} />
    <input ref=${folder} type="file" webkitdirectory hidden data-testid="folder" onChange=${chosen} />
    <button class="button primary" aria-label=${t("files.upload")} onClick=${() => files.current.click()}>
      <${Icon} name="up" /><span class="long-label">${t("files.upload")}</span>
      <span class="short-label">${t("browser.upload")}</span></button>
    <button class="button" onClick=${() => folder.current.click()}><${Icon} name="up" />
      ${t("files.upload_folder")}</button>`;
}

/** Without `drop`, dropped files are ignored. */
export function DropZone({ drop, children }) {
  const [over, setOver] = useState(false);
  const [reading, setReading] = useState(0);
  const dropped = async (event) => {
    event.preventDefault();
    setOver(false);
    if (!drop) return;
    setReading((count) => count + 1);
    const found = await droppedFiles(event.dataTransfer);
    setReading((count) => count - 1);
    if (found.length) drop(found);
  };
  const moved = (event) => {
    event.preventDefault();
    if (drop) setOver(event.type === "dragover");
    else event.dataTransfer.dropEffect = "none";
  };
  const left = (event) => event.currentTarget.contains(event.relatedTarget) || setOver(false);
  return html`<div class="drop stack ${over ? "over" : ""}" onDragOver=${moved} onDragLeave=${left} onDrop=${dropped}>
    ${reading > 0 && html`<${Spinner} text=${t("files.reading")} />`}
    ${children}${over && html`<div class="drop-hint"><${Icon} name="up" />${t("files.drop")}</div>`}</div>`;
}
