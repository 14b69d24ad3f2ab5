// The form fields that describe another S3 server, shared by imports, mirrors and backups.
import { Field, VERBATIM } from "../../parts/dialog.js";
import { t } from "../../texts.js";
import { html } from "../../view.js";

export const TokenField = () => html`
  <${Field} label=${t("transfer.token")} hint=${t("transfer.token_hint")} name="sessionToken" type="password" autocomplete="new-password" />`;

/** `saved` holds the current values of a server that is being changed. Its secret may stay empty. */
export const ServerFields = ({ saved }) => html`
  <${Field} label=${t("transfer.url")} hint=${!saved && t("transfer.url_hint")} name="url" required readonly=${Boolean(saved)} defaultValue=${saved?.url} ...${VERBATIM} />
  <${Field} label=${t("key.id")} name="accessKeyId" required defaultValue=${saved?.accessKeyId} ...${VERBATIM} />
  <${Field} label=${t("key.secret")} hint=${saved && t("transfer.secret_kept")} name="secretAccessKey" type="password" required=${!saved} autocomplete="new-password" />
  <${TokenField} />`;

export const ConnectionFields = () => html`
  <details><summary>${t("transfer.connection")}</summary><div class="stack">
    <${Field} label=${t("key.region")} hint=${t("transfer.region_hint")} name="region" ...${VERBATIM} />
    <${Field} label=${t("transfer.certificate")} hint=${t("transfer.certificate_hint")} name="caCertificate">
      ${(attributes) => html`<textarea ...${attributes} class="mono" rows="3" ...${VERBATIM}></textarea>`}<//></div></details>`;

const BYTES = { "": 1, K: 1e3, M: 1e6, G: 1e9 };
const MEGABIT = 125_000;

/**
 * Parse a limit into form values. Return {} for a schedule with several periods, which only the
 * command line can set.
 */
export function parseLimit(text) {
  const [, digits, unit, ...hours] = text.match(/^(\d+)([KMG]?)(?: +(\d+:\d+)-(\d+:\d+))?$/) ?? [];
  const [from, to] = hours.map((hour) => hour?.padStart(5, "0") ?? "");
  return digits ? { megabits: (digits * BYTES[unit]) / MEGABIT, from, to } : {};
}

export function BandwidthFields({ bandwidth }) {
  const limit = parseLimit(bandwidth || "0");
  if (limit.megabits === undefined) return html`<p class="hint">${t("transfer.limit_by_command", { limit: bandwidth })}</p>`;
  return html`<div class="stack">
    <${Field} label=${t("transfer.limit")} hint=${t("transfer.limit_hint")} name="megabits" type="number" min="0.08" max="7999" step="any" defaultValue=${limit.megabits || ""} />
    <div class="grid"><${Field} label=${t("line.from")} name="from" type="time" defaultValue=${limit.from} />
      <${Field} label=${t("line.to")} name="to" type="time" defaultValue=${limit.to} /></div></div>`;
}

export function bandwidthOf({ megabits, from, to }) {
  if (megabits === undefined) return {};
  const hours = from || to ? ` ${from || "00:00"}-${to || "00:00"}` : "";
  return { bandwidth: megabits ? `${Math.round(megabits * MEGABIT)}${hours}` : "0" };
}
