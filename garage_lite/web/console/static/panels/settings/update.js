// Updates the program: uploads a signed file for verification, then installs it after the user has
// entered the password.
import { ApiError, fetchOk, request, useQuery } from "../../api.js";
import { FormDialog, Password } from "../../parts/dialog.js";
import { Notice, QueryResult } from "../../parts/status.js";
import { toast, withToast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html, useRef, useState } from "../../view.js";

const POLL_MS = 2000;
const TRIES = 450;

export function Update() {
  const result = useQuery(() => request("/api/update"), []);
  const [busy, setBusy] = useState("");
  const [confirming, setConfirming] = useState(false);
  const chooser = useRef(null);
  const choose = async (event) => {
    const [file] = event.target.files;
    event.target.value = "";
    if (!file) return;
    setBusy(t("update.checking"));
    const isGood = await withToast(() => fetchOk("/api/update", { method: "PUT", body: file }));
    await result.reload();
    setBusy("");
    setConfirming(isGood);
  };
  const begin = (version) => async ({ password }) => {
    await request("/api/update", { body: { version, password } });
    setBusy(t("update.restarting", { version }));
    waitForRestart(version).then(() => location.reload(), (error) => {
      toast(error.message, "bad");
      setBusy("");
      result.reload();
    });
  };
  return html`<section class="card stack"><div><h2>${t("update.title")}</h2>${result.data?.takesUpdates && html`<p class="hint">${t("update.hint", { end: result.data.form === "folder" ? ".deb.update" : ".update" })}</p>`}</div>
    <${QueryResult} result=${result}>${({ form, version, takesUpdates, advice, ready, failed }) => html`
      <p>${t("update.version", { version })} · <a href="/manual/changelog" target="_blank">${t("update.changelog")}</a></p>
      ${failed && html`<${Notice} kind="warn">${t("update.failed", failed)}<//>`}
      ${!takesUpdates ? html`<p class="soft">${t(`update.by_${advice ?? form}`)}</p>`
        : busy ? html`<p role="status">${busy}</p>`
        : html`<div class="row"><button class="button" onClick=${() => chooser.current.click()}>${t("update.choose")}</button>
          ${ready && html`<button class="button primary" onClick=${() => setConfirming(true)}>${t("update.ready", { version: ready })}</button>`}</div>`}
      <input ref=${chooser} type="file" accept=".update" hidden data-testid="update" onChange=${choose} />
      ${ready && confirming && html`<${FormDialog} title=${t("update.ready", { version: ready })} action=${t("update.start")} close=${() => setConfirming(false)} submit=${begin(ready)}>
        <p>${t("update.start_hint")} ${t("update.goes_back")}</p>
        <${Password} /><//>`}`}<//></section>`;
}

/**
 * Wait until the node runs `version`. Throws if the update was rolled back or the wait times out.
 */
async function waitForRestart(version) {
  for (let tries = 0; tries < TRIES; tries += 1) {
    await new Promise((done) => setTimeout(done, POLL_MS));
    try {
      const now = await request("/api/update");
      if (now.version === version) return;
      if (now.failed?.version === version) throw new Error(t("update.failed", now.failed));
    } catch (error) {
      if (!(error instanceof ApiError)) throw error; // an ApiError means that the node is restarting
    }
  }
  throw new Error(t("update.silent"));
}
