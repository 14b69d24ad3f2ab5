// Converts dropped or selected files to a list of {path, file}, keeping their relative paths.

/** The files that macOS and Windows put in folders by themselves are left out of a folder's upload. */
const isWanted = ({ path }) => !/\/(\.DS_Store|Thumbs\.db)$/.test(path);

/** Return the files of a drop event, including the contents of folders. */
export async function droppedFiles(transfer) {
  // The browser clears the list when the event ends, so read all entries before the first await.
  const items = [...transfer.items].filter(({ kind }) => kind === "file");
  const taken = items.map((item) => item.webkitGetAsEntry?.() ?? item.getAsFile());
  const found = [];
  for (const one of taken) {
    if (one instanceof File) found.push({ path: one.name, file: one });
    else await walk(one, "", found);
  }
  return found.filter(isWanted);
}

async function walk(entry, above, found) {
  const path = above + entry.name;
  if (entry.isFile) {
    found.push({ path, file: await new Promise((resolve, reject) => entry.file(resolve, reject)) });
    return;
  }
  const reader = entry.createReader();
  for (;;) {
    // readEntries returns about a hundred entries at a time, and an empty list at the end.
    const some = await new Promise((resolve, reject) => reader.readEntries(resolve, reject));
    if (!some.length) return;
    for (const each of some) await walk(each, `${path}/`, found);
  }
}

/** Return the files of an <input type="file">, with or without `webkitdirectory`. */
export const chosenFiles = (input) =>
  [...input.files].map((file) => ({ path: file.webkitRelativePath || file.name, file })).filter(isWanted);
