// The file browser of a bucket. Its parts are in browser/, and most of them get one object, `files`:
//
//   bucket, at          the bucket and the open folder
//   entries             what is loaded of the folder, or of the search
//   typed, setTyped     the text in the search field, and `search`, which is that text trimmed
//   order, setOrder     {sort, descending}
//   view, setView       "list" or "grid"
//   selection           see browser/selection.js
//   shares              see browser/sharing-marks.js
//   open, archive       see browser/actions.js
//   addMenu             the menu of the Add button, if the user may add to the folder
//   isCovered           whether a dialog or the viewer is open
import { useJobEnd } from "../../folder-jobs.js";
import { lazy, withTexts } from "../../parts/lazy.js";
import { Title } from "../../parts/title.js";
import { t } from "../../texts.js";
import { mayWrite } from "../../user.js";
import { html, useLayoutEffect, useState } from "../../view.js";
import { useActions, useArchive } from "./browser/actions.js";
import { adderTo, DropZone, useAddMenu } from "./browser/adding.js";
import { commandsFor, entryMenu, selectedSubject, subjectOf } from "./browser/commands.js";
import { useDragging } from "./browser/dragging.js";
import { useExistingFolder } from "./browser/folder-names.js";
import { BucketSize, useFoldersBySize } from "./browser/folder-size.js";
import { useFolder } from "./browser/folder.js";
import { isLost, ListingError } from "./browser/given.js";
import { Grid } from "./browser/grid.js";
import { FolderHeader, SelectedFilesHeader } from "./browser/header.js";
import { useListKeys } from "./browser/keyboard.js";
import { List } from "./browser/list.js";
import { usePointer } from "./browser/pointer.js";
import { useSelection } from "./browser/selection.js";
import { useShares } from "./browser/sharing-marks.js";
import { Empty, ListEnd, Status } from "./browser/status.js";
import { useOrder, useView } from "./browser/view-options.js";
import { StateTags } from "./state.js";

const Dialogs = lazy(() => withTexts(import("./browser/dialogs.js")), "Dialogs");

/** Return the open folder's listing with its search, order, view and selection. */
function useListing(bucket, query) {
  const at = query.get("at") ?? "";
  const [typed, setTyped] = useState(query.get("search") ?? "");
  useLayoutEffect(() => setTyped(query.get("search") ?? ""), [at]);
  const search = typed.trim();
  const [order, setOrder] = useOrder();
  const listed = useFolder(bucket.id, at, { search, ...order });
  const folder = useFoldersBySize(bucket.id, listed, order);
  const { entries } = folder;
  const [view, setView] = useView(entries, at);
  const selection = useSelection(folder, { folder: at, search }, Boolean(search));
  const isEmpty = entries?.length === 0 && !folder.reading;
  const isMissing = isEmpty || [400, 403].includes(folder.error?.status);
  useExistingFolder(bucket.id, at, !search && isMissing);
  const options = { typed, setTyped, search, order, setOrder, view, setView };
  return { bucket, at, folder, entries, isEmpty, selection, ...options };
}

/** F2 and Delete act on the selection, or else on the focused entry. */
function runCommand(files, name, focusedKey) {
  const { selection, entries } = files;
  const focused = entries?.find(({ key }) => key === focusedKey);
  const subject =
    selection.count > 0 ? selectedSubject(selection, entries) : focused && subjectOf(focused);
  const command = subject && commandsFor(files, subject)[name];
  if (command) command.run();
}

export function Tab({ bucket, query, reload }) {
  const listing = useListing(bucket, query);
  const { at, folder, entries, search, selection } = listing;
  const { shares, reload: reloadShares } = useShares(bucket);
  const renewShares = () => {
    reload();
    reloadShares();
  };
  const renew = () => {
    folder.reload();
    renewShares();
  };
  useJobEnd(bucket.id, renew);
  /** The selection ends if the subject that has changed is part of it. */
  const changed = (subject) => {
    if (subject?.everything || subject?.keys?.some(selection.has)) selection.clear();
    renew();
  };
  const { dialog, open, close } = useActions(bucket, at, changed);
  const { archive, isPacking } = useArchive(bucket);
  const add = mayWrite(bucket, at) && adderTo(bucket, at);
  const { menu, inputs } = useAddMenu(add, () => open("folder"));
  const isCovered = Boolean(dialog.name);
  const files = { ...listing, shares, open, archive, addMenu: add && menu, isCovered };
  const pointer = usePointer(files);
  const isDragging = useDragging(files);
  useListKeys({ ...listing, scope: at, runCommand: (...how) => runCommand(files, ...how) });

  const error = html`<${ListingError} ...${{ bucket, at }} list=${folder} reloadBucket=${reload} />`;
  if (isLost(bucket, at, folder.error))
    return html`<div class="stack"><${Title}>${t("shell.buckets")}<//>${error}</div>`;
  // The path is a target for dragged entries, so it returns while they are dragged.
  const showsSelection = selection.count > 0 && !isDragging;
  const inDialog = {
    ...{ bucket, at, folder },
    open: (name, entry) => open(name, subjectOf(entry)),
    menuOf: (entry) => entryMenu(files, entry),
    changed: (isSubjectUsed = true) => changed(isSubjectUsed && dialog),
    close: () => {
      if (dialog.name === "share") renewShares();
      close();
    },
  };
  return html`
    <${DropZone} drop=${add}>
      <${FolderHeader} files=${files} isHidden=${showsSelection} />
      ${showsSelection && html`<${SelectedFilesHeader} files=${files} />`}
      ${add && inputs}${error}
      <div class="entries ${selection.count > 0 ? "selecting" : ""}" ...${pointer}>
        ${entries?.length > 0 && html`<${files.view === "grid" ? Grid : List} key=${at} files=${files} />`}
        ${listing.isEmpty && html`<${Empty} files=${files} hasHidden=${folder.hasHidden} />`}
        <${ListEnd} folder=${folder} />
        ${!at && !search && entries && html`<${Summary} bucket=${bucket} first=${entries[0]} />`}</div>
      <${Status} folder=${folder} search=${search} packing=${isPacking} />
    <//>
    ${isCovered && html`<${Dialogs} key="${dialog.name} ${dialog.resumption}" ...${dialog} ...${inDialog} />`}`;
}

/** Each listing has a new `first` entry. */
const Summary = ({ bucket, first }) => html`<div class="row middle bucket-summary">
  ${first && "bytes" in bucket && html`<${BucketSize} bucket=${bucket} listing=${first} />`}
  <${StateTags} bucket=${bucket} shown="features" /></div>`;
