// The banner of a box that has no quorum.
import { fetchOk, request, useQuery } from "../api.js";
import { to } from "../router.js";
import { dateTime, t } from "../texts.js";
import { html, useEffect } from "../view.js";
import { Notice } from "./status.js";
import { withToast } from "./toasts.js";

const SECONDS = 5;

/** A browser does not say why a download failed, so ask for the same file and show the error. */
function explainDownload({ target }) {
  const link = target.closest("a[download][href*='/content?']");
  if (link) withToast(async () => (await fetchOk(link.href)).body.cancel());
}

export function OfflineBanner({ obstacle, since }) {
  useQuery(() => request("/api/session"), [], SECONDS); // Its response ends the banner.
  useEffect(() => {
    addEventListener("click", explainDownload, true);
    return () => removeEventListener("click", explainDownload, true);
  }, []);
  const action =
    obstacle === "offline_off" &&
    html`<a class="button small" href=${to("settings", "network")}>${t("shell.settings")}</a>`;
  const text = obstacle ? t(`error.${obstacle}`) : t("offline.banner", { time: dateTime(since) });
  return html`<div class="banner"><${Notice} kind="warn" action=${action}>${text}<//></div>`;
}
