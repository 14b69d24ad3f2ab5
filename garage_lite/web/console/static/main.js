// The console's entry point: loads the translations and the user, then renders the shell.
import { request } from "./api.js";
import { parseRoute, to } from "./router.js";
import { Shell } from "./shell.js";
import { loadTexts, preferredLanguage } from "./texts.js";
import { user } from "./user.js";
import { html, render } from "./view.js";

const theme = localStorage.getItem("theme");
if (theme) document.documentElement.dataset.theme = theme;
try {
  const [session] = await Promise.all([request("/api/session"), loadTexts(preferredLanguage())]);
  Object.assign(user, session);
} catch (error) {
  // The login page says what is wrong. On a phone's home screen, a blank page can't be reloaded.
  if (error.status === 503) location.assign(`/login${location.hash}`);
  else if (error.status !== 401) setTimeout(() => location.reload(), 5000);
  throw error;
}
if (user.start && !parseRoute().parts.length)
  history.replaceState(null, "", to("buckets", user.start.id, "files", { at: user.start.folder }));
document.querySelector("noscript")?.remove();
render(html`<${Shell} />`, document.body);
