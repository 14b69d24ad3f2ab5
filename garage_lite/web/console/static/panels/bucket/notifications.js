// A bucket's rules for event notifications. Their targets are defined in the settings panel.
import { change, read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Check, Field, FormDialog } from "../../parts/dialog.js";
import { Card, QueryResult } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { to } from "../../router.js";
import { t } from "../../texts.js";
import { html, useState } from "../../view.js";

const EVENTS = { created: "s3:ObjectCreated:*", removed: "s3:ObjectRemoved:*", expired: "s3:LifecycleExpiration:*" };

function eventText(event) {
  const name = Object.keys(EVENTS).find((each) => EVENTS[each] === event);
  return name ? t(`notify.${name}`) : event;
}

export function Notifications({ bucket }) {
  const bucketId = bucket.id;
  const result = useQuery(() => Promise.all([read("ListNotificationRules", { bucketId }), read("ListNotificationTargets")]), [bucketId]);
  const [adding, setAdding] = useState(false);
  const add = async (fields) => {
    const events = Object.keys(EVENTS).filter((name) => fields[name]).map((name) => EVENTS[name]);
    if (!events.length) throw new Error(t("notify.choose"));
    await change("AddNotificationRule", { bucketId, events, target: fields.destination, prefix: fields.prefix, suffix: fields.suffix });
  };
  const remove = (id) => reloadAfter(change("RemoveNotificationRule", { bucketId, id }), result.reload, t("saved"));
  return html`<${Card} title=${t("notify.title")} hint=${t("notify.hint")}>
    <${QueryResult} result=${result}>${([rules, targets]) => html`
      ${rules.length > 0 && html`<ul class="names">${rules.map((rule) => html`<li key=${rule.id}>
        <span><strong>${rule.target}</strong> <span class="mono">${rule.prefix}*${rule.suffix}</span><br />
          <span class="soft small-text">${rule.events.map(eventText).join(", ")}</span></span>
        <${AsyncButton} class="button small" run=${() => remove(rule.id)}>${t("remove")}<//></li>`)}</ul>`}
      <div class="actions">${targets.length ? html`<button class="button" onClick=${() => setAdding(true)}>${t("notify.add")}</button>`
        : html`<a class="button" href=${to("settings", "alerts")}>${t("notify.define")}</a>`}</div>
      ${adding && html`<${FormDialog} title=${t("notify.add")} close=${() => setAdding(false)} submit=${add} reload=${result.reload}>
        <${Field} label=${t("notify.target")} name="destination">${(attributes) => html`<select ...${attributes}>
          ${targets.map(({ name }) => html`<option key=${name} value=${name}>${name}</option>`)}</select>`}<//>
        <fieldset class="stack tight"><legend>${t("notify.events")}</legend>${Object.keys(EVENTS).map((name) => html`
          <${Check} key=${name} label=${t(`notify.${name}`)} name=${name} defaultChecked />`)}</fieldset>
        <${Field} label=${t("notify.prefix")} name="prefix" autocomplete="off" placeholder="photos/" />
        <${Field} label=${t("notify.suffix")} name="suffix" autocomplete="off" placeholder=".jpg" /><//>`}`}<//><//>`;
}
