// The recovery sheet: what a restore needs, to print or save. The owner then types its passphrase
// back, while the sheet is no longer on the screen.
import { change, request } from "../../../api.js";
import { Dialog, Field, FormDialog, Password, VERBATIM } from "../../../parts/dialog.js";
import { saveFile } from "../../../parts/save-file.js";
import { date, t } from "../../../texts.js";
import { html, useState } from "../../../view.js";

const BLANK = "_".repeat(28);

/** Return the sheet's texts. `sheet` is a response of /api/backup/sheet. */
function contents({ destination, kind, accessKeyId }, title, { name, passphrase, isCluster, folderOnDisk, recoveryCode }) {
  const facts = [
    [t("sheet.of"), isCluster ? t("restore.whose_cluster", { name }) : name],
    [t("sheet.place"), title],
    [t(kind === "folder" ? "storage.folder" : "sheet.address"), !recoveryCode && (folderOnDisk ?? destination)],
    [t("friends.recovery_code"), recoveryCode],
    [t("key.id"), accessKeyId],
    [t("key.secret"), accessKeyId && BLANK],
    [t("sheet.passphrase"), passphrase],
    [t("sheet.date"), date(Date.now())],
  ].filter(([, value]) => value);
  const steps = [t("sheet.step_install"), t("sheet.step_claim"), t(`sheet.step_${kind}`), passphrase && t("sheet.step_passphrase"),
    t("sheet.step_restore"), t(isCluster ? "sheet.step_cluster" : "sheet.step_single")].filter(Boolean);
  const notes = [t(passphrase ? "sheet.keep" : "sheet.keep_plain"), accessKeyId && t("sheet.secret")].filter(Boolean);
  return { heading: `Garage Lite – ${t("sheet.title")}`, facts, steps, notes };
}

const asText = ({ heading, facts, steps, notes }) => `${[
  heading, notes.join("\n"), facts.map(([label, value]) => t("sheet.fact", { label, value })).join("\n"),
  t("sheet.steps"), steps.map((step, index) => `${index + 1}. ${step}`).join("\n"),
].join("\n\n")}\n`;

/** `dialog.sheet` is set for a destination that was just added, for which the password was asked. */
export function RecoverySheet({ entry, title, dialog, close, reload }) {
  const [sheet, setSheet] = useState(dialog.sheet);
  const [isConfirming, setConfirming] = useState(dialog.name === "confirm");
  const { destination } = entry;
  if (isConfirming) {
    const confirm = ({ passphrase }) => change("ConfirmBackupPassphrase", { destination, passphrase });
    return html`<${FormDialog} key="confirm" title=${t("sheet.confirm")} action=${t("sheet.check")} close=${close} submit=${confirm} reload=${reload} success=${t("sheet.confirmed")}>
      <${Field} label=${t("sheet.passphrase")} hint=${t("sheet.confirm_hint")} name="passphrase" required autofocus ...${VERBATIM} />
      <div><button type="button" class="button small" onClick=${() => setConfirming(false)}>${t("sheet.show")}</button></div><//>`;
  }
  if (!sheet) {
    const load = async ({ password }) => setSheet(await request("/api/backup/sheet", { body: { password, destination } }));
    return html`<${FormDialog} key="password" title=${t("sheet.title")} action=${t("sheet.show")} submit=${load}
      close=${close} done=${null}><p>${t("sheet.password_why")}</p><${Password} /><//>`;
  }
  const texts = contents(entry, title, sheet);
  return html`<${Dialog} key="sheet" title=${texts.heading} close=${close} wide><div class="sheet stack">
    ${texts.notes.map((note, index) => html`<p key=${note} ...${index === 0 && { tabindex: -1, autofocus: true }}>${note}</p>`)}
    <dl class="facts">${texts.facts.map(([label, value]) => html`<dt>${label}</dt><dd class=${value === sheet.passphrase ? "passphrase" : value === sheet.recoveryCode ? "mono" : ""}>${value}</dd>`)}</dl>
    <h3>${t("sheet.steps")}</h3><ol>${texts.steps.map((step) => html`<li key=${step}>${step}</li>`)}</ol>
    <div class="actions"><button class="button" onClick=${() => print()}>${t("sheet.print")}</button>
      <button class="button" onClick=${() => saveFile("garage-lite-recovery-sheet.txt", asText(texts))}>${t("sheet.save")}</button>
      ${entry.isPassphraseConfirmed ? html`<button class="button primary" onClick=${close}>${t("done")}</button>`
        : html`<button class="button primary" onClick=${() => setConfirming(true)}>${t("sheet.next")}</button>`}</div></div><//>`;
}
