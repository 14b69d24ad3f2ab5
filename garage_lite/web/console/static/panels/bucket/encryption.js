// A bucket's default encryption.
import { change } from "../../api.js";
import { EncryptionCard } from "../../parts/encryption.js";
import { html } from "../../view.js";

export function Encryption({ bucket, reload }) {
  const set = async (enabled) => {
    await change("SetBucketEncryption", { bucketId: bucket.id, enabled });
    await reload();
  };
  return html`<${EncryptionCard} scope="bucket" enabled=${Boolean(bucket.encryption)} set=${set} />`;
}
