// The display name of a bucket.
import { sortedBy } from "../../parts/list.js";
import { sanitizeName, t } from "../../texts.js";

/** Return the preferred global alias. Aliases that look like domains are used last. */
const commonName = ({ globalAliases }) => globalAliases.find((name) => !name.includes(".")) ?? globalAliases[0];

/** Return a bucket's display name: a global alias, else a local alias, else a prefix of its id. */
export const nameOf = (bucket) => commonName(bucket) ?? bucket.keys?.find((key) => key.bucketLocalAliases?.length)?.bucketLocalAliases[0]
  ?? bucket.localAliases?.[0]?.alias ?? bucket.id.slice(0, 16);

/** Like `nameOf`, where no S3 settings are shown. */
export const titleOf = (bucket) => (bucket.member?.hasDefaultName ? t("files.own") : nameOf(bucket));

/** Return the buckets as the `options` of a `Choice`. */
export const bucketOptions = (buckets) =>
  sortedBy(buckets, titleOf).map((bucket) => ({ value: bucket.id, text: sanitizeName(titleOf(bucket)) }));

/** Return the display name of a bucket in an access key's list of buckets. */
export const keyBucketName = (bucket) => commonName(bucket) ?? bucket.localAliases[0] ?? bucket.id.slice(0, 8);
