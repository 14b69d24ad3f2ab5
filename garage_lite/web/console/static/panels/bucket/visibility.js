// Whether a bucket is public, by which routes, and the switch between public and private.
import { change } from "../../api.js";
import { FormDialog } from "../../parts/dialog.js";
import { Card, Notice } from "../../parts/status.js";
import { sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const PATTERNS_SHOWN = 5;

function describe(route, { publicAccess = {} }) {
  if (route !== "policy") return t(`exposure.${route}`);
  const shown = (patterns) => patterns.slice(0, PATTERNS_SHOWN).map(sanitizeName).join(", ") + (patterns.length > PATTERNS_SHOWN ? "…" : "");
  const grants = ["read", "list", "write"].filter((what) => publicAccess[what]?.length).map((what) =>
    publicAccess[what].includes("*") ? t(`exposure.${what}_all`) : t(`exposure.${what}_some`, { patterns: shown(publicAccess[what]) }));
  return [t("exposure.policy"), ...grants].join(" ");
}

export function Visibility({ bucket, reload }) {
  const [wanted, setWanted] = useState(null);
  const routes = bucket.publicRoutes ?? [];
  const isBlocked = ["BlockPublicPolicy", "RestrictPublicBuckets"].some((name) => bucket.publicAccessBlock?.includes(name));
  const isReadable = routes.includes("policy") && bucket.publicAccess?.read.includes("*");
  const submit = () => change("SetBucketPublic", { bucketId: bucket.id, enabled: wanted === "public" });
  const closing = [...new Set([...routes, ...(bucket.blockedRoutes ?? [])].map((route) => (route === "network" ? "policy" : route)))];
  return html`
    <${Card} title=${t("exposure.title")}>
      ${routes.length ? html`<ul class="names">${routes.map((route) => html`<li key=${route}>${describe(route, bucket)}</li>`)}</ul>`
        : html`<p>${t("exposure.private")}</p>`}
      ${isBlocked && html`<${Notice}>${t("exposure.blocked")}<//>`}
      <div class="actions">
        ${!isReadable && html`<button key="public" class="button" disabled=${isBlocked} onClick=${() => setWanted("public")}>${t("exposure.make_public")}</button>`}
        ${closing.length > 0 && html`<button key="private" class="button" onClick=${() => setWanted("private")}>${t("exposure.make_private")}</button>`}</div>
      ${wanted && html`<${FormDialog} title=${t(`exposure.sure_${wanted}`)} action=${t(`exposure.make_${wanted}`)} danger=${wanted === "public"}
          close=${() => setWanted(null)} submit=${submit} reload=${reload}>
        ${wanted === "public" ? html`<p>${t("exposure.opening")}</p>` : html`
          <ul class="names">${closing.map((route) => html`<li key=${route}>${t(`exposure.close_${route}`)}</li>`)}</ul>
          <p class="hint">${t("exposure.closing")}</p>`}<//>`}
    <//>`;
}
