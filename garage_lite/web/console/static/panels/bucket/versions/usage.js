// Counts what files, the bin and old versions take.
import { read, useQuery } from "../../../api.js";
import { bytes, t } from "../../../texts.js";

const COUNTS = ["currentObjects", "oldVersions", "oldBytes", "deletedFiles", "deletedBytes"];

export const sumOf = (parts, names = [...COUNTS, "bytes"]) =>
  Object.fromEntries(
    names.map((name) => [name, parts.reduce((sum, part) => sum + (part[name] ?? 0), 0)]),
  );

/** Return the buckets, each with its COUNTS. The deleted files are among the old versions. */
export async function withUsage(buckets, signal, prefix) {
  const counted = [];
  for (const bucket of buckets) {
    let [total, after] = [{}];
    do {
      const part = await read(
        "GetBucketVersionUsage",
        { bucketId: bucket.id, prefix, after },
        { signal },
      );
      [total, after] = [sumOf([total, part], COUNTS), part.next];
    } while (after);
    counted.push({ ...bucket, ...total });
  }
  return counted;
}

export const useUsage = (buckets, prefix) =>
  useQuery(async (signal) => sumOf(await withUsage(buckets, signal, prefix)), [buckets.length]);

export const usageText = ({ bytes: all, oldBytes = 0, deletedBytes = 0 }) =>
  t("space.usage", {
    files: bytes(Math.max(all - oldBytes, 0)),
    bin: bytes(deletedBytes),
    old: bytes(oldBytes - deletedBytes),
  });
