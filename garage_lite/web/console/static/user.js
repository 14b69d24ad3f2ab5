// The logged-in user, as /api/session describes it. main.js fills it in before the first render.
export const user = {};

const may = (right) => ({ member }, key) => !member || member.folders.some((each) => each[right] && key.startsWith(each.folder));

/** These take a bucket and a file or folder. They only hide buttons; the node decides. */
export const mayWrite = may("write");
export const deletesVersions = may("deleteVersions");
export const seesVersions = may("versions");
/** Whether the user may write the file, or somewhere in the folder. */
export const mayWriteBelow = (bucket, key) =>
  mayWrite(bucket, key) || (/(^|\/)$/.test(key) && bucket.member.folders.some((each) => each.write && each.folder.startsWith(key)));
