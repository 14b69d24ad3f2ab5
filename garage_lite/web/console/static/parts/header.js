// The controls of a page's header, which is one row with the class `page-head`.
import { t } from "../texts.js";
import { html, useRef } from "../view.js";
import { Icon } from "./icon.js";
import { openMenu } from "./menu.js";

/** With `hasLabel`, a wide screen shows the text beside the icon. With `href`, this is a link. */
export const HeaderButton = ({ icon, text, hasLabel, style = "", ...attributes }) => html`
  <${attributes.href ? "a" : "button"} class="tool ${style}" title=${text} ...${attributes}>
    <${Icon} name=${icon} /><span class=${hasLabel ? "tool-label" : "hidden-text"}>${text}</span><//>`;

/** `menu(event)` returns what `openMenu` takes, at the time of the click. */
export const MenuButton = ({ menu, ...button }) => html`
  <${HeaderButton} icon="dots" text=${t("browser.tools")} ...${button} aria-haspopup="menu"
    onClick=${(event) => openMenu(event, menu(event))} />`;

/**
 * The search field. On a narrow screen it is an icon, and covers the header while it is in use.
 * `setValue(text)` is called for each change, and `submit(text)` for Enter and for clearing.
 */
export function HeaderSearch({ label, value, setValue, submit }) {
  const input = useRef(null);
  const clear = () => {
    setValue("");
    submit?.("");
    document.activeElement.blur();
  };
  const submitted = (event) => {
    event.preventDefault();
    submit?.(value);
    // This closes a phone's keyboard.
    if (matchMedia("(hover: none)").matches) input.current.blur();
  };
  // The button keeps the focus in the field, or it would be hidden before the click ends.
  return html`<form class="head-search" role="search" onSubmit=${submitted}>
    <label><${Icon} name="search" />
      <input ref=${input} type="search" maxlength="200" autocapitalize="none" aria-label=${label}
        placeholder=${t("browser.search_short")} title=${label}
        value=${value} onInput=${(event) => setValue(event.target.value)}
        onKeyDown=${(event) => event.key === "Escape" && clear()} /></label>
    <${HeaderButton} type="button" icon="close" text=${t("browser.end_search")} onClick=${clear}
      onMouseDown=${(event) => event.preventDefault()} /></form>`;
}
