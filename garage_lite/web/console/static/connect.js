// Setup wizard: adds copy buttons, and masks the secret key until the user reveals it.
import { copy } from "./parts/copy.js";
import { loadTexts, t } from "./texts.js";

await loadTexts(document.documentElement.lang);

function buttonAfter(element, label, action) {
  const button = document.createElement("button");
  button.type = "button";
  button.className = "button quiet small";
  button.textContent = label;
  button.addEventListener("click", () => action(button));
  element.after(button);
  return button;
}

for (const element of document.querySelectorAll("[data-copy]")) {
  const text = element.textContent;
  const label = t("connect.copy");
  const button = buttonAfter(element, label, async (self) => {
    self.textContent = await copy(text).then(
      () => t("connect.copied"),
      () => t("copy_failed"),
    );
    setTimeout(() => (self.textContent = label), 2000);
  });
  const what = element.closest("dd")?.previousElementSibling?.textContent;
  if (what) button.setAttribute("aria-label", `${label}: ${what}`);
  if ("hide" in element.dataset) {
    const show = buttonAfter(element, t("claim.show"), () => toggle(element.textContent !== text));
    const toggle = (visible) => {
      element.textContent = visible ? text : "•".repeat(16);
      show.textContent = t(visible ? "claim.hide" : "claim.show");
    };
    toggle(false);
  }
}
