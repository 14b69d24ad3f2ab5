// The audit log: one sentence for each change made through this console.
//
// The text `logged.ACTION` describes an action, and `logged.ACTION.VARIANT` one form of it. A part
// in square brackets is left out if the entry lacks a name in it, as old and refused entries do.
import { request, useQuery } from "../../api.js";
import { Card, QueryResult, Tag } from "../../parts/status.js";
import { currentLanguage, dateTime, hasText, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const SHOWN = 8; // more entries would push the other settings out of view
const NAMES = ["bucket", "key", "token", "node", "file", "folder", "name"];

/** Return an operation's name, or a route without its ids: "POST /api/objects/delete". */
const actionOf = ({ action, details }) => details.operation
  ?? action.replace(/(?<=\/api\/objects)\/[^/]+|(?<=\/api\/(jobs|sessions|links))\/(?!all$).+/, "");

function template(entry) {
  const action = actionOf(entry);
  const key = [`logged.${action}.${entry.details.variant}`, `logged.${action}`].find(hasText);
  if (key) return t(key);
  const words = action.includes("/") ? action : action.replace(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
  return t("logged.unknown", { action: sanitizeName(words).replace(/[[\]{}]/g, "") }) + NAMES.map((name) => `[ · {${name}}]`).join("");
}

/** Return a detail as text. A list that the server shortened ends with the number of the others. */
function valueOf(details, name) {
  const values = [details[name]].flat();
  const parts = values.map((value) => name === "rights" ? t(`logged.right_${value}`) : sanitizeName(String(value)));
  if (details[`${name}_count`]) parts.push(t("logged.more", { n: details[`${name}_count`] - values.length }));
  return new Intl.ListFormat(currentLanguage()).format(parts);
}

function sentence(entry) {
  const { details } = entry;
  const isKnown = (part) => [...part.matchAll(/\{(\w+)\}/g)].every(([, name]) => name in details);
  return template(entry).replace(/\[([^\]]*)\]/g, (_, part) => isKnown(part) ? part : "").split(/\{(\w+)\}/)
    .map((part, index) => index % 2 ? html`<bdi>${valueOf(details, part)}</bdi>` : part);
}

function Outcome({ entry: { status, details } }) {
  const outcome = status >= 500 ? "failed" : status >= 400 ? "refused" : details.incomplete && "incomplete";
  return outcome && html`<${Tag} kind="warn">${t(`logged.${outcome}`)}<//> `;
}

export function Audit() {
  const result = useQuery(() => request("/api/audit"), []);
  const [shown, setShown] = useState(SHOWN);
  return html`<${Card} title=${t("audit.title")} hint=${t("audit.hint")}>
    <${QueryResult} result=${result}>${(entries) => entries.length === 0 ? html`<p class="soft">${t("audit.none")}</p>`
      : html`<ul class="names audit">${entries.slice(0, shown).map((entry, index) => html`<li key=${index}>
        <div><p><${Outcome} entry=${entry} />${sentence(entry)}</p>
          <span class="soft small-text">${dateTime(entry.at * 1000)} · <bdi>${entry.account}</bdi> · ${entry.address}</span></div></li>`)}</ul>
        ${entries.length > shown && html`<div><button class="button small" onClick=${() => setShown(shown * 4)}>${t("logged.show_more")}</button></div>`}`}<//><//>`;
}
