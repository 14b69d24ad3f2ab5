// Converts dropped or selected files to a list of {path, file}, keeping their relative paths.
// An empty folder's path ends with a slash. An unreadable entry has an `error` instead of a file.
import { toast } from "./parts/toasts.js";
import { isSystemFile } from "./photos/kinds.js";
import { sanitizeName, t } from "./texts.js";

// What operating systems put in folders by themselves.
const SYSTEM_FOLDER =
  /(^|\/)(__MACOSX|\.AppleDouble|\.Spotlight-V100|\.fseventsd|@eaDir|System Volume Information)\//;

const isSystem = ({ path }) => isSystemFile(path) || SYSTEM_FOLDER.test(path);

/** Leave out system files and say so. A file that is chosen alone is always wanted. */
function wanted(found) {
  if (found.length === 1 && !found[0].path.includes("/")) return found;
  const left = found.filter(isSystem);
  if (left.length) toast(t("files.left_out", { n: left.length, name: sanitizeName(left[0].path) }));
  return found.filter((each) => !isSystem(each));
}

/** Return the files of a drop event, including the contents of folders. */
export async function droppedFiles(transfer) {
  // The browser clears the list when the event ends, so read all entries before the first await.
  const taken = [...transfer.items].map((item) => item.webkitGetAsEntry() ?? item.getAsFile());
  const found = [];
  for (const one of taken) {
    if (one instanceof File) found.push({ path: one.name, file: one });
    else if (one) await walk(one, "", found);
  }
  return wanted(found);
}

async function walk(entry, above, found) {
  const path = above + entry.name + (entry.isFile ? "" : "/");
  try {
    if (entry.isFile)
      return found.push({ path, file: await new Promise((...ends) => entry.file(...ends)) });
    const reader = entry.createReader();
    const before = found.length;
    for (;;) {
      // readEntries returns about a hundred entries at a time, and an empty list at the end.
      const some = await new Promise((...ends) => reader.readEntries(...ends));
      if (!some.length) break;
      for (const each of some) await walk(each, path, found);
    }
    if (found.slice(before).every(isSystem)) found.push({ path, file: new File([], "") });
  } catch {
    found.push({ path, error: t("uploads.unreadable") });
  }
}

/** Return the files of an <input type="file">, with or without `webkitdirectory`. */
export const chosenFiles = (input) =>
  wanted([...input.files].map((file) => ({ path: file.webkitRelativePath || file.name, file })));
