// Creates a recovery kit: a file to download and a six-word passphrase to write down.
import { change, read, useQuery } from "../../api.js";
import { Copyable } from "../../parts/copy.js";
import { Dialog, FormDialog, Password } from "../../parts/dialog.js";
import { saveFile } from "../../parts/save-file.js";
import { Card, Notice } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { kitState } from "./backup/summary.js";

export function Kit() {
  const result = useQuery(kitState, []);
  const { data: layout } = useQuery(() => read("GetClusterLayout", { details: true }), []);
  const [made, setMade] = useState(null);
  const [asking, setAsking] = useState(false);
  const make = async ({ password }) => {
    const kit = await change("CreateRecoveryKit", undefined, undefined, password);
    saveFile(kit.fileName, kit.kit);
    setMade(kit);
    result.reload();
  };
  // The dialog asks the user to check the download, so only its button counts as saving the keys.
  const confirm = () => withToast(async () => {
    if (made.clusterKeyIds?.length) await change("MarkClusterKeysSaved", { ids: made.clusterKeyIds });
    setMade(null);
    await result.reload();
  });
  return html`<${Card} title=${t("kit.title")} hint=${t("kit.hint")}>
    ${layout && (layout.durability.copies > 1 ? html`<p class="hint">${t("kit.copies")}</p>`
      : html`<p class="hint">${t("kit.one_copy")} <a href="/manual/backup" target="_blank">${t("kit.backups")}</a></p>`)}
    ${result.data && html`<${Notice} kind=${result.data === "current" ? "good" : layout?.roles.length > 1 ? "warn" : ""}>
      ${t(result.data === "missing" ? "kit.none" : `kit.${result.data}`)}<//>`}
    <div><button class="button" onClick=${() => setAsking(true)}>${t("kit.make")}</button></div>
    ${asking && html`<${FormDialog} title=${t("kit.title")} action=${t("kit.download")} close=${() => setAsking(false)} submit=${make}>
      <p>${t("kit.password_why")}</p><${Password} /><//>`}
    ${made && !asking && html`<${Dialog} title=${t("kit.ready")} close=${() => setMade(null)} done=${confirm}>
      <p>${t("kit.phrase_hint")}</p><${Copyable} text=${made.phrase} label=${t("kit.phrase")} /><//>`}<//>`;
}
