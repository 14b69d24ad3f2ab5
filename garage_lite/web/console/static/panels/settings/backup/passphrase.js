// Changes the passphrase of a backup, and then shows its new recovery sheet.
import { request } from "../../../api.js";
import { Check, Field, FormDialog, Password, VERBATIM } from "../../../parts/dialog.js";
import { Notice } from "../../../parts/status.js";
import { t } from "../../../texts.js";
import { html, useState } from "../../../view.js";
import { RecoverySheet } from "./sheet.js";

export function PassphraseDialog(props) {
  const { entry, close, reload } = props;
  const [isChosen, setChosen] = useState(false);
  const [sheet, setSheet] = useState(null);
  if (sheet) return html`<${RecoverySheet} ...${props} dialog=${{ sheet }} />`;
  const submit = async ({ password, passphrase, again }) => {
    if (passphrase !== again) throw new Error(t("sheet.change_differs"));
    const body = { password, passphrase, destination: entry.destination };
    // A change that was interrupted may have left a passphrase to confirm.
    setSheet(await request("/api/backup/passphrase", { body }).finally(reload));
  };
  return html`<${FormDialog} title=${t("sheet.change")} action=${t("sheet.change")} submit=${submit}
    close=${close} done=${null}>
    <p>${t("sheet.change_hint")}</p>
    <${Notice} kind="warn">${t("sheet.change_limits")} ${t(`sheet.change_${entry.kind}`)}<//>
    <${Check} label=${t("sheet.change_own")} checked=${isChosen}
      onChange=${(event) => setChosen(event.target.checked)} />
    ${isChosen && html`<${ChosenFields} />`}
    <${Password} /><//>`;
}

const ChosenFields = () => html`<div class="stack">
  <${Field} label=${t("sheet.change_new")} hint=${t("sheet.change_new_hint")}
    name="passphrase" required ...${VERBATIM} />
  <${Field} label=${t("sheet.change_again")} name="again" required ...${VERBATIM} /></div>`;
