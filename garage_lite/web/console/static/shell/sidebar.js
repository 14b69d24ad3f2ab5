// The navigation. A wide screen has a sidebar, and a phone has a bar of at most four items.
import { offeredPanels, PANELS } from "../panels.js";
import { Icon } from "../parts/icon.js";
import { openMenu, SEPARATOR } from "../parts/menu.js";
import { element } from "../photos/dom.js";
import { placeAddress, placeName, placeOf, usePlaces } from "../places.js";
import { to } from "../router.js";
import { sanitizeName, t } from "../texts.js";
import { isReadOnly, user } from "../user.js";
import { html, useRef } from "../view.js";
import { StorageCard } from "./storage-card.js";

const LOGO = `${new URL("../icon.svg", import.meta.url).pathname}#logo`;
/** These panels are in the sidebar. The others are in the menu at its foot. */
const LISTED = ["keys", "accounts", "settings"];
const BUCKET_ID = /^[0-9a-f]{16,}$/;

/** `panel` is the name of the open panel, and `parts` the rest of its route. */
export function Sidebar({ panel, parts, query, backup }) {
  const [page, tab] = panel === "buckets" ? parts : [];
  const openId = BUCKET_ID.test(page) ? page : undefined;
  const { places, hasMore, space } = usePlaces(openId, [panel, ...parts].join("/"));
  const openPlace = placeOf(places, openId, query.get("at") ?? "");
  const isInBin = Boolean(openId) && tab === "deleted";
  const isInFiles = panel === "buckets" && page !== "links" && !isInBin;
  const binPlace = useBinPlace(places, openId, openPlace);
  const home = places.length === 1 && !hasMore ? placeAddress(places[0]) : to("buckets");
  const placeItem = (place) => html`<${Item} key=${place.id + place.folder} only="sidebar"
    icon=${place.isOwn ? "lock" : "folder"} text=${placeName(place)} href=${placeAddress(place)}
    isCurrent=${isInFiles && place === openPlace} />`;
  const panelItem = (name) => html`<${Item} key=${name} icon=${PANELS[name].icon}
    text=${t(`shell.${name}`)} href=${to(name)} isCurrent=${name === panel} />`;
  const listed = offeredPanels().filter((name) => LISTED.includes(name));
  return html`
    <nav class="side" aria-label=${t("shell.navigation")}>
      <a class="brand sidebar-only" href=${home}>
        <svg viewBox="0 0 32 32" aria-hidden="true"><use href=${LOGO} /></svg>Garage Lite</a>
      <ul class="places">
        <${Item} only="bar" icon="folder" text=${t("shell.buckets")} href=${home} isCurrent=${isInFiles} />
        ${places.map(placeItem)}
        <${Item} only="sidebar" icon="folders" text=${t("files.all")} href=${to("buckets")}
          isCurrent=${isInFiles && !openPlace} />
        ${
          !isReadOnly() &&
          html`<${Item} icon="share" text=${t("shell.links")} href=${to("buckets", "links")}
            isCurrent=${page === "links"} />`
        }
        ${
          binPlace &&
          html`<${Item} icon="trash" text=${t("shell.bin")} href=${placeAddress(binPlace, "deleted")}
            isCurrent=${isInBin} />`
        }
      </ul>
      ${listed.length > 0 && html`<ul class="panels sidebar-only">${listed.map(panelItem)}</ul>`}
      <${StorageCard} space=${space} status=${backup} />
      <${MoreButton} panel=${panel} />
    </nav>`;
}

/** Each place has a bin. Return the one that was open last, because its files were deleted last. */
function useBinPlace(places, openId, openPlace) {
  const last = useRef({});
  if (openId) last.current = openPlace ?? { id: openId };
  const { id, folder } = last.current;
  const withBin = places.filter(({ hasBin }) => hasBin);
  const ofBucket = withBin.filter((place) => place.id === id);
  return ofBucket.find((place) => place.folder === folder) ?? ofBucket[0] ?? withBin[0];
}

/** `only` is "sidebar" or "bar" for an item that the other form of the navigation leaves out. */
const Item = ({ icon, text, href, isCurrent, only }) => html`
  <li class=${only && `${only}-only`}>
    <a href=${href} title=${text} aria-current=${isCurrent ? "page" : null}>
      <${Icon} name=${icon} /><span class="one-line">${text}</span></a></li>`;

function MoreButton({ panel }) {
  const name = sanitizeName(user.name);
  const open = (event) => openMenu(event, { title: name, items: moreItems() });
  const area = panel === "buckets" ? "" : LISTED.includes(panel) ? "in-listed" : "in-menu";
  return html`<button class="side-more ${area}" aria-haspopup="menu" onClick=${open}>
    <span class="face sidebar-only" data-initial=${[...name][0]}></span>
    <span class="one-line sidebar-only">${name}</span>
    <${Icon} name="more" /><span class="side-more-label">${t("shell.more")}</span></button>`;
}

function moreItems() {
  // A single box has its node under Advanced.
  const panels = offeredPanels().filter(
    (name) => name !== "buckets" && (name !== "nodes" || user.inCluster),
  );
  const panelItem = (name) => ({
    icon: PANELS[name].icon,
    text: t(`shell.${name}`),
    href: to(name),
    style: LISTED.includes(name) ? "bar-only" : "",
  });
  return [
    { icon: "folders", text: t("files.all"), href: to("buckets"), style: "bar-only" },
    ...panels.map(panelItem),
    { icon: "book", text: t("shell.manual"), href: "/manual/", target: "_blank" },
    SEPARATOR,
    { icon: "leave", text: t("shell.log_out"), run: logOut },
  ];
}

function logOut() {
  const form = element("form", { method: "post", action: "/logout", hidden: true });
  document.body.append(form);
  form.submit();
}
