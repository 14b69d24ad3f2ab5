// Polls and shows a job that runs on the node: a backup, import, mirror, certificate order, restore
// or purge. The caller supplies the texts.
import { useQuery } from "../api.js";
import { html, useEffect } from "../view.js";
import { AsyncButton } from "./async-button.js";
import { DialogButton } from "./dialog.js";
import { Notice, ProgressBar } from "./status.js";

export const POLL_SECONDS = 2;
const RUNNING_POLL_MS = 500;

/**
 * Like `useQuery`, for the state of jobs. It polls all the time, because a job may start by itself.
 * With `isRunning(data)`, it polls only while that is true, and more often.
 */
export function useJobs(fetchJobs, inputs = [], isRunning = null) {
  const result = useQuery(fetchJobs, inputs, isRunning ? 0 : POLL_SECONDS);
  const running = Boolean(result.data && isRunning?.(result.data));
  useEffect(() => {
    const timer = running && setTimeout(result.reload, RUNNING_POLL_MS);
    return () => clearTimeout(timer);
  }, [running, result.data, result.error]);
  return result;
}

/**
 * Every property is optional. `progress` is {label, share, text, warning} while the job runs, with
 * no `share` if the total is unknown. `cancel` is {label, run, question}: a `question` is confirmed
 * in a dialog, and without one `run` must not throw. `children` are the job's report.
 */
export function Job({ status, progress, error, nextRun, actions, cancel, children }) {
  return html`
    ${status && html`<p role="status">${status}</p>`}
    ${progress && html`<div class="stack tight"><${ProgressBar} value=${progress.share} label=${progress.label} />
      ${progress.text && html`<p class="soft small-text">${progress.text}</p>`}
      ${progress.warning && html`<${Notice} kind="warn">${progress.warning}<//>`}</div>`}
    ${error && html`<${Notice} kind="bad">${error}<//>`}
    ${nextRun && html`<p class="soft small-text">${nextRun}</p>`}
    ${children}
    ${(actions || cancel) && html`<div class="row">${actions}${cancel && (cancel.question
      ? html`<${DialogButton} label=${cancel.label} kind="small" danger submit=${cancel.run}>
        <p>${cancel.question}</p><//>`
      : html`<${AsyncButton} class="button small" run=${cancel.run}>${cancel.label}<//>`)}</div>`}`;
}
