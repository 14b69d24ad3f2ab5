// Setup wizard: a clickable map that stores the position and suggests the nearest town as the zone.
import { request } from "./api.js";
import { TOWNS } from "./towns.js";
import { loadTexts, t } from "./texts.js";

const GRID = 2; // map units per degree
const NORTH = 84;
const SVG = "http://www.w3.org/2000/svg";

await loadTexts(document.documentElement.lang);
const zone = document.getElementById("zone");
const spot = document.querySelector("[name=spot]");

const list = document.createElement("datalist");
list.id = "towns";
list.append(...TOWNS.map(([name]) => new Option(name)));
zone.setAttribute("list", list.id);
zone.after(list);

/** Offer the places of the cluster that this node joins. The node reuses their spelling. */
async function offerPlaces(joinString) {
  const { zones } = await request("/api/pairing/look", { body: { joinString } });
  if (!zones.length) return;
  list.prepend(...zones.map((name) => new Option(name)));
  const textContent = t("zones.existing", { names: zones.join(", ") });
  zone.parentElement.after(Object.assign(document.createElement("p"), { className: "hint", textContent }));
}
// If the cluster is unreachable, starting the node reports that.
if (zone.dataset.join) offerPlaces(zone.dataset.join).catch(console.warn);

const world = await (await fetch("/static/world.svg")).text();
const map = document.importNode(new DOMParser().parseFromString(world, "image/svg+xml").documentElement, true);
map.setAttribute("class", "map");
map.setAttribute("aria-hidden", "true"); // the zone field carries the same information
const dot = document.createElementNS(SVG, "circle");
dot.setAttribute("r", 5);
map.append(dot);

function mark(latitude, longitude) {
  dot.setAttribute("cx", (longitude + 180) * GRID);
  dot.setAttribute("cy", (NORTH - latitude) * GRID);
  dot.style.display = "";
  spot.value = `${latitude.toFixed(2)},${longitude.toFixed(2)}`;
}

function nearest(latitude, longitude) {
  const narrow = Math.cos((latitude * Math.PI) / 180);
  const far = ([, north, east]) => Math.hypot(north - latitude, (east - longitude) * narrow);
  return TOWNS.reduce((best, town) => (far(town) < far(best) ? town : best));
}

map.addEventListener("click", (event) => {
  const { x, y } = new DOMPoint(event.clientX, event.clientY).matrixTransform(map.getScreenCTM().inverse());
  const [latitude, longitude] = [NORTH - y / GRID, x / GRID - 180];
  mark(latitude, longitude);
  if (!zone.value || TOWNS.some(([name]) => name === zone.value)) zone.value = nearest(latitude, longitude)[0];
});
zone.addEventListener("change", () => {
  const town = TOWNS.find(([name]) => name.toLowerCase() === zone.value.trim().toLowerCase());
  if (town) mark(town[1], town[2]);
});

zone.form.addEventListener("submit", () => {
  // Joining a distant cluster can take a while.
  const button = zone.form.querySelector("button");
  button.disabled = true;
  button.textContent = t("place.starting");
});

const caption = document.createElement("p");
caption.className = "hint";
caption.textContent = t("place.map");
document.getElementById("map").append(caption, map);
if (spot.value) mark(...spot.value.split(",").map(Number));
else dot.style.display = "none";
