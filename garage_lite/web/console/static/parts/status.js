// Components that show status: cards, notices, loading and error states, progress bars and tags.
import { errorText } from "../api.js";
import { t } from "../texts.js";
import { html } from "../view.js";

export const Card = ({ title, hint, kind = "", children }) => html`<section class="card stack ${kind}">
  ${hint ? html`<div><h2>${title}</h2><p class="hint">${hint}</p></div>` : html`<h2>${title}</h2>`}${children}</section>`;

/** A notice. `kind` is "", "good", "warn" or "bad". Screen readers announce "bad" immediately. */
export const Notice = ({ kind = "", action, children }) => html`
  <div class="notice ${kind}" role=${kind === "bad" ? "alert" : "status"}><div>${children}</div>${action}</div>`;

export const Spinner = ({ text = t("wait") }) => html`
  <div class="row soft" role="status"><span class="spinner"></span>${text}</div>`;

export const ErrorNotice = ({ error, reload }) => error && html`
  <${Notice} kind="bad" action=${reload && html`<button class="button small" onClick=${reload}>${t("again")}</button>`}>
    ${errorText(error)}<//>`;

/**
 * Render a result of `useQuery`: a spinner or the error, and `children(data)` once it has loaded.
 */
export function QueryResult({ result, children }) {
  const { data, error, reload } = result;
  const failed = error && html`<${ErrorNotice} error=${error} reload=${reload} />`;
  // Always return one wrapper element, so that the following siblings keep their position.
  return html`<div class="stack wide">${failed}${data === undefined ? !error && html`<${Spinner} />` : children(data)}</div>`;
}

/** Without a `value`, the bar shows only that work is going on. */
export const ProgressBar = ({ value, label, kind = "" }) => html`
  <progress class="bar ${kind}" max="1" ...${value !== undefined && { value: Math.min(1, value) }} aria-label=${label}></progress>`;

export const Tag = ({ kind = "", children }) => html`<span class="tag ${kind}">${children}</span>`;
