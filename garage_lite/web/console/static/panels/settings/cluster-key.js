// The cluster keys of server-side encryption: their state, rotation, import from a recovery kit or a
// backup, and giving up a lost key.
import { change, read, useQuery } from "../../api.js";
import { Field, FormDialog, Password, VERBATIM } from "../../parts/dialog.js";
import { Card, Notice, QueryResult, Tag } from "../../parts/status.js";
import { toast } from "../../parts/toasts.js";
import { readText } from "../../read-text.js";
import { dateTime, serverText, t } from "../../texts.js";
import { html, useState } from "../../view.js";

export function ClusterKey() {
  const result = useQuery(() => read("ListClusterKeys"), [], 5);
  const [dialog, setDialog] = useState(null);
  const close = () => setDialog(null);
  const rotate = async () => {
    await change("RotateClusterKey");
    toast(t("cluster_key.rotated"));
  };
  const importKeys = async (source) => {
    await change("ImportClusterKeys", source);
    toast(t("cluster_key.imported"));
    await result.reload();
  };
  const restore = async ({ kit, phrase }) => importKeys({ kit: await readText(kit), phrase });
  const giveUp = ({ password }) => change("GiveUpClusterKey", { id: dialog.id }, undefined, password);
  return html`<${Card} title=${t("cluster_key.title")} hint=${t("cluster_key.hint")}>
    <${QueryResult} result=${result}>${({ file, fileError, isOnDataDisk, keys }) => html`
      ${fileError && html`<${Notice} kind="bad">${serverText(fileError)}<//>`}
      ${keys.some((key) => key.isMissing) && html`<${Notice} kind="bad">${t("cluster_key.missing")}<//>`}
      ${keys.some((key) => key.isOnlyCopy) && html`<${Notice} kind="warn">${t("cluster_key.only_copy")}<//>`}
      ${keys.length === 0 ? html`<p class="soft">${t("cluster_key.none")}</p>` : html`
        <ul class="names">${keys.map((key) => html`<${Key} key=${key.id} info=${key} giveUp=${() => setDialog(key)} />`)}</ul>
        <p class="hint">${t("cluster_key.file", { file })} ${isOnDataDisk && t("cluster_key.on_data_disk")}</p>
        <div><button class="button" onClick=${() => setDialog("rotate")}>${t("cluster_key.rotate")}</button></div>`}
      ${keys.some((key) => key.isMissing) && html`<div class="row"><button class="button primary" onClick=${() => setDialog("restore")}>${t("cluster_key.import_title")}</button>
        <button class="button" onClick=${() => setDialog("backup")}>${t("cluster_key.import_backup")}</button></div>`}`}<//>
    ${dialog === "rotate" && html`<${FormDialog} title=${t("cluster_key.rotate")} action=${t("cluster_key.rotate_action")} close=${close} submit=${rotate} reload=${result.reload}>
      <p>${t("cluster_key.rotate_hint")}</p><//>`}
    ${dialog?.id && html`<${FormDialog} title=${t("cluster_key.give_up_title", dialog)} action=${t("cluster_key.give_up")} danger close=${close} submit=${giveUp} reload=${result.reload}>
      <p>${t("cluster_key.give_up_hint")}</p><${Password} /><//>`}
    ${dialog === "backup" && html`<${FormDialog} title=${t("cluster_key.import_backup")} action=${t("cluster_key.import_action")} close=${close} submit=${() => importKeys({ fromBackups: true })}>
      <p>${t("cluster_key.import_backup_hint")}</p><//>`}
    ${dialog === "restore" && html`<${FormDialog} title=${t("cluster_key.import_title")} action=${t("cluster_key.import_action")} close=${close} submit=${restore}>
      <${Field} label=${t("kit.title")} name="kit" type="file" accept=".txt,text/plain" required />
      <${Field} label=${t("kit.phrase")} name="phrase" required ...${VERBATIM} /><//>`}<//>`;
}

const Key = ({ info, giveUp }) => html`<li><span><strong class="mono">${info.id}</strong>${" "}
  ${info.isMissing ? html`<${Tag} kind="bad">${t("cluster_key.tag_missing")}<//>` : info.isCurrent && info.nodes.length > 0 && html`<${Tag} kind="good">${t("cluster_key.tag_current")}<//>`}<br />
  <span class="soft small-text">${dateTime(info.created)} · ${t("cluster_key.nodes", { n: info.nodes.length })} · ${info.isSaved ? t("cluster_key.saved") : t("cluster_key.unsaved")}</span></span>
  ${info.isMissing && html`<button class="button small" onClick=${giveUp}>${t("cluster_key.give_up")}</button>`}</li>`;
