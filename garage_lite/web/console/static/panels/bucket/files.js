// The file browser of a bucket. Its parts are in browser/.
import { useJobEnd } from "../../folder-jobs.js";
import { Icon } from "../../parts/icon.js";
import { lazy, withTexts } from "../../parts/lazy.js";
import { More } from "../../parts/list.js";
import { withToast } from "../../parts/toasts.js";
import { mediaKind } from "../../photos/kinds.js";
import { t } from "../../texts.js";
import { isReadOnly, mayWrite, mayWriteBelow } from "../../user.js";
import { html, useLayoutEffect, useState } from "../../view.js";
import { adderTo, DropZone } from "./browser/adding.js";
import { useBackToClose } from "./browser/back.js";
import { downloadArchive } from "./browser/content.js";
import { useExistingFolder } from "./browser/folder-names.js";
import { useFoldersBySize } from "./browser/folder-size.js";
import { useFolder } from "./browser/folder.js";
import { isGiven, isLost, ListingError } from "./browser/given.js";
import { List } from "./browser/list.js";
import { SelectionBar, useSelection } from "./browser/selection.js";
import { Empty, Status } from "./browser/status.js";
import { Toolbar, useView, useViewOptions } from "./browser/toolbar.js";

const Dialogs = lazy(() => withTexts(import("./browser/dialogs.js")), "Dialogs");
const Grid = lazy(() => import("./browser/grid.js"), "Grid");

/** Whether the dialog `name` returns to the photo viewer, if it is opened from `dialog`. */
const leadsToViewer = (dialog, name) =>
  name !== "preview" &&
  (dialog.isFromViewer || (dialog.name === "preview" && Boolean(mediaKind(dialog.entry))));

const afterClosing = ({ isFromViewer, entry }) =>
  isFromViewer ? { name: "preview", entry, isResumed: true } : {};

export function Tab({ bucket, query, reload }) {
  const at = query.get("at") ?? "";
  const options = useViewOptions(query.get("search") ?? "");
  const { order, setOrder } = options;
  const search = options.typed.trim();
  const listed = useFolder(bucket.id, at, { search, ...order });
  const folder = useFoldersBySize(bucket.id, listed, order);
  const [view, setView] = useView(folder.entries, at);
  const selection = useSelection(folder, { folder: at, search }, Boolean(search));
  const add = adderTo(bucket, at);
  const [dialog, setDialog] = useState({});
  const [packing, setPacking] = useState(false);
  useBackToClose(dialog.name, () => setDialog({}));
  useLayoutEffect(() => {
    options.setTyped(query.get("search") ?? "");
    setDialog({});
  }, [at]);
  const renew = () => {
    folder.reload();
    reload();
  };
  useJobEnd(bucket.id, renew);
  const archive = async (top, chosen) => {
    // Above a member's folders, the archive has what those contain.
    chosen ??= isGiven(bucket, top) ? undefined : { everything: { folder: top } };
    setPacking(true);
    await withToast(() => downloadArchive(bucket.id, top, chosen));
    setPacking(false);
  };
  const open = (name, entry) => {
    const subject = entry ? { keys: [entry.key] } : selection.value();
    setDialog((now) => ({ name, entry, ...subject, isFromViewer: leadsToViewer(now, name) }));
  };
  const close = () => setDialog((now) => (now.name === dialog.name ? afterClosing(now) : now));
  const changed = (isSelectionUsed = true) => {
    if (isSelectionUsed) selection.clear();
    renew();
  };
  const { entries } = folder;
  const shared = { bucket, at, entries, selection, open };
  const View = view === "grid" ? Grid : List;
  const isCovered = Boolean(dialog.name);
  const isEmpty = entries?.length === 0 && !folder.reading;
  useExistingFolder(
    bucket.id,
    at,
    !search && (isEmpty || [400, 403].includes(folder.error?.status)),
  );
  const downloadAll = entries?.length > 0 && !search && (() => archive(at));
  const error = html`<${ListingError} ...${{ bucket, at }} list=${folder} reloadBucket=${reload} />`;
  if (isLost(bucket, at, folder.error)) return error;
  return html`
    <${DropZone} drop=${mayWrite(bucket, at) && add}>
      <${Toolbar} ...${{ bucket, at, add, open, packing }} download=${downloadAll}
        options=${{ ...options, view, setView }} />
      <${SelectionActions} ...${shared} packing=${packing} download=${() => archive(at, selection.value())} />
      ${error}
      <${Status} folder=${folder} search=${search} packing=${packing} />
      ${entries?.length > 0 && html`<${View} key=${at} ...${{ ...shared, order, setOrder, folder, isCovered }} />`}
      ${isEmpty && html`<${Empty} bucket=${bucket} at=${at} search=${search} />`}
      ${isEmpty && !search && folder.hasHidden && html`<p class="hint">${t("browser.system_files")}</p>`}
      <${More} list=${folder} />
    <//>
    ${
      isCovered &&
      html`<${Dialogs} key=${dialog.name}
      ...${{ ...dialog, bucket, at, folder, open, archive, changed, close }} />`
    }`;
}

function SelectionActions({ bucket, at, selection, open, packing, download }) {
  // A member's search from above the member's folders finds files that the member may change.
  const { keys, everything } = selection.value();
  const isWritable = everything
    ? mayWriteBelow(bucket, at)
    : keys.every((key) => mayWrite(bucket, key));
  const isReadable = keys.every((key) => isGiven(bucket, key));
  const mayCopy = isReadable && !isReadOnly();
  const button = (
    icon,
    text,
    isEnabled,
    act,
    style = "",
  ) => html`<button class="button small ${style}"
    disabled=${!isEnabled} onClick=${act}><${Icon} name=${icon} />${t(text)}</button>`;
  return html`<${SelectionBar} selection=${selection}>
    ${button("down", "download", isReadable && !packing, download)}
    ${button("move", "browser.move", isWritable, () => open("move"))}
    ${button("copy", "browser.copy", mayCopy, () => open("copy"))}
    ${button("trash", "delete", isWritable, () => open("delete"), "danger")}<//>`;
}
