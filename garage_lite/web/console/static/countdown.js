// Counts down the wait after too many failed attempts, then enables the form again.
for (const notice of document.querySelectorAll("[data-wait]")) {
  const { loadTexts, t } = await import("./texts.js");
  await loadTexts(document.documentElement.lang);
  const end = Date.now() + Number(notice.dataset.wait) * 1000;
  const buttons = document.querySelectorAll("main .button.primary");
  const show = () => {
    const left = Math.max(0, Math.ceil((end - Date.now()) / 1000));
    const time = `${Math.floor(left / 60)}:${String(left % 60).padStart(2, "0")}`;
    notice.textContent = left ? t("login.countdown", { time }) : t("login.again");
    for (const button of buttons) button.disabled = left > 0;
    if (!left) clearInterval(timer);
  };
  const timer = setInterval(show, 1000);
  show();
}
