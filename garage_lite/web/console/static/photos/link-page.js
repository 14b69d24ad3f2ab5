// Adds lazy thumbnails, the viewer and endless scrolling to a share link's page of tiles, which
// web/s3/links/album.py renders. Without this script, each tile is a plain link.
import { element, loadStyle } from "./dom.js";
import { Tiles } from "./tiles.js";

const VIEWER = "viewer";
const list = document.querySelector(".tiles");
const next = document.querySelector("a[rel=next]");
const tiles = new Tiles();
const photos = [];
let viewer = null;
let isOpening = false;
let isLoading = false;

const hasMore = () => Boolean(next?.isConnected);

function register(item) {
  const link = item.querySelector("a[data-source]");
  if (!link) return;
  const frame = link.querySelector(".thumbnail");
  const photo = { ...link.dataset, ...frame.dataset, name: link.lastChild.textContent, link };
  const index = photos.push(photo) - 1;
  tiles.add(frame, photo);
  link.addEventListener("click", (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
    event.preventDefault();
    view(index).catch(() => location.assign(link.href));
  });
}

/** The viewer has a history entry of its own, so that the Back button closes it. */
async function view(index) {
  if (viewer || isOpening) return;
  isOpening = true;
  const [{ openViewer }] = await Promise.all([
    import("./viewer.js"),
    loadStyle("../vendor/photoswipe-5.4.4.css"),
  ]).finally(() => (isOpening = false));
  if (history.state !== VIEWER) history.pushState(VIEWER, "");
  const closed = ({ link }) => {
    viewer = null;
    if (history.state === VIEWER) history.back();
    link.focus();
  };
  const texts = JSON.parse(list.dataset.texts);
  viewer = openViewer({ photos: [...photos], index, hasMore: hasMore(), more, texts, closed });
}

/** Append the tiles of the next page. If that fails, its link remains, and shows why. */
async function more() {
  if (isLoading || !hasMore()) return;
  isLoading = true;
  const text = await fetch(next.href)
    .then((response) => response.ok && response.text())
    .catch(() => false);
  isLoading = false;
  if (!text) return;
  const { content } = element("template", { innerHTML: text });
  for (const item of content.querySelectorAll(".tiles > li")) {
    item.querySelector("noscript")?.remove();
    register(list.appendChild(item));
  }
  const following = content.querySelector("a[rel=next]");
  end.unobserve(next);
  if (following) {
    next.href = following.getAttribute("href");
    end.observe(next);
  } else next.remove();
  viewer?.update(photos, hasMore());
}

const end = new IntersectionObserver((changes) => changes.at(-1).isIntersecting && more(), {
  rootMargin: "600px",
});
if (next) end.observe(next);
for (const item of list.children) register(item);
addEventListener("popstate", () => {
  if (history.state === VIEWER) return;
  viewer?.close();
  viewer = null;
});
