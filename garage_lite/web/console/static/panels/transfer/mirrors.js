// This node's mirrors: their last success, progress and errors, and what can be done with them.
import { change, read } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { FormDialog } from "../../parts/dialog.js";
import { Job, useJobs } from "../../parts/job.js";
import { Card, Notice, QueryResult, Tag } from "../../parts/status.js";
import { reloadAfter, toast } from "../../parts/toasts.js";
import { dateTime, duration, relative, sanitizeName, serverText, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { MirrorDialog } from "./mirror-dialog.js";
import { Findings, progressOf, Totals } from "./progress.js";

const STATE_TAGS = { ok: "good", failed: "bad", paused: "warn" };

export function Mirrors() {
  const result = useJobs(() => read("ListMirrors"));
  const [edited, setEdited] = useState(null);
  const [removed, setRemoved] = useState(null);
  const remove = async () => {
    const { unfinishedUploads } = await change("DeleteMirror", { name: removed });
    if (unfinishedUploads.length) toast(t("transfer.uploads_left", { keys: sanitizeName(unfinishedUploads.join(", ")) }), "bad");
  };
  const removeButton = (name) => html`<button key="remove" class="button small" onClick=${() => setRemoved(name)}>${t("transfer.remove")}</button>`;
  return html`<${Card} title=${t("transfer.mirrors")} hint=${t("transfer.mirrors_hint")}>
    <div><button class="button primary" onClick=${() => setEdited({})}>${t("transfer.mirror_new")}</button></div>
    <${QueryResult} result=${result}>${({ mirrors, damaged }) => html`
      ${damaged.map((name) => html`<${Notice} key=${name} kind="bad" action=${removeButton(name)}>${t("transfer.damaged", { name: sanitizeName(name) })}<//>`)}
      ${mirrors.map((mirror) => html`<${Mirror} key=${mirror.name} mirror=${mirror} reload=${result.reload}>
        <button key="change" class="button small" onClick=${() => setEdited({ mirror })}>${t("transfer.change")}</button>${removeButton(mirror.name)}<//>`)}`}<//>
    ${edited && html`<${MirrorDialog} mirror=${edited.mirror} close=${() => setEdited(null)} reload=${result.reload} />`}
    ${removed && html`<${FormDialog} title=${t("transfer.remove_sure", { name: sanitizeName(removed) })} action=${t("transfer.remove")} danger close=${() => setRemoved(null)} submit=${remove} reload=${result.reload}>
      <p>${t("transfer.remove_hint")}</p><//>`}<//>`;
}

function Mirror({ mirror, reload, children }) {
  const { name, state, paused, lastGoodAt, lastRun, nextRunAt, progress } = mirror;
  const call = (operation, fields) => () => reloadAfter(change(operation, { name, ...fields }), reload);
  const target = sanitizeName(`${mirror.url}/${mirror.remoteBucket}/${mirror.remotePrefix}`);
  return html`<article class="stack transfer">
    <div class="spread"><div><h3>${name}</h3><p class="soft small-text">${t("transfer.route", { bucket: mirror.bucket ?? t("transfer.bucket_deleted"), target })}</p></div>
      <span>${mirror.isBehind && html`<${Tag} kind="bad">${t("transfer.behind")}<//>`} <${Tag} kind=${STATE_TAGS[state]}>${t(`transfer.mirror_${state}`)}<//></span></div>
    <div><p><strong>${lastGoodAt ? t("transfer.last_good", { when: relative(-mirror.lagSeconds) }) : t("transfer.never")}</strong></p>
      <p class="soft small-text">${t("transfer.every", { interval: duration(mirror.intervalSeconds) })} · ${t(mirror.delete ? "transfer.deletes" : "transfer.keeps")}</p></div>
    <${Job} progress=${progress && progressOf(progress)} nextRun=${nextRunAt && t("transfer.next_run", { when: dateTime(nextRunAt) })}
      error=${lastRun?.error && t("transfer.run_failed", { when: dateTime(lastRun.endedAt), why: sanitizeName(serverText(lastRun.error)) })} />
    ${lastRun && html`<details><summary>${t("transfer.last_run")}</summary><div class="stack"><${Totals} counts=${lastRun.counts} />
      ${lastRun.counts.deleted > 0 && html`<p>${t("transfer.deleted", { n: lastRun.counts.deleted })}</p>`}
      <${Findings} title=${t("transfer.notes")} findings=${lastRun.notes} />
      <${Findings} title=${t("transfer.not_copied")} findings=${lastRun.failures} total=${lastRun.counts.failed + lastRun.counts.conflicts} /></div></details>`}
    <div class="row">
      ${!paused && html`<${AsyncButton} key="run" class="button small" run=${call("StartMirror")}>${t("transfer.run_now")}<//>`}
      <${AsyncButton} key="pause" class="button small" run=${call("UpdateMirror", { paused: !paused })}>${t(paused ? "transfer.resume" : "transfer.pause")}<//>
      ${children}</div></article>`;
}
