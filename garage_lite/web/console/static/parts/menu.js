// The console's menu. It opens at the pointer or at a button, and as a bottom sheet on a phone.
//
// An item is {icon, text}, with either `run()` or the attributes of a link: `href`, and maybe
// `download` or `target`. It may have a CSS `style`, a `shortcut` (the name of a key), and
// `isChecked` if it is one of several choices. False values in place of items are left out.
import { emit, useEvent } from "../events.js";
import { t } from "../texts.js";
import { html, useLayoutEffect, useRef, useState } from "../view.js";
import { Icon } from "./icon.js";

export const SEPARATOR = Symbol("separator");
const MARGIN_PIXELS = 8;
const RIGHT_BUTTON = 2;

/**
 * Open `menu`, which is {title, details, items, hint}. `from` is the click on a button, or
 * {x, y} for a point. `menu.owner` is an element that gets `data-has-menu` meanwhile.
 */
export function openMenu(from, menu) {
  const button = from instanceof Event && from.target.closest("button");
  const anchor = button ? button.getBoundingClientRect() : new DOMRect(from.x, from.y);
  emit("menu", { ...menu, anchor });
}

/** The shell renders this once. */
export function Menu() {
  const [menu, setMenu] = useState(null);
  useEvent("menu", ({ detail }) => setMenu(detail));
  useEvent("hashchange", () => setMenu(null));
  const closed = () => setMenu((now) => (now === menu ? null : now));
  return menu && html`<${OpenMenu} key=${menu} menu=${menu} closed=${closed} />`;
}

/** Return the top left corner of a menu that is beside its anchor and inside the window. */
function menuPosition(anchor, menu, room) {
  const inside = (start, size, end) =>
    Math.max(MARGIN_PIXELS, Math.min(start, end - size - MARGIN_PIXELS));
  const fitsRight = anchor.left + menu.width + MARGIN_PIXELS <= room.width;
  const fitsBelow = anchor.bottom + menu.height + MARGIN_PIXELS <= room.height;
  return {
    x: inside(fitsRight ? anchor.left : anchor.right - menu.width, menu.width, room.width),
    y: inside(fitsBelow ? anchor.bottom : anchor.top - menu.height, menu.height, room.height),
  };
}

/** Leave out missing items, and the separators that then separate nothing. */
function presentItems(items) {
  const present = items.filter(Boolean);
  const last = present.findLastIndex((item) => item !== SEPARATOR);
  const separates = (at) => at > 0 && at < last && present[at - 1] !== SEPARATOR;
  return present.filter((item, at) => item !== SEPARATOR || separates(at));
}

/** A modal dialog holds the menu, so that it has the focus even above the photo viewer. */
function OpenMenu({ menu, closed }) {
  const { title, details, items, hint, anchor, owner } = menu;
  const dialog = useRef(null);
  const close = () => dialog.current?.close();
  useLayoutEffect(() => {
    const opened = dialog.current;
    opened.showModal();
    const room = { width: document.documentElement.clientWidth, height: innerHeight };
    const { x, y } = menuPosition(anchor, opened.getBoundingClientRect(), room);
    opened.style.setProperty("--x", `${x}px`);
    opened.style.setProperty("--y", `${y}px`);
    owner?.toggleAttribute("data-has-menu", true);
    return () => owner?.toggleAttribute("data-has-menu", false);
  }, []);
  const isOutside = (event) => event.target === dialog.current;
  // The right click that follows then reaches the page, and opens the menu of what is there.
  const pressed = (event) => isOutside(event) && event.button === RIGHT_BUTTON && close();
  const row = (item) =>
    item === SEPARATOR ? html`<hr />` : html`<${Item} ...${item} close=${close} />`;
  return html`
    <dialog ref=${dialog} class="menu" aria-label=${title} onClose=${closed} onPointerDown=${pressed}
      onClick=${(event) => isOutside(event) && close()} onContextMenu=${(event) => event.preventDefault()}
      onKeyDown=${(event) => moveFocus(event, close)}>
      <div class="menu-body">
        <p class="menu-title"><strong>${title}</strong>${details && html`<span class="soft">${details}</span>`}</p>
        <div role="menu" aria-label=${title}>${presentItems(items).map(row)}</div>
        ${hint && html`<p class="hint">${hint}</p>`}</div></dialog>`;
}

function Item({ icon, text, run, style, shortcut, isChecked, close, ...link }) {
  const isChoice = isChecked !== undefined;
  const chosen = () => {
    close();
    run?.();
  };
  return html`<${link.href ? "a" : "button"} ...${link} class=${style} onClick=${chosen}
    role=${isChoice ? "menuitemradio" : "menuitem"} aria-checked=${isChoice ? String(isChecked) : null}
    aria-keyshortcuts=${shortcut} data-shortcut=${shortcut && t(`key_name.${shortcut}`)}>
    <${Icon} name=${isChecked ? "check" : icon} />${text}<//>`;
}

/** Handle the arrow keys, the first letters of the items, and their shortcuts. */
function moveFocus(event, close) {
  event.stopPropagation(); // The file list and the viewer have other uses for these keys.
  const { key, currentTarget } = event;
  const all = [...currentTarget.querySelectorAll("[role^=menuitem]")];
  const items = all.filter((item) => item.offsetParent);
  const at = items.indexOf(document.activeElement);
  const following = [...items.slice(at + 1), ...items.slice(0, at + 1)];
  const startsWithKey = (item) => item.textContent.toLowerCase().startsWith(key.toLowerCase());
  const next = {
    ArrowDown: following[0],
    ArrowUp: items.at(Math.max(at, 0) - 1),
    Home: items[0],
    End: items.at(-1),
  }[key];
  const withShortcut = items.find((item) => item.getAttribute("aria-keyshortcuts") === key);
  if (next) next.focus();
  else if (withShortcut) withShortcut.click();
  else if (key === "Tab") close();
  else if (key === " ") items[at]?.click();
  else if (key.length === 1 && !event.ctrlKey && !event.metaKey)
    following.find(startsWithKey)?.focus();
  else return;
  event.preventDefault();
}
