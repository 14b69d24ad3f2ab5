// The user's second factor, and the list of browsers in which they are logged in.
import { request, useQuery } from "../../api.js";
import { FormDialog } from "../../parts/dialog.js";
import { Card, QueryResult, Tag } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { relative, t } from "../../texts.js";
import { user } from "../../user.js";
import { html, useState } from "../../view.js";
import { SecondFactor } from "./second-factor.js";

// Browsers also name the ones that they derive from, so the first match counts.
const BROWSERS = {
  Edge: /Edg(A|iOS)?\//,
  Opera: /OP[RT]\//,
  "Samsung Internet": /SamsungBrowser\//,
  Firefox: /Firefox\/|FxiOS\//,
  Chrome: /Chrome\/|CriOS\//,
  Safari: /Safari\/|\((iPhone|iPad);.*Mobile\//,
};
const SYSTEMS = {
  Android: /Android/,
  iPhone: /iPhone/,
  iPad: /iPad/,
  Windows: /Windows/,
  ChromeOS: /CrOS/,
  macOS: /Mac OS/,
  Linux: /Linux/,
};

/** Summarize a User-Agent header, for example as "Firefox on Linux". */
function browserOf(agent) {
  const [browser, system] = [BROWSERS, SYSTEMS].map((known) =>
    Object.keys(known).find((name) => known[name].test(agent)),
  );
  if (browser && system) return t("sessions.browser_on", { browser, system });
  return browser ?? system ?? (agent.slice(0, 40) || t("sessions.unknown"));
}

/** Adding a second factor ends the other sessions, so their list is loaded again. */
export function Logins() {
  const result = useQuery(() => request("/api/sessions"), []);
  return html`<${SecondFactor} added=${result.reload} /><${Sessions} result=${result} />`;
}

const endSession = (id) => request(`/api/sessions/${id}`, { method: "DELETE" });

function Sessions({ result }) {
  const [isAsking, setAsking] = useState(false);
  const elsewhere = user.inCluster && (user.account ? "account" : "admin");
  const endOthers = () => endSession("all").finally(result.reload);
  const hint = t(elsewhere ? `sessions.hint_${elsewhere}` : "sessions.hint");
  return html`<${Card} title=${t("sessions.title")} hint=${hint}>
    <${QueryResult} result=${result}>${(sessions) => html`<ul class="names">
      ${sessions.map((each) => html`<${Session} key=${each.id} session=${each} reload=${result.reload} />`)}</ul>`}<//>
    <div class="row">
      <form method="post" action="/logout"><button class="button">${t("sessions.log_out")}</button></form>
      ${
        (result.data?.length > 1 || elsewhere === "account") &&
        html`<button class="button" onClick=${() => setAsking(true)}>${t("sessions.end_others")}</button>`
      }</div>
    ${
      isAsking &&
      html`<${FormDialog} title=${t("sessions.end_others")} action=${t("sessions.end")}
        close=${() => setAsking(false)} submit=${endOthers} success=${t("sessions.ended")}>
        <p>${t("sessions.end_others_hint")}</p>${elsewhere === "admin" && html`<p>${t("sessions.hint_admin")}</p>`}<//>`
    }<//>`;
}

function Session({ session, reload }) {
  const { id, browser, current, remembered, address, idleSeconds } = session;
  const end = () => reloadAfter(endSession(id), reload, t("sessions.ended"));
  return html`<li>
    <span><strong>${browserOf(browser)}</strong>${" "}
      ${current && html`<${Tag} kind="good">${t("sessions.this")}<//> `}
      ${remembered && html`<${Tag}>${t("sessions.remembered")}<//>`}<br />
      <span class="soft small-text">${t("sessions.from", { address })}
        ${!current && ` · ${t("sessions.used", { when: relative(-idleSeconds) })}`}</span></span>
    ${!current && html`<button class="button small quiet" onClick=${end}>${t("sessions.end")}</button>`}</li>`;
}
