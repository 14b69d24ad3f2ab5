// The display name of a bucket.

/** The name for people among those that a bucket has for all: a website's domains come after it. */
const commonName = ({ globalAliases }) => globalAliases.find((name) => !name.includes(".")) ?? globalAliases[0];

/** What a bucket is called: its first name, else the beginning of its id. */
export const nameOf = (bucket) => commonName(bucket) ?? bucket.keys?.find((key) => key.bucketLocalAliases?.length)?.bucketLocalAliases[0] ?? bucket.id.slice(0, 16);

/** Return the display name of a bucket in an access key's list of buckets. */
export const keyBucketName = (bucket) => commonName(bucket) ?? bucket.localAliases[0] ?? bucket.id.slice(0, 8);
