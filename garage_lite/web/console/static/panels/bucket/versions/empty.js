// Empties a bucket after the user has typed its name, and reports what was deleted and what stayed.
import { change } from "../../../api.js";
import { Dialog, Field } from "../../../parts/dialog.js";
import { ErrorNotice, Notice, ProgressBar } from "../../../parts/status.js";
import { bytes, number, sanitizeName, serverText, t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { isNameOf, nameOf } from "../name.js";

const EXAMPLES_MAX = 10;
const COUNTS = { versions: 0, bytes: 0, deleteMarkers: 0, uploads: 0, kept: 0, keptBytes: 0 };

export function EmptyBucket({ bucket, reload }) {
  const [open, setOpen] = useState(false);
  return html`
    <section class="card stack"><div><h2>${t("emptying.title")}</h2><p class="hint">${t("emptying.hint")}</p></div>
      <div class="actions"><button class="button danger" onClick=${() => setOpen(true)}>${t("emptying.title")}</button></div>
      ${open && html`<${EmptyDialog} bucket=${bucket} reload=${reload} close=${() => setOpen(false)} />`}
    </section>`;
}

function EmptyDialog({ bucket, reload, close }) {
  const name = nameOf(bucket);
  const [report, setReport] = useState(null);
  const [error, setError] = useState(null);
  const stopped = useRef(false);
  const sizeBefore = useRef(bucket.bytes);
  useEffect(
    () => () => {
      stopped.current = true;
    },
    [],
  );
  const run = async (total) => {
    setError(null);
    stopped.current = false;
    try {
      do {
        setReport({ ...total, running: true });
        const part = await change("EmptyBucket", { bucketId: bucket.id, after: total.next });
        const sums = Object.fromEntries(
          Object.keys(COUNTS).map((each) => [each, total[each] + part[each]]),
        );
        total = {
          ...part,
          ...sums,
          finished: !part.next,
          keptExamples: [...total.keptExamples, ...part.keptExamples].slice(0, EXAMPLES_MAX),
        };
      } while (total.next && !stopped.current);
    } catch (failed) {
      setError(failed);
    }
    await reload();
    setReport({ ...total, running: false });
  };
  const submit = (event) => {
    event.preventDefault();
    if (isNameOf(bucket, new FormData(event.target).get("again")))
      run({ ...COUNTS, keptExamples: [] });
    else setError(new Error(t("remove.other_name")));
  };
  return html`
    <${Dialog} title=${t("emptying.sure", { name })} close=${close}>${
      report
        ? html`
      <${Report} report=${report} size=${sizeBefore.current} />
      <${ErrorNotice} error=${error} />
      <div class="actions">${
        report.running
          ? html`<button key="stop" class="button" onClick=${() => {
              stopped.current = true;
            }}>${t("emptying.stop")}</button>`
          : html`${!report.finished && html`<button class="button danger" onClick=${() => run(report)}>${t("emptying.resume")}</button>`}
          <button class="button" onClick=${close}>${t("close")}</button>`
      }</div>`
        : html`
      <form class="stack" onSubmit=${submit}>
        <p>${t("emptying.warning", { size: bytes(bucket.bytes + bucket.unfinishedMultipartUploadBytes) })}</p>
        ${bucket.objectLock && html`<${Notice}>${t("emptying.locks")}<//>`}
        <${Field} label=${t("remove.type", { name })} name="again" required autofocus autocomplete="off" autocapitalize="none" />
        <${ErrorNotice} error=${error} />
        <div class="actions"><button type="button" class="button" onClick=${close}>${t("cancel")}</button>
          <button class="button primary danger">${t("emptying.confirm")}</button></div></form>`
    }
    <//>`;
}

function outcomeOf({ running, finished, empty, kept, keptBytes }) {
  if (running) return ["", t("emptying.running")];
  if (!finished) return ["warn", t("emptying.stopped")];
  if (empty) return ["good", t("emptying.done")];
  return [
    "warn",
    kept ? t("emptying.kept", { n: kept, size: bytes(keptBytes) }) : t("emptying.written"),
  ];
}

function Report({ report, size }) {
  const [kind, text] = outcomeOf(report);
  return html`
    <${Notice} kind=${kind}>${text}<//>
    ${report.running && html`<${ProgressBar} value=${size ? (report.bytes + report.keptBytes) / size : 0} label=${t("emptying.title")} />`}
    <dl class="facts"><dt>${t("emptying.versions")}</dt><dd>${number(report.versions)} (${bytes(report.bytes)})</dd>
      <dt>${t("emptying.markers")}</dt><dd>${number(report.deleteMarkers)}</dd>
      <dt>${t("emptying.uploads")}</dt><dd>${number(report.uploads)}</dd></dl>
    ${
      report.kept > 0 &&
      html`<ul class="names">${report.keptExamples.map(
        ({ key, versionId, reason }) => html`
      <li key="${key} ${versionId}"><div><strong>${sanitizeName(key)}</strong><p class="soft small-text">${serverText(reason)}</p></div></li>`,
      )}</ul>`
    }
    ${report.kept > EXAMPLES_MAX && html`<p class="soft">${t("uploads.more", { n: report.kept - EXAMPLES_MAX })}</p>`}`;
}
