// Server-rendered pages give times in UTC. This shows and reads them in the browser's time zone.
import { dateTime, loadTexts } from "./texts.js";

for (const input of document.querySelectorAll("[data-local-label]")) {
  input.labels[0].textContent = input.dataset.localLabel;
  input.form.addEventListener("formdata", ({ formData }) => {
    const utc = new Date(input.value).toJSON();
    if (utc) formData.set(`${input.name}_utc`, utc);
  });
}

await loadTexts(document.documentElement.lang);
for (const time of document.querySelectorAll("time[data-ms]")) {
  time.textContent = dateTime(Number(time.dataset.ms), "seconds" in time.dataset ? "medium" : "short");
}
