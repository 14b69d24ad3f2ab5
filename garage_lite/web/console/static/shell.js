// The application shell: the navigation, and the panel that the route selects.
import { errorText } from "./api.js";
import { PANELS } from "./panels.js";
import { Icon } from "./parts/icon.js";
import { Notice, Spinner } from "./parts/status.js";
import { Toasts } from "./parts/toasts.js";
import { to, useRoute } from "./router.js";
import { loadPanelTexts, t } from "./texts.js";
import { isReadOnly, offlineState, user } from "./user.js";
import { html, useEffect, useErrorBoundary, useLayoutEffect, useState } from "./view.js";

const LOGO = `${new URL("./icon.svg", import.meta.url).pathname}#logo`;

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
  return html`
    <div class="frame">
      <a class="button skip" href="#main" onClick=${skip}>${t("shell.skip")}</a>
      <nav class="side" aria-label=${t("shell.navigation")}>
        <a class="brand" href=${to(names[0])}>
          <svg viewBox="0 0 32 32" aria-hidden="true"><use href=${LOGO} /></svg>Garage Lite
        </a>
        <ul>${names.map((each) => html`
          <li key=${each}><a href=${to(each)} aria-current=${each === name ? "page" : null}>
            <${Icon} name=${PANELS[each].icon} />${t(`shell.${each}`)}</a></li>`)}
          <li class="log-out"><form method="post" action="/logout"><button title=${t("shell.log_out")}>
            <${Icon} name="leave" /><span>${t("shell.log_out")}</span></button></form></li></ul>
        <p class="side-foot"><a href="/manual/" target="_blank">${t("shell.manual")}</a></p>
      </nav>
      <main id="main" tabindex="-1">${user.offline && html`<${Offline} />`}
        <${LazyPanel} key=${name === "buckets" ? `${name} ${isReadOnly()}` : name} panel=${PANELS[name]} parts=${rest} query=${query} /></main>
      <div class="corner"><${Toasts} /><${Jobs} /><${SentList} event="thumbnails" /><${SentList} event="uploads" /></div>
    </div>`;
}

function Offline() {
  const [{ OfflineBanner }, set] = useState({});
  useEffect(() => {
    loadPanelTexts().then(() => import("./parts/offline.js")).then(set);
  }, []);
  return OfflineBanner && html`<${OfflineBanner} ...${offlineState()} />`;
}

/** Load the list of jobs on files once there is one. */
function Jobs() {
  const [{ JobList }, set] = useState({});
  useEffect(() => {
    const load = () => loadPanelTexts().then(() => import("./parts/folder-job.js")).then(set);
    addEventListener("job-started", load);
    if (user.hasJobs) load();
  }, []);
  return JobList && html`<${JobList} />`;
}

/** browser/missing-thumbnails.js and browser/adding.js send their lists once they have work. */
function SentList({ event }) {
  const [{ List }, set] = useState({});
  useEffect(() => addEventListener(event, ({ detail }) => set(detail)), []);
  return List && html`<${List} />`;
}

function skip(event) {
  event.preventDefault();
  document.getElementById("main").focus();
}

/** Load a panel's module and render it. An error in the panel does not break the shell. */
function LazyPanel({ panel, parts, query }) {
  const [loaded, setLoaded] = useState({});
  const [broken] = useErrorBoundary((error) => console.error(error));
  useEffect(() => {
    panel.load().then(({ Panel }) => setLoaded({ Panel }), (error) => setLoaded({ error }));
  }, []);
  const error = broken ?? loaded.error;
  if (error) return html`<div class="page"><${Notice} kind="bad" action=${html`<a href="/">${t("error.back")}</a>`}>${t("shell.broken")} ${errorText(error)}<//></div>`;
  if (!loaded.Panel) return html`<div class="page"><${Spinner} /></div>`;
  return html`<div class="page stack wide"><${loaded.Panel} parts=${parts} query=${query} /></div>`;
}
