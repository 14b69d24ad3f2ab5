// The settings panel: its pages, and the cards that are too small for a module of their own.
import { read, request, useQuery } from "../api.js";
import { DialogButton, Field } from "../parts/dialog.js";
import { PageLinks, pageOf } from "../parts/page-links.js";
import { Card, QueryResult } from "../parts/status.js";
import { Title } from "../parts/title.js";
import { to } from "../router.js";
import { chooseLanguage, currentLanguage, LANGUAGES, t } from "../texts.js";
import { user } from "../user.js";
import { html, useState } from "../view.js";
import { Alerts } from "./settings/alerts.js";
import { Heartbeat } from "./settings/heartbeat.js";
import { Audit } from "./settings/audit.js";
import { BackupBrowser } from "./settings/backup/browse.js";
import { Backup } from "./settings/backup/card.js";
import { Bandwidth } from "./settings/bandwidth.js";
import { ClusterKey } from "./settings/cluster-key.js";
import { Disks } from "./settings/disks.js";
import { DomainCard, DomainScreen } from "./settings/domain/screen.js";
import { DynamicDns } from "./settings/dynamic-dns.js";
import { Friends } from "./settings/friends.js";
import { Host } from "./settings/host.js";
import { Logins } from "./settings/logins.js";
import { Addresses, Maintenance } from "./settings/maintenance.js";
import { NewBuckets } from "./settings/new-buckets.js";
import { NotificationTargets } from "./settings/notification-targets.js";
import { OfflineReading } from "./settings/offline-reading.js";
import { AutoUpdate } from "./settings/auto-update.js";
import { SystemUpdates } from "./settings/system-updates.js";
import { Update } from "./settings/update.js";

const THEMES = ["", "light", "dark"];
const PAGES = {
  backups: [Backup, Friends, TransferLink],
  disks: [Disks],
  network: [DomainCard, Addresses, DynamicDns, Bandwidth, OfflineReading],
  alerts: [Alerts, Heartbeat, NotificationTargets],
  security: [UserName, Password, Logins, NewBuckets, ClusterKey, Audit],
  system: [Appearance, AutoUpdate, Update, SystemUpdates, Host, Maintenance, About],
};

export function Panel({ parts, query }) {
  if (!user.administrator) return html`<header class="stack"><${Title}>${t("shell.settings")}<//><${UserName} /></header>
    <div class="stack narrow"><${Password} /><${Logins} /><${Appearance} /></div>`;
  if (parts[0] === "domain") return html`<${DomainScreen} />`;
  if (parts[0] === "backup") return html`<${BackupBrowser} query=${query} />`;
  const page = pageOf(PAGES, parts[0]);
  return html`
    <header class="stack"><${Title}>${t("shell.settings")}<//>
      <${PageLinks} pages=${PAGES} current=${page} link=${(name) => to("settings", name)} /></header>
    <div key=${page} class="stack narrow">${PAGES[page].map((Part) => html`<${Part} />`)}</div>`;
}

function UserName() {
  return html`<p class="soft">${t("people.you", { name: user.name })}</p>`;
}

function TransferLink() {
  return html`<p><a href=${to("buckets", "transfer")}>${t("pages.transfer")}</a></p>`;
}

function Appearance() {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "");
  const chooseTheme = (event) => {
    const chosen = event.target.value;
    setTheme(chosen);
    if (chosen) localStorage.setItem("theme", chosen);
    else localStorage.removeItem("theme");
    document.documentElement.dataset.theme = chosen;
  };
  const switchLanguage = (event) => {
    chooseLanguage(event.target.value);
    location.reload();
  };
  return html`<${Card} title=${t("settings.look")}><div class="grid">
    <${Field} label=${t("settings.language")} name="language">${(attributes) => html`<select ...${attributes} value=${currentLanguage()} onChange=${switchLanguage}>
      ${Object.entries(LANGUAGES).map(([code, name]) => html`<option key=${code} value=${code} lang=${code} selected=${code === currentLanguage()}>${name}</option>`)}</select>`}<//>
    <${Field} label=${t("settings.theme")} name="theme">${(attributes) => html`<select ...${attributes} onChange=${chooseTheme}>
      ${THEMES.map((each) => html`<option key=${each} value=${each} selected=${each === theme}>${t(`settings.theme_${each || "system"}`)}</option>`)}</select>`}<//></div><//>`;
}

function Password() {
  const submit = ({ current, password }) => request("/api/password", { body: { old: current, new: password } });
  return html`<section class="card spread"><div class="grow"><h2>${t("settings.password")}</h2><p class="hint">${t("settings.password_hint")}</p></div>
    <${DialogButton} label=${t("settings.password_change")} action=${t("save")} submit=${submit} success=${t("settings.password_changed")}>
      <${Field} label=${t("settings.password_old")} name="current" type="password" required autofocus autocomplete="current-password" />
      <${Field} label=${t("settings.password_new")} hint=${t("settings.password_rule")} name="password" type="password" required minlength="10" autocomplete="new-password" /><//></section>`;
}

function About() {
  const result = useQuery(() => read("GetNodeInfo", { node: "self" }), []);
  return html`<${Card} title=${t("about.title")}>
    <${QueryResult} result=${result}>${({ success: { [Object.keys(result.data.success)[0]]: node } }) => html`<dl class="facts"><dt>${t("about.version")}</dt><dd>Garage Lite ${node.garageVersion.split("+lite.").pop()}</dd>
      <dt>${t("about.host")}</dt><dd>${node.hostname}</dd><dt>${t("nodes.id")}</dt><dd class="mono">${node.nodeId}</dd>
      <dt>${t("key.region")}</dt><dd>${node.connectionParameters.region}</dd></dl>`}<//>
    <p><a href="/manual/" target="_blank">${t("shell.manual")}</a></p><p class="hint">${t("about.licence")}</p><//>`;
}
