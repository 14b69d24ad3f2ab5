// Automatic updates: the owner's choice, the release that this node has found, and why it waits.
import { onNode, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { FormDialog, Password } from "../../parts/dialog.js";
import { Notice } from "../../parts/status.js";
import { reloadAfter, withToast } from "../../parts/toasts.js";
import { dateTime, serverText, t } from "../../texts.js";
import { html, useEffect, useRef, useState } from "../../view.js";

const MODES = ["install", "notify", "off"];

export function AutoUpdate() {
  const { data: status, reload } = useQuery(() => onNode("self", "GetUpdateStatus"), [], 3);
  return status?.releaseUrl ? html`<${Card} status=${status} reload=${reload} />` : null;
}

function Card({ status, reload }) {
  const { version, mode, available, checking, checkedAt, error, failed } = status;
  const all = useQuery(() => read("GetUpdateStatus", { node: "*" }), [mode]);
  const [chosen, setChosen] = useState(null);
  const loadedVersion = useRef(version);
  useEffect(() => {
    if (version !== loadedVersion.current) location.reload();
  }, [version]);
  const save = (node, value) => onNode(node, "SetUpdateSettings", { mode: value, utcOffsetMinutes: -new Date().getTimezoneOffset() });
  const choose = async (value) => {
    setChosen(value);
    await withToast(() => save("self", value));
    await reload();
    setChosen(null);
  };
  const nodes = Object.entries(all.data?.success ?? {});
  const others = nodes.filter(([, each]) => each.releaseUrl && each.mode !== mode);
  const saveOthers = () => reloadAfter(Promise.all(others.map(([id]) => save(id, mode))), all.reload);
  return html`<section class="card stack"><div><h2 id="auto-update">${t("update.automatic")}</h2>
      <p class="hint">${t("update.privacy", { url: status.releaseUrl })}</p></div>
    <div class="stack tight" role="radiogroup" aria-labelledby="auto-update">${MODES.map((each) => html`<label key=${each} class="check">
      <input type="radio" name="updates" checked=${each === (chosen ?? mode)} onClick=${() => choose(each)} /><span>${t(`update.mode_${each}`)}</span></label>`)}</div>
    ${nodes.length > 1 && others.length > 0 && html`<${Notice} action=${html`<${AsyncButton} class="button small" run=${saveOthers}>${t("update.use_everywhere")}<//>`}>${t("update.others_differ")}<//>`}
    ${error && html`<${Notice} kind="warn">${serverText(error)}<//>`}
    ${failed && html`<${Notice} kind="warn">${t("update.not_again", { version: failed.version, why: serverText(failed.why) })}<//>`}
    ${available ? html`<${Release} status=${status} reload=${reload} />`
      : checkedAt && !status.staleList && html`<p>${t("update.none", { when: dateTime(checkedAt) })}</p>`}
    ${checking ? html`<p role="status">${t("update.looking")}</p>`
      : html`<div><${AsyncButton} class="button" run=${() => reloadAfter(onNode("self", "CheckForUpdate", {}), reload)}>${t("update.check")}<//></div>`}</section>`;
}

/** The page that says what a release brings. GitHub has one for each release, and another server
 * has one for the newest. */
function releasePage(releaseUrl, version) {
  const onGitHub = "/latest/download/";
  if (!releaseUrl.endsWith(`/releases${onGitHub}`)) return `${releaseUrl}index.html`;
  return `${releaseUrl.slice(0, -onGitHub.length)}/tag/v${encodeURIComponent(version)}`;
}

function Release({ status: { releaseUrl, available, waitingFor, updating, requested, error }, reload }) {
  const { version, refusal, peerProblem } = available;
  const [confirming, setConfirming] = useState(false);
  const install = ({ password }) => onNode("self", "InstallUpdate", { version }, password);
  const isBusy = updating || (requested && !error);
  const obstacle = refusal ?? peerProblem;
  const note = obstacle ? serverText(obstacle) : waitingFor ? t(`update.wait_${waitingFor}`)
    : isBusy && t("update.running");
  const button = !obstacle && !isBusy && html`<button class="button small" onClick=${() => setConfirming(true)}>${t("update.now")}</button>`;
  const changes = html`<a href=${releasePage(releaseUrl, version)} target="_blank" rel="noreferrer">${t("update.changes")}</a>`;
  return html`<${Notice} action=${button}>${t("alert.update_available.text", { version })} ${note} ${changes}<//>
    ${confirming && html`<${FormDialog} title=${t("update.ready", { version })} action=${t("update.start")} close=${() => setConfirming(false)} submit=${install} reload=${reload}>
      <p>${t("update.now_hint")} ${t("update.goes_back")}</p>
      <p>${changes}</p>
      <${Password} /><//>`}`;
}
