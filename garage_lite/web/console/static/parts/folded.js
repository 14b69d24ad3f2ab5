// Sections that are closed until the user asks for them.
import { t } from "../texts.js";
import { html, useState } from "../view.js";

/**
 * The fields of a form that most people leave as they are. They are sent with the form even while
 * they are hidden. A caller that opens the section itself passes `isOpen` and `setOpen`.
 */
export function MoreOptions({ isOpen, setOpen, children }) {
  // The browser can report an invalid field only if it is visible, so this can't wait for a render.
  const reveal = ({ currentTarget }) => (currentTarget.open = true);
  return html`<details class="more" open=${isOpen} onInvalidCapture=${reveal}
      onToggle=${({ currentTarget }) => setOpen?.(currentTarget.open)}>
    <summary>${t("more.options")}</summary><div class="stack">${children}</div></details>`;
}

/** The cards of a page that are for operators. They are loaded only when the section is opened. */
export function AdvancedSection({ children }) {
  const [isOpen, setOpen] = useState(false);
  return html`<details class="more narrow" onToggle=${({ currentTarget }) => setOpen(currentTarget.open)}>
    <summary>${t("shell.advanced")}</summary>${isOpen && html`<div class="stack">${children}</div>`}</details>`;
}
