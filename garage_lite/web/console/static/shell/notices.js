// The one notice above a page. Of all that apply, it is the most urgent:
//
//   1. The box has no quorum.
//   2. Many files were deleted or replaced.
//   3. The page has a warning of its own, such as that anyone may write to the open bucket.
//   4. The storage has a problem, or a quota has refused an upload.
//   5. A mass change has been undone, and its alert is still open.
//   6. There is no backup.
//
// The console opens on the files, so all but the first are shown there and nowhere else.
import { read, request, useQuery } from "../api.js";
import { useEvent } from "../events.js";
import { lazy, withTexts } from "../parts/lazy.js";
import { Notice } from "../parts/status.js";
import { to } from "../router.js";
import { t } from "../texts.js";
import { offlineState, user } from "../user.js";
import { html, useEffect, useRef, useState } from "../view.js";

const OfflineBanner = lazy(() => withTexts(import("../parts/offline.js")), "OfflineBanner");
const MassChanges = lazy(
  () => withTexts(import("../panels/bucket/restore/alerts.js")),
  "MassChanges",
);

const SECONDS = 30;
const DISMISSED = "no backup dismissed";

/** `isTop` says that the page is the list of all spaces, or the top folder of a bucket. */
export function Notices({ isFiles, isTop, backup }) {
  const [pageWarning, setPageWarning] = useState(null);
  useEvent("page-warning", ({ detail }) => setPageWarning(detail));
  const missingBackup = useBackupReminder(backup);
  // That is no news, so it leaves the room to the files in a folder.
  const reminder = isTop && missingBackup;
  if (user.offline) return html`<${OfflineBanner} ...${offlineState()} />`;
  return isFiles && html`<${FileNotices} pageWarning=${pageWarning} reminder=${reminder} />`;
}

function FileNotices({ pageWarning, reminder }) {
  const changes = useQuery((signal) => request("/api/mass-changes", { signal }), [], SECONDS);
  const problem = useQuery(fetchProblem, [], SECONDS);
  const alerts = changes.data ?? [];
  const alertsError = changes.error?.status === 500 ? changes.error : null;
  const hasAlerts = alerts.length > 0 || Boolean(alertsError);
  // The alerts stay loaded after the last one has ended, because its dialog may still be open.
  const hadAlerts = useRef(false);
  hadAlerts.current ||= hasAlerts;

  const warning = pageWarning ?? problem.data;
  const isAlertUrgent = Boolean(alertsError) || alerts.some(({ isBack }) => !isBack);
  const showsAlert = isAlertUrgent || (hasAlerts && !warning);
  const shown = !showsAlert && (warning || reminder);
  return html`
    ${
      hadAlerts.current &&
      html`<${MassChanges} alerts=${alerts} error=${alertsError} reload=${changes.reload} isShown=${showsAlert} />`
    }
    ${shown && html`<${Warning} ...${shown} />`}`;
}

/** `text` is the key of a text, and `href` the page on which the user can act on it. */
function Warning({ text, href, dismiss }) {
  const actions = html`<div class="row"><a href=${href}>${t("shell.see_problem")}</a>
    ${dismiss && html`<button class="button small quiet" onClick=${dismiss}>${t("shell.dismiss")}</button>`}</div>`;
  return html`<div class="banner"><${Notice} kind="warn" action=${href && actions}>${t(text)}<//></div>`;
}

async function fetchProblem(signal) {
  if (!user.administrator) {
    const { own, shared } = await request("/api/full-quotas", { signal });
    if (own) return { text: "shell.own_quota", href: to("buckets", "space") };
    return shared && { text: "shell.shared_quota" };
  }
  const { troubles, safety } = await read("ListClusterTroubles", {}, { signal });
  const kinds = troubles.map(({ kind }) => kind);
  const hasOthers = kinds.some((kind) => !["quota_full", "mass_change"].includes(kind));
  if (!safety.writable || hasOthers) return { text: "shell.problem", href: to("overview") };
  return kinds.includes("quota_full") && { text: "shell.quota", href: to("overview") };
}

/** Return the warning about a missing backup. Dismissing it lasts until there has been one. */
function useBackupReminder(backup) {
  const [isDismissed, setDismissed] = useState(() => Boolean(localStorage.getItem(DISMISSED)));
  const isBackedUp = Boolean(backup?.lastGood) && backup.destinations.length > 0;
  useEffect(() => {
    if (!isBackedUp) return;
    localStorage.removeItem(DISMISSED);
    setDismissed(false);
  }, [isBackedUp]);
  if (!backup || isBackedUp || isDismissed) return null;
  const dismiss = () => {
    localStorage.setItem(DISMISSED, "yes");
    setDismissed(true);
  };
  const text = backup.lastGood ? "shell.backup_off" : "shell.no_backup";
  return { text, href: to("settings"), dismiss };
}
