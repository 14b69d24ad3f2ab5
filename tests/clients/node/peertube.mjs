// Usage: node peertube.mjs CONFIG.json FILE. PeerTube's calls to its object storage, in the order
// of a video's life, with the options that its client sets; CONFIG is its object_storage section.
import assert from "node:assert/strict";
import { createReadStream, readFileSync } from "node:fs";
import {
  DeleteObjectCommand, GetObjectCommand, HeadObjectCommand, ListObjectsV2Command,
  PutObjectAclCommand, S3Client,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import { getSignedUrl } from "@aws-sdk/s3-request-presigner";

const [, , config, path] = process.argv;
const storage = JSON.parse(readFileSync(config));
const { bucket_name: Bucket, prefix } = storage.web_videos;
const { access_key_id: accessKeyId, secret_access_key: secretAccessKey } = storage.credentials;
const client = new S3Client({
  endpoint: storage.endpoint, region: storage.region,
  credentials: { accessKeyId, secretAccessKey },
  forcePathStyle: storage.force_path_style, maxAttempts: 1, // A retry would hide a failure.
  requestChecksumCalculation: "WHEN_REQUIRED", responseChecksumValidation: "WHEN_REQUIRED",
});
const send = (Command, input) => client.send(new Command({ Bucket, ...input }));
const video = readFileSync(path);

// In PeerTube 8.2, path style adds the bucket's name even to `base_url`, and `base_url` replaces
// the origin of a signed link (urls.ts and pre-signed-urls.ts in server/core/lib/object-storage).
const publicUrl = (section, Key) => `${section.base_url || storage.endpoint}/${section.bucket_name}/${Key}`;
async function signedUrl(section, command) {
  const url = new URL(await getSignedUrl(client, command, { expiresIn: 3600 }));
  return (section.base_url || url.origin) + url.pathname + url.search;
}
const statusOf = async (url) => (await fetch(url, { method: "HEAD" })).status;

async function store(name, Body, ACL, section = storage.web_videos) {
  const Key = section.prefix + name;
  const params = { Bucket: section.bucket_name, Key, Body, ...(ACL ? { ACL } : {}) };
  const stored = await new Upload({
    client, params, queueSize: 4, partSize: 5 * 2 ** 20, leavePartsOnError: true,
  }).done();
  assert.equal(stored.Bucket, Bucket); // what PeerTube looks at: of both kinds of upload
  return Key;
}

// A video and its playlist, and two files whose privacy differs.
const { public: open, private: hidden } = storage.upload_acl;
assert.deepEqual([open, hidden], ["public-read", "private"]);
const key = await store("video.mp4", createReadStream(path), open);
await store("master.m3u8", "#EXTM3U\n", open);
await store("acl.mp4", createReadStream(path), "public-read");
await store("acl.m3u8", "#EXTM3U\n", "private");

assert.equal((await send(HeadObjectCommand, { Key: key })).ContentLength, video.length);
const ranged = await send(GetObjectCommand, { Key: key, Range: "bytes=5242870-5242889" });
assert.equal(ranged.ContentRange, `bytes 5242870-5242889/${video.length}`);
const slice = Buffer.from(await ranged.Body.transformToByteArray());
assert.ok(slice.equals(video.subarray(5_242_870, 5_242_890)));

const download = new GetObjectCommand({
  Bucket, Key: key, ResponseContentDisposition: 'attachment; filename="My video.mp4"',
});
const answer = await fetch(await signedUrl(storage.web_videos, download));
assert.equal(answer.headers.get("content-disposition"), 'attachment; filename="My video.mp4"');
assert.ok(Buffer.from(await answer.arrayBuffer()).equals(video));

for (const section of [storage.streaming_playlists, storage.captions]) {
  assert.equal(await statusOf(publicUrl(section, await store("public", "text", open, section))), 200);
}
for (const section of [storage.web_videos, storage.original_video_files, storage.user_exports, storage.staging]) {
  for (const ACL of [hidden, null]) {
    const Key = await store("private", createReadStream(path), ACL, section);
    assert.equal(await statusOf(publicUrl(section, Key)), 403);
    const own = await fetch(await signedUrl(section, new GetObjectCommand({ Bucket, Key })));
    assert.ok(Buffer.from(await own.arrayBuffer()).equals(video));
  }
}
assert.match(await (await fetch(`${storage.endpoint}/${Bucket}`)).text(), /AccessDenied/);

// A change of privacy.
const privacy = (ACL) => send(PutObjectAclCommand, { Key: `${prefix}acl.mp4`, ACL });
await privacy("private");
const anonymous = () => statusOf(publicUrl(storage.web_videos, `${prefix}acl.mp4`));
assert.equal(await anonymous(), 403);
await privacy("public-read");
assert.equal(await anonymous(), 200);

const listed = await send(ListObjectsV2Command, { Prefix: `${prefix}acl` });
assert.equal(listed.Contents.length, 2);
for (const { Key } of listed.Contents) await send(DeleteObjectCommand, { Key });
assert.equal((await send(ListObjectsV2Command, { Prefix: `${prefix}acl` })).Contents, undefined);
