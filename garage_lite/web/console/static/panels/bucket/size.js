// The number and size of a bucket's files. The node's counter includes the bin and old versions, so
// those are asked for and shown separately.
import { read } from "../../api.js";
import { bytes, t } from "../../texts.js";
import { html, useEffect, useState } from "../../view.js";
import { besidesFiles } from "./browser/folder-size.js";

/** A bucket that keeps changing, as during an upload, is not counted. */
const QUIET_MS = 700;
/** One response covers a large bucket only once it has its file index, which takes a while. */
const [AGAIN_MS, TRIES_MAX] = [5000, 60];

export function Size({ bucket }) {
  const [counted, setCounted] = useState({});
  const state = [bucket.id, bucket.versioning, bucket.objects, bucket.bytes].join();
  const mayHaveOld = bucket.versioning && bucket.bytes > 0;
  useEffect(() => {
    if (!mayHaveOld) return undefined;
    const controller = new AbortController();
    const { signal } = controller;
    const count = async (left) => {
      // If the count fails, the total stays, and its text says what it includes.
      const usage = await read("GetBucketVersionUsage", { bucketId: bucket.id }, { signal }).catch(
        () => null,
      );
      if (!usage || signal.aborted) return;
      if (usage.next) timer = left && setTimeout(count, AGAIN_MS, left - 1);
      else if (usage.currentObjects === bucket.objects && usage.oldBytes <= bucket.bytes)
        setCounted({ state, usage });
    };
    let timer = setTimeout(count, QUIET_MS, TRIES_MAX);
    return () => {
      clearTimeout(timer);
      controller.abort();
    };
  }, [state]);
  const usage = !mayHaveOld ? { oldBytes: 0 } : counted.state === state ? counted.usage : null;
  const current = { n: bucket.objects, size: bytes(bucket.bytes - (usage?.oldBytes ?? 0)) };
  return html`<p class="soft">${t(usage ? "bucket.holds" : "versions.holds", current)}
    ${usage?.oldBytes > 0 && ` ${besidesFiles(usage)}`}</p>`;
}
