// The header of a folder, and the one that replaces it while something is selected.
import { HeaderButton, HeaderSearch, MenuButton } from "../../../parts/header.js";
import { openMenu, SEPARATOR } from "../../../parts/menu.js";
import { to } from "../../../router.js";
import { t } from "../../../texts.js";
import { hasBinBelow, isReadOnly, mayWrite, seesVersions } from "../../../user.js";
import { html } from "../../../view.js";
import { StateTags } from "../state.js";
import { settingsTabOf } from "../tabs.js";
import { commandsFor, selectedSubject, selectionMenu, subjectOf } from "./commands.js";
import { isGiven } from "./given.js";
import { folderName, Path } from "./path.js";
import { SelectionHeader } from "./selection.js";
import { SharingMark, sharesReaching } from "./sharing-marks.js";
import { orderMenu } from "./view-options.js";

/** `files` is the open folder, as files.js describes it. */
export function FolderHeader({ files, isHidden }) {
  const { bucket, at, view, setView, addMenu } = files;
  const otherView = view === "grid" ? "list" : "grid";
  const changeView = {
    icon: otherView,
    text: t(`browser.${otherView}`),
    run: () => setView(otherView),
  };
  const share = () => files.open("share", subjectOf({ key: at }));
  return html`<header class="page-head" hidden=${isHidden}>
    <${Path} bucket=${bucket} at=${at}><div class="head-marks">
      <${StateTags} bucket=${bucket} shown="warnings" />
      <${SharingMark} shares=${sharesReaching(files.shares, at)} /></div><//>
    <${HeaderSearch} label=${t("browser.search")} value=${files.typed} setValue=${files.setTyped} />
    ${addMenu && html`<${MenuButton} icon="plus" text=${t("add")} hasLabel style="add" menu=${() => addMenu} />`}
    ${
      isGiven(bucket, at) &&
      !isReadOnly() &&
      html`<${HeaderButton} icon="share" text=${t("share")} hasLabel onClick=${share} />`
    }
    <${HeaderButton} icon=${changeView.icon} text=${changeView.text} style="not-phone" onClick=${changeView.run} />
    <${MenuButton} menu=${(click) => folderMenu(files, changeView, click)} /></header>`;
}

function folderMenu(files, changeView, click) {
  const { bucket, at, entries, search, selection } = files;
  const hasEntries = entries?.length > 0;
  const settingsTab = settingsTabOf(bucket);
  const item = (icon, text, more) => ({ icon, text: t(text), ...more });
  const items = [
    { ...changeView, style: "phone-only" },
    item("sort", "browser.sort", {
      run: () => openMenu(click, orderMenu(files.order, files.setOrder)),
    }),
    selection.selectAll && item("good", "files.choose_all", { run: selection.selectAll }),
    hasEntries && !search && item("down", "files.zip", { run: () => files.archive(at) }),
    SEPARATOR,
    bucket.versioning &&
      hasBinBelow(bucket, at) &&
      item("trash", "browser.deleted_here", { href: to("buckets", bucket.id, "deleted", { at }) }),
    mayWrite(bucket, at) &&
      seesVersions(bucket, at) &&
      item("history", "browser.go_back", {
        run: () => files.open("rewind", subjectOf({ key: at })),
      }),
    settingsTab &&
      item("settings", "bucket.open_settings", { href: to("buckets", bucket.id, settingsTab) }),
  ];
  return { title: folderName(bucket, at), items };
}

export function SelectedFilesHeader({ files }) {
  const subject = selectedSubject(files.selection, files.entries);
  const { share, download, move, delete: remove } = commandsFor(files, subject);
  const button = (command, style = "") =>
    command &&
    html`<${HeaderButton} icon=${command.icon} text=${command.text} hasLabel style=${style}
      href=${command.href} download=${command.download} onClick=${command.run} />`;
  return html`<${SelectionHeader} selection=${files.selection}>
    ${button(share, "not-phone")}${button(download)}${button(move)}
    ${button(remove && { ...remove, text: t("delete") }, "danger")}
    <${MenuButton} menu=${() => selectionMenu(files, subject, files.selection)} /><//>`;
}
