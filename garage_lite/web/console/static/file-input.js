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
  const read = (one) => (one instanceof File ? { path: one.name, file: one } : walk(one, ""));
  return wanted((await Promise.all(taken.filter(Boolean).map(read))).flat());
}

async function walk(entry, above) {
  const path = above + entry.name + (entry.isFile ? "" : "/");
  // Chromium gives an empty name to a file whose name is not UTF-8.
  if (!entry.name) return [{ path: above, error: t("uploads.unnamed") }];
  const found = [];
  try {
    if (entry.isFile) return [{ path, file: await new Promise((...ends) => entry.file(...ends)) }];
    const reader = entry.createReader();
    for (;;) {
      // readEntries returns about a hundred entries at a time, and an empty list at the end.
      const some = await new Promise((...ends) => reader.readEntries(...ends));
      if (!some.length) break;
      found.push(await Promise.all(some.map((each) => walk(each, path))));
    }
    if (found.flat(2).every(isSystem)) found.push({ path, file: new File([], "") });
  } catch {
    found.push({ path, error: t("uploads.unreadable") });
  }
  return found.flat(2);
}

/** Return the files of an <input type="file">, with or without `webkitdirectory`. */
export const chosenFiles = (input) =>
  wanted([...input.files].map((file) => ({ path: file.webkitRelativePath || file.name, file })));
