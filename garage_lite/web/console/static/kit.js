// Setup wizard: lets the user select a recovery kit file, and copies its text into the form.
import { readText } from "./read-text.js";
import { loadTexts, t } from "./texts.js";

await loadTexts(document.documentElement.lang);
const area = document.getElementById("kit");
const input = document.createElement("input");
input.type = "file";
input.accept = ".txt,text/plain";
input.setAttribute("aria-label", t("cluster.kit_file"));
input.addEventListener("change", async () => {
  if (input.files[0]) area.value = await readText(input.files[0]);
});
area.before(input);
area.form.addEventListener("submit", () => {
  if (area.form.elements.cluster.value !== "restore") return;
  const button = area.form.querySelector("button");
  button.disabled = true;
  button.textContent = t("place.starting");
});
