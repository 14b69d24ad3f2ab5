// Keeps the progress page of a disk job up to date, also while the box restarts.
const PAGE = "/maintenance";
const POLL_MS = 1000;

async function update() {
  const response = await fetch(PAGE, { redirect: "manual" }).catch(() => null);
  if (response?.type === "opaqueredirect") return location.replace(PAGE);
  const text = response?.ok ? await response.text().catch(() => "") : "";
  const fresh = new DOMParser().parseFromString(text, "text/html").querySelector("main");
  const shown = document.querySelector("main");
  if (fresh && fresh.textContent !== shown.textContent) shown.replaceWith(fresh);
  else if (fresh?.querySelector("progress[value]")) {
    shown.querySelector("progress").value = fresh.querySelector("progress").value;
  }
  setTimeout(update, POLL_MS);
}

setTimeout(update, POLL_MS);
