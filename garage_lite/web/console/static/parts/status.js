// How a panel says that it waits, that something went wrong, or that there is nothing yet.
import { errorText } from "../api.js";
import { t } from "../texts.js";
import { html } from "../view.js";

/** `kind`: "", "good", "warn" or "bad". What is bad is read out at once. */
export const Notice = ({ kind = "", action, children }) => html`
  <div class="notice ${kind}" role=${kind === "bad" ? "alert" : "status"}><div>${children}</div>${action}</div>`;

export const Spinner = ({ text = t("wait") }) => html`
  <div class="row soft" role="status"><span class="spinner"></span>${text}</div>`;

export const ErrorNotice = ({ error, reload }) => error && html`
  <${Notice} kind="bad" action=${reload && html`<button class="button small" onClick=${reload}>${t("again")}</button>`}>
    ${errorText(error)}<//>`;

/** What `useAsked` gave, handed to `children(data)` once it is there. */
export function QueryResult({ result, children }) {
  const { data, error, reload } = result;
  const failed = error && html`<${ErrorNotice} error=${error} reload=${reload} />`;
  // One element around it all, whatever is in it: what follows keeps its place.
  return html`<div class="stack wide">${failed}${data === undefined ? !error && html`<${Spinner} />` : children(data)}</div>`;
}

export const ProgressBar = ({ value, label, kind = "" }) => html`
  <progress class="bar ${kind}" max="1" value=${Math.min(1, value)} aria-label=${label}></progress>`;

export const Tag = ({ kind = "", children }) => html`<span class="tag ${kind}">${children}</span>`;
