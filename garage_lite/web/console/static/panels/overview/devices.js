// "Are my devices still sending?": when each device was last used.
import { request, useQuery } from "../../api.js";
import { Card, QueryResult, Tag } from "../../parts/status.js";
import { to } from "../../router.js";
import { dateTime, relative, sanitizeName, t } from "../../texts.js";
import { html } from "../../view.js";

const SECONDS = 30;

function LastUse({ lastUse, hasEnded }) {
  if (hasEnded) return html`<${Tag} kind="warn">${t("activity.ended")}<//>`;
  if (!lastUse) return html`<span class="soft">${t("activity.never")}</span>`;
  const age = (Date.now() - Date.parse(lastUse)) / 1000;
  const when = Math.abs(age) < 60 ? t("shell.card_just_now") : relative(-age);
  return html`<span class="soft" title=${dateTime(lastUse)}>${t("activity.used", { when })}</span>`;
}

function List({ devices, total, unansweredNodes }) {
  if (!total) {
    return html`<p class="soft">${t("activity.none")}</p>
      <div><a class="button" href=${to("keys", { connect: 1 })}>${t("devices.connect")}</a></div>`;
  }
  const row = (device) => html`<li key=${device.accessKeyId}>
    <span><a class="row-link" href=${to("keys", device.accessKeyId)}>${sanitizeName(device.name)}</a>
      ${" "}${device.account && html`<${Tag}>${sanitizeName(device.account)}<//>`}</span>
    <${LastUse} ...${device} /></li>`;
  return html`<ul class="names">${devices.map(row)}</ul>
    ${unansweredNodes > 0 && html`<p class="hint">${t("activity.unanswered")}</p>`}
    ${total > devices.length && html`<a href=${to("keys")}>${t("activity.all", { n: total })}</a>`}`;
}

/** `isStale` says that the box does not answer, which the page has reported already. */
export function Devices({ isStale }) {
  const result = useQuery((signal) => request("/api/devices/activity", { signal }), [], SECONDS);
  if (isStale && !result.data) return null;
  const content = (data) => html`<div class="stack tight"><${List} ...${data} /></div>`;
  return html`<${Card} title=${t("activity.title")}>
    <${QueryResult} result=${isStale ? { data: result.data } : result}>${content}<//><//>`;
}
