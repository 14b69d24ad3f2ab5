// The application shell: the sidebar, the panel that the route selects, and what lies above both.
import { errorText, read, useQuery } from "./api.js";
import { useEvent } from "./events.js";
import { offeredPanels, PANELS } from "./panels.js";
import { lazy, withTexts } from "./parts/lazy.js";
import { Menu } from "./parts/menu.js";
import { Notice } from "./parts/status.js";
import { Toasts } from "./parts/toasts.js";
import { useRoute } from "./router.js";
import { Notices } from "./shell/notices.js";
import { Sidebar } from "./shell/sidebar.js";
import { t } from "./texts.js";
import { isReadOnly, user } from "./user.js";
import { html, useEffect, useErrorBoundary, useState } from "./view.js";

const JobList = lazy(() => withTexts(import("./panels/bucket/browser/job-list.js")), "JobList");

const BACKUP_SECONDS = 30;

export function Shell() {
  useEvent("quorum");
  const { parts, query } = useRoute();
  const backup = useBackupStatus();
  const offered = offeredPanels();
  const [panel, ...rest] = offered.includes(parts[0]) ? parts : [offered[0]];
  // The files start afresh when the box loses or regains its quorum.
  const key = panel === "buckets" ? `${panel} ${isReadOnly()}` : panel;
  const isTop = !rest.length || (rest[1] === "files" && !query.get("at"));
  return html`
    <div class="frame">
      <a class="button skip" href="#main" onClick=${skip}>${t("shell.skip")}</a>
      <${Sidebar} panel=${panel} parts=${rest} query=${query} backup=${backup} />
      <main id="main" tabindex="-1">
        <${Notices} isFiles=${panel === "buckets"} isTop=${isTop} backup=${backup} />
        <${Page} key=${key} Panel=${PANELS[panel].Panel} parts=${rest} query=${query} />
      </main>
      <div class="corner"><${Jobs} /><${SentList} event="thumbnails" /><${SentList} event="uploads" /></div>
      <${Toasts} />
      <${Menu} /><${SentList} event="undo-question" />
    </div>`;
}

/** Return the response of GetBackupStatus, unless the user is a member or it is not known. */
function useBackupStatus() {
  const isAsked = user.administrator && !user.offline;
  const fetchStatus = (signal) => (isAsked ? read("GetBackupStatus", {}, { signal }) : null);
  const result = useQuery(fetchStatus, [isAsked], BACKUP_SECONDS);
  const [status, setStatus] = useState(null);
  // After an error, nothing is claimed. Overview shows the error.
  useEffect(() => setStatus(result.error ? null : result.data), [result.data, result.error]);
  // The pages about backups ask more often, and the sidebar must not contradict them.
  useEvent("backup-status", ({ detail }) => setStatus(detail));
  return status;
}

/** Load the list of jobs on files once there is one. */
function Jobs() {
  const [hasJobs, setHasJobs] = useState(user.hasJobs);
  useEvent("job-started", () => setHasJobs(true));
  return hasJobs && html`<${JobList} />`;
}

/** missing-thumbnails.js, upload-list.js and outcome.js send what they have to show. */
function SentList({ event }) {
  const [{ List }, set] = useState({});
  useEvent(event, ({ detail }) => set(detail));
  return List && html`<${List} />`;
}

function skip(event) {
  event.preventDefault();
  document.getElementById("main").focus();
}

/** An error in the panel does not break the shell. */
function Page({ Panel, ...route }) {
  const [error] = useErrorBoundary((broken) => console.error(broken));
  if (!error) return html`<div class="page stack wide"><${Panel} ...${route} /></div>`;
  const back = html`<a href="/">${t("error.back")}</a>`;
  return html`<div class="page">
    <${Notice} kind="bad" action=${back}>${t("shell.broken")} ${errorText(error)}<//></div>`;
}
