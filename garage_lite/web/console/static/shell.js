// The application shell: the navigation, and the panel that the route selects.
import { errorText, read, request, useQuery } from "./api.js";
import { PANELS } from "./panels.js";
import { Icon } from "./parts/icon.js";
import { lazy, withTexts } from "./parts/lazy.js";
import { Notice } from "./parts/status.js";
import { Toasts } from "./parts/toasts.js";
import { to, useRoute } from "./router.js";
import { t } from "./texts.js";
import { isReadOnly, offlineState, user } from "./user.js";
import { html, useEffect, useErrorBoundary, useLayoutEffect, useRef, useState } from "./view.js";

const LOGO = `${new URL("./icon.svg", import.meta.url).pathname}#logo`;
const OfflineBanner = lazy(() => withTexts(import("./parts/offline.js")), "OfflineBanner");
const Banners = lazy(() => withTexts(import("./panels/bucket/restore/alerts.js")), "Banners");
const JobList = lazy(() => withTexts(import("./parts/folder-job.js")), "JobList");

/** Without a quorum, only the box's own administrator has more than the files. */
function isOffered(name) {
  if (isReadOnly()) return name === "buckets" || (!user.account && !PANELS[name].needsQuorum);
  return user.administrator || PANELS[name].members;
}

export function Shell() {
  const [, render] = useState();
  useLayoutEffect(() => addEventListener("quorum", render), []);
  const { parts, query } = useRoute();
  const names = Object.keys(PANELS).filter(isOffered);
  const [name, ...rest] = names.includes(parts[0]) ? parts : [names[0]];
  // A single box has its node under Advanced. So has a cluster on a phone, which lacks the room.
  const listed = names.filter((each) => each !== "nodes" || user.inCluster);
  const warnings = query.get("at") ? [fetchWarning] : [fetchWarning, fetchBackupWarning]; // Folders need the room.
  const current = listed.includes(name) ? name : "advanced";
  return html`
    <div class="frame">
      <a class="button skip" href="#main" onClick=${skip}>${t("shell.skip")}</a>
      <nav class="side" aria-label=${t("shell.navigation")}>
        <a class="brand" href=${to(names[0])}>
          <svg viewBox="0 0 32 32" aria-hidden="true"><use href=${LOGO} /></svg>Garage Lite
        </a>
        <ul>${listed.map((each) => html`
          <li key=${each} class="to-${each}"><a href=${to(each)} aria-current=${each === current ? "page" : null}>
            <${Icon} name=${PANELS[each].icon} />${t(`shell.${each}`)}</a></li>`)}
          <li class="log-out"><form method="post" action="/logout"><button title=${t("shell.log_out")}>
            <${Icon} name="leave" /><span>${t("shell.log_out")}</span></button></form></li></ul>
        <p class="side-foot"><a href="/manual/" target="_blank">${t("shell.manual")}</a></p>
      </nav>
      <main id="main" tabindex="-1">${user.offline && html`<${OfflineBanner} ...${offlineState()} />`}
        ${name === "buckets" && !user.offline && html`<${MassChanges} />`}
        ${name === "buckets" && !user.offline && warnings.map((find) => html`<${Attention} find=${find} />`)}
        <${Page} key=${name === "buckets" ? `${name} ${isReadOnly()}` : name} Panel=${PANELS[name].Panel} parts=${rest} query=${query} /></main>
      <div class="corner"><${Toasts} /><${Jobs} /><${SentList} event="thumbnails" /><${SentList} event="uploads" /></div>
    </div>`;
}

const DISMISSED = "no backup dismissed";

/** Return the text and the route of the most urgent warning for this user, if there is one. */
async function fetchWarning(signal) {
  if (!user.administrator) {
    const { own, shared } = await request("/api/full-quotas", { signal });
    return own ? ["shell.own_quota", "buckets", "space"] : shared && ["shell.shared_quota"];
  }
  const { troubles, safety } = await read("ListClusterTroubles", {}, { signal });
  if (!safety.writable || troubles.some(({ kind }) => !["quota_full", "mass_change"].includes(kind))) return ["shell.problem", "overview"];
  return troubles.some(({ kind }) => kind === "quota_full") && ["shell.quota", "overview"];
}

async function fetchBackupWarning(signal) {
  if (!user.administrator) return null;
  const { lastGood, destinations } = await read("GetBackupStatus", {}, { signal });
  if (lastGood && destinations.length) return localStorage.removeItem(DISMISSED);
  return !localStorage.getItem(DISMISSED) && [lastGood ? "shell.backup_off" : "shell.no_backup", "settings"];
}

/** The console opens on the files, so these say when something is not protected. */
function Attention({ find }) {
  const { data, reload } = useQuery(find, [], 30);
  const [text, ...route] = data || [];
  const dismiss = () => reload(localStorage.setItem(DISMISSED, "yes"));
  const actions = html`<div class="row"><a href=${to(...route)}>${t("shell.see_problem")}</a>
    ${route[0] === "settings" && html`<button class="button small quiet" onClick=${dismiss}>${t("shell.dismiss")}</button>`}</div>`;
  return text && html`<div class="page banner"><${Notice} kind="warn" action=${route[0] && actions}>${t(text)}<//></div>`;
}

/** The banners stay loaded after the last alert has ended, because its dialog may still be open. */
function MassChanges() {
  const { data = [], error, reload } = useQuery((signal) => request("/api/mass-changes", { signal }), [], 30);
  const isNeeded = (useRef(false).current ||= data.length > 0 || error?.status === 500);
  return isNeeded && html`<${Banners} alerts=${data} error=${error} reload=${reload} />`;
}

/** Load the list of jobs on files once there is one. */
function Jobs() {
  const [hasJobs, setHasJobs] = useState(user.hasJobs);
  useEffect(() => addEventListener("job-started", () => setHasJobs(true)), []);
  return hasJobs && html`<${JobList} />`;
}

/** missing-thumbnails.js and upload-list.js send their lists once they have work. */
function SentList({ event }) {
  const [{ List }, set] = useState({});
  useEffect(() => addEventListener(event, ({ detail }) => set(detail)), []);
  return List && html`<${List} />`;
}

function skip(event) {
  event.preventDefault();
  document.getElementById("main").focus();
}

/** An error in the panel does not break the shell. */
function Page({ Panel, ...route }) {
  const [error] = useErrorBoundary((broken) => console.error(broken));
  if (error) return html`<div class="page"><${Notice} kind="bad" action=${html`<a href="/">${t("error.back")}</a>`}>${t("shell.broken")} ${errorText(error)}<//></div>`;
  return html`<div class="page stack wide"><${Panel} ...${route} /></div>`;
}
