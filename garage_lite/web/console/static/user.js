// The logged-in user, as /api/session describes it. main.js fills it in before the first render.
export const user = {};

/** Null, or {obstacle, since} while the box has no quorum. */
export const offlineState = () => JSON.parse(user.offline ?? null);
/** Whether the box has no quorum and shows its own copy. */
export const isReadOnly = () => Boolean(offlineState()?.since);

const may = (right) => ({ member }, key) => !member || member.folders.some((each) => each[right] && key.startsWith(each.folder));

/** These take a bucket and a file or folder. They only hide buttons; the node decides. */
export const mayWrite = (bucket, key) => !isReadOnly() && may("write")(bucket, key);
export const deletesVersions = (bucket, key) => !isReadOnly() && may("deleteVersions")(bucket, key);
export const seesVersions = may("versions");
/** Above a member's folders, the bin shows what was deleted from all of them. */
export const hasBinBelow = (bucket, at) =>
  seesVersions(bucket, at) || bucket.member.folders.some(({ folder, versions }) => versions && folder.startsWith(at));
/** Whether the user may write the file, or somewhere in the folder. */
export const mayWriteBelow = (bucket, key) =>
  mayWrite(bucket, key) || (!isReadOnly() && /(^|\/)$/.test(key) && bucket.member.folders.some((each) => each.write && each.folder.startsWith(key)));
