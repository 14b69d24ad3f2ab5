// Setup wizard: shows the slider's percentage as a size, for the selected location.
import { bytes, loadTexts, t } from "./texts.js";

await loadTexts(document.documentElement.lang);
const form = document.querySelector("form.card");
const hint = document.getElementById("share-hint");

function show() {
  const free = Number(form.querySelector("[name=place]:checked")?.dataset.free);
  const share = Number(form.elements.share.value);
  hint.textContent = free
    ? t("storage.share_is", { share, size: bytes((free * share) / 100) })
    : t("storage.share_of", { share });
}

form.addEventListener("input", show);
form.addEventListener("submit", () => {
  // Formatting a large disk can take a while.
  if (!form.elements.place.value.startsWith("disk:")) return;
  const button = form.querySelector("button");
  button.disabled = true;
  button.textContent = t("disk.preparing");
});
show();
