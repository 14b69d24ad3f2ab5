// Says that the node is a trial restore, and makes it the real node.
import { change } from "../../../api.js";
import { FormDialog, Password } from "../../../parts/dialog.js";
import { Notice } from "../../../parts/status.js";
import { t } from "../../../texts.js";
import { html, useState } from "../../../view.js";

export function TrialRestore() {
  const [isAsking, setAsking] = useState(false);
  const [hasEnded, setEnded] = useState(false);
  const submit = async ({ password }) => {
    await change("EndTrialRestore", undefined, undefined, password);
    setEnded(true);
  };
  const action = html`<button class="button small" onClick=${() => setAsking(true)}>${t("restore.trial_end")}</button>`;
  const text = t(hasEnded ? "restore.trial_ended" : "restore.trial_on");
  const dialog = html`<${FormDialog} title=${t("restore.trial_end")} action=${t("restore.trial_end")} danger
    submit=${submit} close=${() => setAsking(false)}><p>${t("restore.trial_end_hint")}</p><${Password} /><//>`;
  return html`<${Notice} kind="warn" action=${!hasEnded && action}>${text}<//>
    ${isAsking && dialog}`;
}
