// Starts the import of the files that a box set aside when it joined its cluster again.
import { change } from "../../api.js";
import { Check, FormDialog } from "../../parts/dialog.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";

export function SetAsideImportDialog({ name, close, started }) {
  const submit = ({ separate }) =>
    change("StartSetAsideImport", { name, separate: Boolean(separate) }).then(started);
  return html`<${FormDialog} title=${t("transfer.set_aside_new")} close=${close}
    submit=${submit} action=${t("transfer.start")}>
    <p>${t("transfer.set_aside_hint")}</p>
    <p>${t("transfer.set_aside_readers")}</p>
    <p>${t("transfer.set_aside_returns")}</p>
    <${Check} label=${t("transfer.separate")} hint=${t("transfer.separate_hint")} name="separate" /><//>`;
}
