// What the user can do with files and folders. The menus, the header and the keys all use this.
//
// A *subject* is {keys, everything}, as dialogs.js describes them, with the `entry` if there is only
// one. A command is an item of parts/menu.js, or false if the user lacks the right.
import { SEPARATOR } from "../../../parts/menu.js";
import { bytes, dateTime, sanitizeName, t } from "../../../texts.js";
import { isReadOnly, mayWrite, mayWriteBelow, seesVersions } from "../../../user.js";
import { contentOf } from "./content.js";
import { baseName, isFolder, parentOf } from "./folder.js";
import { isGiven } from "./given.js";
import { extendingItems } from "./selection.js";

export const subjectOf = (entry) => ({ keys: [entry.key], entry });

/** `entries` are those that are loaded. */
export function selectedSubject(selection, entries = []) {
  const subject = selection.value();
  const isSingle = subject.keys.length === 1;
  return {
    ...subject,
    entry: isSingle ? entries.find(({ key }) => key === subject.keys[0]) : undefined,
  };
}

/**
 * Return the commands for a subject by name. `files` is the open folder: {bucket, at, open,
 * archive}, where `open(name, subject)` begins an action and `archive(folder, chosen)` a download.
 */
export function commandsFor(files, subject) {
  const { bucket, at } = files;
  const { keys, everything, entry } = subject;
  const command = (name, icon, text, more) => ({
    icon,
    text: t(text),
    run: () => files.open(name, subject),
    ...more,
  });
  // A member's search from above the member's folders finds files that the member may change.
  const isWritable = everything
    ? mayWriteBelow(bucket, at)
    : keys.every((key) => mayWrite(bucket, key));
  const isReadable = keys.every((key) => isGiven(bucket, key));
  const mayShare = isReadable && !isReadOnly();
  const isFile = entry && !isFolder(entry.key);
  const hasVersions = entry && seesVersions(bucket, entry.key);
  const deleteText = bucket.versioning === "Enabled" ? "browser.to_bin" : "delete";
  return {
    share: entry && mayShare && command("share", "share", "share"),
    download: (entry || isReadable) && downloadCommand(files, subject),
    // The new name is in the folder above.
    rename:
      entry &&
      mayWrite(bucket, parentOf(entry.key)) &&
      command("rename", "edit", "browser.rename", { shortcut: "F2" }),
    move: isWritable && command("move", "move", "browser.move"),
    copy: mayShare && command("copy", "copy", "browser.copy"),
    history:
      isFile &&
      bucket.versioning &&
      hasVersions &&
      command("history", "history", "versions.history"),
    rewind: !isFile && hasVersions && isWritable && command("rewind", "history", "browser.go_back"),
    delete:
      isWritable && command("delete", "trash", deleteText, { shortcut: "Delete", style: "danger" }),
  };
}

function downloadCommand({ bucket, at, archive }, subject) {
  const key = subject.entry?.key;
  const item = { icon: "down", text: t("download") };
  if (key === undefined) return { ...item, run: () => archive(at, subject) };
  if (isFolder(key)) return { ...item, run: () => archive(key) };
  return { ...item, href: contentOf(bucket.id, key), download: baseName(key) };
}

function itemsOf({ share, download, rename, move, copy, history, rewind, delete: remove }) {
  return [share, download, SEPARATOR, rename, move, copy, history, rewind, SEPARATOR, remove];
}

/** Return the menu of one file or folder. With a `selection`, it offers to select the entry. */
export function entryMenu(files, entry, selection) {
  const commands = commandsFor(files, subjectOf(entry));
  const select = selection && {
    icon: "good",
    text: t(selection.has(entry.key) ? "selection.remove" : "selection.add"),
    run: () => selection.toggle(entry.key),
  };
  return {
    title: sanitizeName(baseName(entry.key).replace(/\/$/, "")) || "/",
    details: !isFolder(entry.key) && `${dateTime(entry.modified)} · ${bytes(entry.size)}`,
    items: [select, ...itemsOf(commands)],
    hint: commands.move && !commands.rename && t("browser.rename_above"),
  };
}

export const selectionMenu = (files, subject, selection) => ({
  title: t("files.chosen", { n: selection.count }),
  items: [...extendingItems(selection), SEPARATOR, ...itemsOf(commandsFor(files, subject))],
});
