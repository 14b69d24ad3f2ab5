// Setup wizard: creates a recovery kit, downloads its file and shows its passphrase once.
import { change, errorText } from "./api.js";
import { saveFile } from "./parts/save-file.js";
import { loadTexts, t } from "./texts.js";

await loadTexts(document.documentElement.lang);
const container = document.getElementById("kit");

function showNotice(text, tone) {
  const notice = document.createElement("div");
  notice.className = `notice ${tone}`;
  notice.role = tone === "bad" ? "alert" : "status";
  notice.append(Object.assign(document.createElement("p"), { textContent: text }));
  container.replaceChildren(form, notice);
  return notice;
}

const element = (name, properties) => Object.assign(document.createElement(name), properties);
const password = element("input", { id: "kit-password", type: "password", required: true, autocomplete: "current-password" });
const field = element("div", { className: "field" });
field.append(element("label", { htmlFor: password.id, textContent: t("kit.password_label") }), password);
const button = element("button", { className: "button", textContent: t("done.make_kit") });
const form = element("form", { className: "stack" });
form.append(field, button);
form.addEventListener("submit", async (event) => {
  event.preventDefault();
  button.disabled = true;
  try {
    const made = await change("CreateRecoveryKit", undefined, undefined, password.value);
    password.value = "";
    saveFile(made.fileName, made.kit);
    const words = document.createElement("pre");
    words.textContent = made.phrase;
    if (made.clusterKeyIds.length) await change("MarkClusterKeysSaved", { ids: made.clusterKeyIds });
    showNotice(t("done.words"), "good").after(words);
  } catch (error) {
    showNotice(t("done.kit_failed", { why: errorText(error) }), "bad");
  }
  button.disabled = false;
});
container.className = "stack";
container.append(form);
