// Setup wizard: lets the user select a recovery kit file, and copies its text into the form.
import { loadTexts, t } from "./texts.js";

await loadTexts(document.documentElement.lang);
const area = document.getElementById("kit");
const input = document.createElement("input");
input.type = "file";
input.accept = ".txt,text/plain";
input.setAttribute("aria-label", t("cluster.kit_file"));
input.addEventListener("change", async () => {
  if (!input.files[0]) return;
  const bytes = new Uint8Array(await input.files[0].arrayBuffer());
  const encoding = { 0xff: "utf-16le", 0xfe: "utf-16be" }[bytes[0]] ?? "utf-8";
  area.value = new TextDecoder(encoding).decode(bytes);
});
area.before(input);
area.form.addEventListener("submit", () => {
  if (area.form.elements.cluster.value !== "restore") return;
  const button = area.form.querySelector("button");
  button.disabled = true;
  button.textContent = t("place.starting");
});
