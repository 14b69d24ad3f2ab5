// The preview of a restore, advice about its sources, and the form that confirms it.
import { read, useQuery } from "../../../api.js";
import { nodeName } from "../../../cluster.js";
import { Form, Password } from "../../../parts/dialog.js";
import { ErrorNotice, Notice, QueryResult, Spinner } from "../../../parts/status.js";
import { dateTime, t } from "../../../texts.js";
import { user } from "../../../user.js";
import { html, useState } from "../../../view.js";
import { namesOf } from "../../settings/backup/summary.js";
import { leavesOut } from "./report.js";
import { hasWarning, isUsable, mayLackVersions, previewAll, reaches, start } from "./sources.js";

export const warn = (text) => html`<${Notice} kind="warn">${text}<//>`;

const changesFiles = (job) => job?.restored.objects > 0 || job?.deleted?.objects > 0;

/** Only the backed-up bucket itself says which files have merely been moved. */
const missesMoves = ({ destination, bucket, bucketId }) =>
  Boolean(destination) && bucket !== bucketId;

/**
 * Whether a running preview has read its folder, and only searches the rest of the bucket now.
 * The user still waits if files would go to the bin, or if another source may be chosen.
 */
function canConfirmEarly(job, sources) {
  const hasReadFolder = !job.by && job.prefix !== "" && job.phase === "bucket";
  const isSourceFinal = sources.used.length === 1 || !mayLackVersions(job);
  return hasReadFolder && isSourceFinal && job.request.keepNew !== false;
}

/**
 * `requestTo(source)` returns the request for one of `sources.used`, and `report(job)` renders a job.
 * `onPreviewed(job)` gets the chosen preview, and `onStarted()` is called once the user has confirmed.
 */
export function Preview({ sources, requestTo, removes, report, outcome, onPreviewed, onStarted }) {
  const [running, setRunning] = useState(null);
  const { data: tried, error } = useQuery(async (signal) => {
    const previews = await previewAll(sources.used.map(requestTo), signal, setRunning);
    if (!signal.aborted) onPreviewed?.(previews.find(isUsable));
    return previews;
  }, []);
  if (error) return html`<${ErrorNotice} error=${error} />`;
  if (!tried && !running) return html`<${Spinner} />`;

  const job = tried ? tried.find(isUsable) : running;
  const canConfirm = changesFiles(job) && (Boolean(tried) || canConfirmEarly(job, sources));
  const isEmpty = tried?.every(isUsable) && !changesFiles(job);
  const submit = ({ password }) => start(job.request, password).then(onStarted);
  // The key keeps the typed password when the preview ends.
  const form = html`<${Form} key="confirm" action=${t("rewind.confirm")} submit=${submit}
    danger=${job?.deleted?.objects}>
    ${!tried && html`<p>${t("rewind.early")}</p>`}
    ${job?.prefix && missesMoves(job.request) && html`<p class="soft">${t("rewind.moved_out")}</p>`}
    ${removes && job?.destination && warn(t("rewind.removes_nothing"))}
    <${Password} autofocus=${false} /><//>`;
  return html`
    ${tried && !tried.some(reaches) && html`<${SourceAdvice} tried=${tried} sources=${sources} />`}
    ${job && report(job)}
    ${canConfirm && form}
    ${isEmpty && job && !leavesOut(job) && html`<p>${t("rewind.nothing")}</p>`}
    ${isEmpty && outcome?.()}`;
}

/** What the user can do if no source reaches back far enough. */
export function SourceAdvice({ tried, sources }) {
  const advice = (job) => {
    const name = sources.nameOf(job.destination);
    const { kind, rotation, lastGood } =
      sources.destinations.find((each) => each.destination === job.destination) ?? {};
    // The name of a disk is known only while it is connected.
    const last = lastGood && t("backup.last_good", { when: dateTime(lastGood.madeAt) });
    if (kind === "folder" && hasWarning(job, "unreachable"))
      return warn([t(rotation ? "rewind.connect_rotated" : "rewind.connect", { name }), " ", last]);
    if (!isUsable(job))
      return warn(t("rewind.unusable", { name, why: job.error ?? t("rewind.canceled") }));
    return rotation && warn(t("rewind.other_disk", { name }));
  };
  return html`
    ${!tried.length && warn(t(user.administrator ? "rewind.no_source" : "rewind.off"))}
    ${tried.map(advice)}
    ${user.administrator ? user.inCluster && html`<${OtherBoxes} />` : warn(t("rewind.ask"))}`;
}

/** Only the box that makes a backup can read it. */
function OtherBoxes() {
  const load = () => Promise.all(["self", "*"].map((node) => read("GetNodeInfo", { node })));
  return html`<${QueryResult} result=${useQuery(load, [])}>${([self, all]) => {
    const others = Object.values(all.success).filter(({ nodeId }) => !self.success[nodeId]);
    const boxes = others
      .filter((each) => each.hasBackups)
      .map((each) => ({ name: nodeName(each) }));
    if (boxes.length) return warn(t("rewind.other_box", { names: namesOf(boxes) }));
    const isUnknown =
      Object.keys(all.error).length || others.some((each) => !("hasBackups" in each));
    return isUnknown && warn(t("rewind.unknown_box"));
  }}<//>`;
}
