// Counts what files, the bin and old versions take.
import { read, useQuery } from "../../../api.js";
import { bytes, t } from "../../../texts.js";

const COUNTS = ["currentObjects", "oldVersions", "oldBytes", "deletedFiles", "deletedBytes"];
export const OLD_UPLOADS = ["oldUploads", "oldUploadBytes"];

export const sumOf = (parts, names = [...COUNTS, "bytes"]) =>
  Object.fromEntries(
    names.map((name) => [name, parts.reduce((sum, part) => sum + (part[name] ?? 0), 0)]),
  );

/** Return the sums of these `names` in all pages of an operation. */
async function count(operation, query, names, signal) {
  let [total, after] = [{}];
  do {
    const part = await read(operation, { ...query, after }, { signal });
    [total, after] = [sumOf([total, part], names), part.next];
  } while (after);
  return total;
}

/** Return the buckets, each with its COUNTS. The deleted files are among the old versions. */
export async function withUsage(buckets, signal, prefix) {
  const counted = [];
  for (const bucket of buckets) {
    const query = { bucketId: bucket.id, prefix };
    counted.push({ ...bucket, ...(await count("GetBucketVersionUsage", query, COUNTS, signal)) });
  }
  return counted;
}

/** Return the number and size of a bucket's uploads that have received nothing for seven days. */
export const countOldUploads = (bucket, signal) =>
  count("GetBucketUploadUsage", { bucketId: bucket.id }, OLD_UPLOADS, signal);

export const useUsage = (buckets, prefix) =>
  useQuery(async (signal) => sumOf(await withUsage(buckets, signal, prefix)), [buckets.length]);

export const usageText = ({ bytes: all, oldBytes = 0, deletedBytes = 0 }) =>
  t("space.usage", {
    files: bytes(Math.max(all - oldBytes, 0)),
    bin: bytes(deletedBytes),
    old: bytes(oldBytes - deletedBytes),
  });
