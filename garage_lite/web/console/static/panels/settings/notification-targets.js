// The webhooks that can receive event notifications, and the events that wait for them.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Field, FormDialog } from "../../parts/dialog.js";
import { Card, Notice, QueryResult } from "../../parts/status.js";
import { toast, withToast } from "../../parts/toasts.js";
import { serverText, t } from "../../texts.js";
import { html, useState } from "../../view.js";

export function NotificationTargets() {
  const result = useQuery(() => read("ListNotificationTargets"), []);
  const status = useQuery(() => read("GetNotificationQueues", { node: "*" }), [], 10);
  const [editing, setEditing] = useState(null);
  const [deleting, setDeleting] = useState(null);
  const nodes = Object.values(status.data?.success ?? {});
  const dropped = nodes.reduce((sum, node) => sum + node.dropped, 0);
  const test = (name) => withToast(async () => {
    const { error } = await change("TestNotificationTarget", { name });
    toast(error ? serverText(error) : t("targets.accepted"), error ? "bad" : "good");
  });
  const save = async ({ name, url, token }) => {
    if (!editing.name && result.data.some((each) => each.name === name.trim())) throw new Error(t("targets.exists"));
    await change("SetNotificationTarget", { name: editing.name ?? name.trim(), url, token });
  };
  const remove = () => change("DeleteNotificationTarget", { name: deleting });
  return html`<${Card} title=${t("targets.title")} hint=${t("targets.hint")}>
    <${QueryResult} result=${result}>${(targets) => html`
      ${targets.length ? html`<ul class="names">${targets.map((target) => html`<li key=${target.name}>
        <span><strong>${target.name}</strong> <span class="soft">${target.server}</span><br /><span class="mono small-text">${target.arn}</span>
          <${Waiting} queues=${nodes.flatMap((node) => node.queues).filter((queue) => queue.target === target.name)} /></span>
        <span class="row"><${AsyncButton} class="button small" run=${() => test(target.name)}>${t("targets.test")}<//>
          <button class="button small" onClick=${() => setEditing(target)}>${t("targets.replace")}</button>
          <button class="button small" onClick=${() => setDeleting(target.name)}>${t("targets.delete")}</button></span></li>`)}</ul>`
        : html`<p class="soft">${t("targets.none")}</p>`}
      ${dropped > 0 && html`<${Notice} kind="warn">${t("targets.dropped", { count: dropped })}<//>`}
      <div class="row"><button class="button" onClick=${() => setEditing({})}>${t("targets.add")}</button></div>`}<//>
    ${editing && html`<${FormDialog} title=${editing.name ? t("targets.replace_title", editing) : t("targets.add")} close=${() => setEditing(null)} submit=${save} reload=${result.reload}>
      ${!editing.name && html`<${Field} label=${t("targets.name")} hint=${t("targets.name_hint")} name="name" required autofocus autocomplete="off" />`}
      <${Field} label=${t("targets.url")} name="url" type="url" required placeholder="https://app.example.org/s3-events" />
      <${Field} label=${t("targets.token")} hint=${t("targets.token_hint")} name="token" type="password" autocomplete="new-password" /><//>`}
    ${deleting && html`<${FormDialog} title=${t("targets.delete_sure", { name: deleting })} action=${t("targets.delete")} danger close=${() => setDeleting(null)} submit=${remove} reload=${result.reload}>
      <p>${t("targets.delete_hint")}</p><//>`}<//>`;
}

const Waiting = ({ queues }) => queues.length > 0 && html`<br /><span class="small-text">
  ${t("targets.waiting", { count: queues.reduce((sum, queue) => sum + queue.length, 0) })} ${serverText(queues.find((queue) => queue.error)?.error ?? "")}</span>`;
