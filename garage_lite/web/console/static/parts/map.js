// An offline world map with the nodes on it. A node's position is a tag of its role, such as
// geo:48.86,2.35 (the format of RFC 5870). The map is equirectangular, with two units per degree
// (packaging/world_map.py).
import { t } from "../texts.js";
import { html } from "../view.js";

const LAND = `${new URL("../world.svg", import.meta.url).pathname}#land`;
const GRID = 2;
const WIDTH = 720;
const HEIGHT = 284;
const NORTH = 84;
const MIN_VIEW_WIDTH = 130; // map units; wide enough to recognize a region by its coasts

/** Return the {latitude, longitude} in a node's tags, or null. */
export function positionOf(tags = []) {
  const found = tags.map((tag) => /^geo:(-?[\d.]+),(-?[\d.]+)$/.exec(tag)).find(Boolean);
  return found ? { latitude: Number(found[1]), longitude: Number(found[2]) } : null;
}

export const geoTag = ({ latitude, longitude }) => `geo:${latitude.toFixed(2)},${longitude.toFixed(2)}`;

const pointOf = ({ latitude, longitude }) => ({ x: (longitude + 180) * GRID, y: (NORTH - latitude) * GRID });

/** Return a viewBox that contains all points and has the map's aspect ratio. */
function frame(points) {
  if (!points.length) return [0, 0, WIDTH, HEIGHT];
  const xs = points.map(({ x }) => x);
  const ys = points.map(({ y }) => y);
  const [left, top] = [Math.min(...xs), Math.min(...ys)];
  const [across, down] = [Math.max(...xs) - left, Math.max(...ys) - top];
  const width = Math.min(WIDTH, Math.max(MIN_VIEW_WIDTH, across * 1.7, down * 1.7 * (WIDTH / HEIGHT)));
  const height = (width * HEIGHT) / WIDTH;
  const middle = (low, size, whole, room) => Math.max(0, Math.min(whole - room, low + size / 2 - room / 2));
  return [middle(left, across, WIDTH, width), middle(top, down, HEIGHT, height), width, height];
}

/**
 * Place each label at the first position around its dot that overlaps no dot and no other label.
 */
function placeLabels(placed, unit) {
  const taken = placed.map(({ x, y }) => [x - 8 * unit, y - 8 * unit, 16 * unit, 16 * unit]);
  const free = ([x, y, width, height]) =>
    taken.every(([left, top, across, down]) => x + width < left || left + across < x || y + height < top || top + down < y);
  return new Map(placed.map(({ id, name, x, y }) => {
    const width = name.length * 8.5 * unit;
    const places = [
      { x, y: y - 15 * unit, left: x - width / 2, "text-anchor": "middle" },
      { x, y: y + 25 * unit, left: x - width / 2, "text-anchor": "middle" },
      { x: x + 14 * unit, y: y + 5 * unit, left: x + 14 * unit, "text-anchor": "start" },
      { x: x - 14 * unit, y: y + 5 * unit, left: x - 14 * unit - width, "text-anchor": "end" },
    ];
    const box = (place) => [place.left, place.y - 12 * unit, width, 15 * unit];
    const { left, ...found } = places.find((place) => free(box(place))) ?? places[0];
    taken.push(box({ ...found, left }));
    return [id, found];
  }));
}

/**
 * Render the map. `nodes` is [{id, name, place, good}]. With `pick`, the whole world is shown and a
 * click calls `pick` with the position.
 */
export function WorldMap({ nodes, pick }) {
  const placed = nodes.filter(({ place }) => place).map((node) => ({ ...node, ...pointOf(node.place) }));
  const view = frame(pick ? [] : placed);
  // `unit` is one pixel when the map is shown at its natural width. It is doubled on phones, where
  // the map is about half as wide.
  const unit = (view[2] / WIDTH) * (innerWidth < 640 ? 2 : 1);
  const labels = placeLabels(placed, unit);
  const clicked = (event) => {
    const { left, top, width, height } = event.currentTarget.getBoundingClientRect();
    const x = ((event.clientX - left) / width) * WIDTH;
    const y = ((event.clientY - top) / height) * HEIGHT;
    pick({ latitude: NORTH - y / GRID, longitude: x / GRID - 180 });
  };
  const label = t("map.label", { names: placed.map(({ name }) => name).join(", ") || "–" });
  return html`
    <svg class="map ${pick ? "picking" : ""}" viewBox=${view.join(" ")} role="img" aria-label=${label} onClick=${pick && clicked}>
      <use href=${LAND} class="land" />
      ${placed.map((node) => html`<g key=${node.id} class=${node.good ? "" : "off"}>
        <circle cx=${node.x} cy=${node.y} r=${11 * unit} class="halo" /><circle cx=${node.x} cy=${node.y} r=${5.5 * unit} class="dot" />
        <text ...${labels.get(node.id)} font-size=${15 * unit}>${node.name}</text></g>`)}
    </svg>`;
}
