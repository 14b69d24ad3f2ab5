// The console's entry point: loads the translations, then renders the shell.
import { Shell } from "./shell.js";
import { loadTexts, preferredLanguage } from "./texts.js";
import { html, render } from "./view.js";

const theme = localStorage.getItem("theme");
if (theme) document.documentElement.dataset.theme = theme;
await loadTexts(preferredLanguage());
document.querySelector("noscript")?.remove();
render(html`<${Shell} />`, document.body);
