// Empties a bucket or its bin after a confirmation, and reports what was deleted and what stayed.
import { change, request } from "../../../api.js";
import { Dialog, Field, Password } from "../../../parts/dialog.js";
import { ErrorNotice, Notice, ProgressBar } from "../../../parts/status.js";
import { bytes, number, sanitizeName, serverText, t } from "../../../texts.js";
import { html, useEffect, useRef, useState } from "../../../view.js";
import { isNameOf, nameOf } from "../name.js";

const EXAMPLES_MAX = 10;
const COUNTS = { versions: 0, bytes: 0, deleteMarkers: 0, uploads: 0, kept: 0, keptBytes: 0 };

export const EmptyBucket = (props) => html`
  <section class="card stack"><div><h2>${t("emptying.title")}</h2><p class="hint">${t("emptying.hint")}</p></div>
    <div class="actions"><${Empty} ...${props} texts="emptying" /></div></section>`;

/** `texts` is "emptying" or "bin". */
export function Empty(props) {
  const [open, setOpen] = useState(false);
  return html`<button class="button danger" onClick=${() => setOpen(true)}>${t(`${props.texts}.title`)}</button>
    ${open && html`<${EmptyDialog} ...${props} close=${() => setOpen(false)} />`}`;
}

function EmptyDialog({ bucket, texts, reload, close }) {
  const isBin = texts === "bin";
  const name = nameOf(bucket);
  const [report, setReport] = useState(null);
  const [error, setError] = useState(null);
  const stopped = useRef(false);
  const stop = () => (stopped.current = true);
  const sizeBefore = useRef(bucket.bytes);
  useEffect(() => stop, []);
  const run = async (total) => {
    setError(null);
    stopped.current = false;
    try {
      do {
        setReport({ ...total, running: true });
        const body = { ...total.typed, bucketId: bucket.id, after: total.next };
        const part = await (isBin ? request(`/api/objects/${bucket.id}/bin/empty`, { body }) : change("EmptyBucket", body));
        const sums = Object.fromEntries(
          Object.keys(COUNTS).map((each) => [each, total[each] + part[each]]),
        );
        total = {
          ...total,
          ...part,
          ...sums,
          finished: !part.next,
          keptExamples: [...total.keptExamples, ...part.keptExamples].slice(0, EXAMPLES_MAX),
        };
      } while (total.next && !stopped.current);
    } catch (failed) {
      setError(failed);
      if (!total.next) return setReport(null);
    }
    await reload();
    setReport({ ...total, running: false });
  };
  const submit = (event) => {
    event.preventDefault();
    const { again, ...typed } = Object.fromEntries(new FormData(event.target));
    if (isBin || isNameOf(bucket, again)) run({ ...COUNTS, typed, keptExamples: [] });
    else setError(new Error(t("remove.other_name")));
  };
  return html`
    <${Dialog} title=${t(`${texts}.sure`, { name })} close=${close}>${
      report
        ? html`
      <${Report} texts=${texts} report=${report} size=${sizeBefore.current} />
      <${ErrorNotice} error=${error} />
      <div class="actions">${
        report.running
          ? html`<button key="stop" class="button" onClick=${stop}>${t("emptying.stop")}</button>`
          : html`${!report.finished && html`<button class="button danger" onClick=${() => run(report)}>${t("emptying.resume")}</button>`}
          <button class="button" onClick=${close}>${t("close")}</button>`
      }</div>`
        : html`
      <form class="stack" onSubmit=${submit}>
        <p>${t(`${texts}.warning`, { size: bytes(bucket.bytes + bucket.unfinishedMultipartUploadBytes) })}</p>
        ${bucket.objectLock && html`<${Notice}>${t("emptying.locks")}<//>`}
        ${isBin ? html`<label class="check"><input type="checkbox" name="history" />${t("bin.history")}</label><${Password} />`
          : html`<${Field} label=${t("remove.type", { name })} name="again" required autofocus autocomplete="off" autocapitalize="none" />`}
        <${ErrorNotice} error=${error} />
        <div class="actions"><button type="button" class="button" onClick=${close}>${t("cancel")}</button>
          <button class="button primary danger">${t(`${texts}.confirm`)}</button></div></form>`
    }
    <//>`;
}

function outcomeOf({ running, finished, empty, kept, keptBytes }, texts) {
  if (running) return ["", t(`${texts}.running`)];
  if (!finished) return ["warn", t("emptying.stopped")];
  if (kept) return ["warn", t(`${texts}.kept`, { n: kept, size: bytes(keptBytes) })];
  return empty || texts === "bin" ? ["good", t(`${texts}.done`)] : ["warn", t("emptying.written")];
}

function Report({ report, size, texts }) {
  const [kind, text] = outcomeOf(report, texts);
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
