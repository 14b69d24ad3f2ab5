// Whether new buckets get default encryption.
import { change, read, useQuery } from "../../api.js";
import { EncryptionCard } from "../../parts/encryption.js";
import { QueryResult } from "../../parts/status.js";
import { html } from "../../view.js";

export function NewBuckets() {
  const result = useQuery(() => read("GetNewBucketEncryption"), []);
  const set = async (enabled) => {
    await change("SetNewBucketEncryption", { enabled });
    await result.reload();
  };
  return html`<${QueryResult} result=${result}>${({ enabled }) => html`<${EncryptionCard} scope="new_buckets" enabled=${enabled} set=${set} />`}<//>`;
}
