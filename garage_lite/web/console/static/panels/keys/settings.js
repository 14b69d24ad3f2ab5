// The values that each app asks for, in its order and under its labels. Does no I/O.
//
// A value is {label, text}, and may have `isSecret`. One with `isChoice` is selected, not typed.
// Round Sync and PhotoSync keep their English labels here, because Round Sync takes them from
// rclone's options, which are not translated.
import { t } from "../../texts.js";

/** The pages that set up a key with a folder, and those that set up a drive. */
export const FOLDER_SETUPS = ["iphone", "android", "app"];
export const DRIVE_SETUPS = ["computer", "webdav"];

export const isDrive = ({ policy }) => Boolean(policy?.includes('"GarageLiteDrive"'));

/** Return the only {bucketName, bucketId, prefix} that a key's own policy names, or null. */
export const onlyPlace = ({ identityBuckets }) =>
  identityBuckets?.length === 1 ? identityBuckets[0] : null;

const withoutSlash = (path) => path.replace(/\/$/, "");

/** The path that Round Sync's task needs: the bucket, and the folder in it. */
export const remotePath = ({ bucketName, prefix }) => withoutSlash(`${bucketName}/${prefix}`);

function photoSync(key, { url, region }, { bucketName, prefix }) {
  const { protocol, hostname, port } = new URL(url);
  const isSecure = protocol === "https:";
  return [
    { label: "Server", text: hostname },
    { label: "Port", text: port || (isSecure ? "443" : "80") },
    { label: "Use SSL", text: t(isSecure ? "steps.on" : "steps.off"), isChoice: true },
    { label: "Access Key", text: key.accessKeyId },
    { label: "Secret Key", text: key.secretAccessKey, isSecret: true },
    { label: "Region", text: region },
    { label: "Bucket", text: bucketName },
    { label: "Directory", text: withoutSlash(prefix) },
  ];
}

const roundSync = (key, { url, region }, place) => [
  { label: "Provider", text: "Other", isChoice: true },
  { label: "Access Key Id", text: key.accessKeyId },
  { label: "Secret Access Key", text: key.secretAccessKey, isSecret: true },
  { label: "Region", text: region },
  { label: "Endpoint", text: url },
  { label: "Remote Path", text: remotePath(place) },
];

const anyApp = (key, { url, region }, { bucketName, prefix }) => [
  { label: t("key.endpoint"), text: url },
  { label: t("key.region"), text: region },
  { label: t("key.id"), text: key.accessKeyId },
  { label: t("key.secret"), text: key.secretAccessKey, isSecret: true },
  { label: t("key.bucket"), text: bucketName },
  { label: t("devices.folder"), text: prefix },
];

const S3_VALUES = { iphone: photoSync, android: roundSync, app: anyApp };

/** `endpoint` is {url, region}. A key for a whole bucket has no folder to enter. */
export const s3Values = (setup, key, endpoint) =>
  S3_VALUES[setup](key, endpoint, onlyPlace(key)).filter(({ text }) => text);

export const driveValues = (key, url) => [
  { label: t("drives.address"), text: url },
  { label: t("drives.user"), text: key.accessKeyId },
  { label: t("drives.secret"), text: key.secretAccessKey, isSecret: true },
];

/** Return the content of the QR code. */
export const asText = (values) => values.map(({ label, text }) => `${label}: ${text}`).join("\n");
