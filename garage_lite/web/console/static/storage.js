// Setup wizard: shows the slider's percentage as a size, for the selected location.
import { bytes, loadTexts, t } from "./texts.js";

await loadTexts(document.documentElement.lang);
const form = document.querySelector("form.card");
const hint = document.getElementById("share-hint");

function show() {
  const place = form.querySelector("[name=place]:checked")?.dataset ?? {};
  const free = Number(place.free);
  const share = Number(form.elements.share.value);
  // The same rule as `capacity_of` in wizard/storage.py.
  const wanted = (free * share) / 100;
  const size = Math.max(wanted / 2, Math.min(wanted, free - Number(form.elements.share.dataset.left)));
  hint.parentElement.hidden = form.elements.share.disabled = "noShare" in place;
  if (!free) hint.textContent = t("storage.share_of", { share });
  else hint.textContent = t(size < wanted ? "storage.share_less" : "storage.share_is", { share, size: bytes(size) });
}

form.addEventListener("input", show);
form.addEventListener("submit", () => {
  // Formatting a large disk and starting the node can take a while.
  const button = form.querySelector("button");
  button.disabled = true;
  button.textContent = t("storage.preparing");
});
show();
