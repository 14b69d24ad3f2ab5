// Setup wizard: offers the locations of the cluster that this node joins.
import { request } from "./api.js";
import { element } from "./photos/dom.js";
import { loadTexts, t } from "./texts.js";

await loadTexts(document.documentElement.lang);
const zone = document.getElementById("zone");

/** The node reuses the spelling of these places. */
async function offerPlaces(joinString) {
  const { zones } = await request("/api/pairing/look", { body: { joinString } });
  if (!zones.length) return;
  const list = element("datalist", { id: "zones" });
  list.append(...zones.map((name) => new Option(name)));
  zone.setAttribute("list", list.id);
  const textContent = t("zones.existing", { names: zones.join(", ") });
  zone.parentElement.after(list, element("p", { className: "hint", textContent }));
}
// If the cluster is unreachable, starting the node reports that.
if (zone.dataset.join) offerPlaces(zone.dataset.join).catch(console.warn);

zone.form.addEventListener("submit", () => {
  // Joining a distant cluster can take a while.
  const button = zone.form.querySelector("button");
  button.disabled = true;
  button.textContent = t("place.starting");
});
