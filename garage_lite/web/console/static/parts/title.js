// The heading of a panel.
import { html, useEffect, useRef } from "../view.js";

/** Render the heading and set the window title. The heading takes the focus after navigation. */
export function Title({ children, text = children }) {
  const heading = useRef(null);
  useEffect(() => {
    document.title = `${text} · Garage Lite`;
  }, [text]);
  useEffect(() => {
    if (document.activeElement === document.body || document.activeElement?.closest("main")) heading.current?.focus();
  }, []);
  return html`<h1 ref=${heading} tabindex="-1">${children}</h1>`;
}
