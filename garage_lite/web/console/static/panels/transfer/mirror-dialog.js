// Adds a mirror, or changes the one in `mirror`.
import { change, useQuery } from "../../api.js";
import { Check, Field, FormDialog, Password, VERBATIM } from "../../parts/dialog.js";
import { Choice, readAll } from "../../parts/list.js";
import { ErrorNotice } from "../../parts/status.js";
import { duration, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { bucketOptions } from "../bucket/name.js";
import { BandwidthFields, bandwidthOf, ConnectionFields, ServerFields } from "./server.js";

const HOUR = 3600;
const INTERVALS = [300, HOUR, 6 * HOUR, 24 * HOUR, 7 * 24 * HOUR];

export function MirrorDialog({ mirror, ...form }) {
  const interval = mirror?.intervalSeconds ?? HOUR;
  const [deletes, setDeletes] = useState(false);
  const submit = async (fields) => {
    const settings = { intervalSeconds: Number(fields.interval), delete: Boolean(fields.delete), ...bandwidthOf(fields), ...accessOf(fields, mirror) };
    if (mirror) await change("UpdateMirror", { ...settings, name: mirror.name }, undefined, fields.password);
    else await change("CreateMirror", { ...settings, bucketId: fields.bucketId, name: fields.name.trim(), url: destinationOf(fields) }, undefined, fields.password);
  };
  return html`<${FormDialog} title=${mirror ? t("transfer.mirror_change", { name: mirror.name }) : t("transfer.mirror_new")} submit=${submit} ...${form}>
    ${!mirror && html`<${BucketField} />`}
    <${ServerFields} saved=${mirror} />
    ${!mirror && html`<${Field} label=${t("transfer.remote_bucket")} hint=${t("transfer.remote_bucket_hint")} name="remoteBucket" ...${VERBATIM} />`}
    <${Field} label=${t("transfer.interval")} name="interval">${(attributes) => html`<select ...${attributes}>
      ${[...new Set([...INTERVALS, interval])].sort((a, b) => a - b).map((seconds) => html`
        <option key=${seconds} value=${seconds} selected=${seconds === interval}>${duration(seconds)}</option>`)}</select>`}<//>
    <${Check} label=${t("transfer.delete")} hint=${t("transfer.delete_hint")} name="delete" defaultChecked=${mirror?.delete}
      onChange=${({ target }) => setDeletes(target.checked)} />${deletes && html`<${Password} label=${t("people.own_password")} />`}
    <${BandwidthFields} bandwidth=${mirror?.bandwidth} />
    ${!mirror && html`<${Field} label=${t("transfer.name")} hint=${t("transfer.name_hint")} name="name" maxlength="63" ...${VERBATIM} />`}
    <${ConnectionFields} /><//>`;
}

function BucketField() {
  const { data: options = [], error, reload } = useQuery(async (signal) => bucketOptions(await readAll("ListBuckets", signal)), []);
  return html`<div class="stack"><${Choice} label=${t("transfer.bucket")} name="bucketId" options=${options} required />
    <${ErrorNotice} error=${error} reload=${reload} /></div>`;
}

/** The bucket may be in the address or in its own field, but not in both. */
function destinationOf({ url, remoteBucket }) {
  const server = url.trim().replace(/\/+$/, "");
  const path = remoteBucket.trim().split("/").filter(Boolean).map(encodeURIComponent).join("/");
  if (path && server.replace("://", "").includes("/")) throw new Error(t("transfer.bucket_twice"));
  return path ? `${server}/${path}` : server;
}

/** Return the fields that were filled in. A change keeps the saved values of the others. */
function accessOf({ accessKeyId, secretAccessKey, sessionToken, region, caCertificate }, mirror) {
  if (!secretAccessKey && (sessionToken || accessKeyId.trim() !== mirror.accessKeyId)) throw new Error(t("transfer.secret_needed"));
  return { ...(secretAccessKey && { accessKeyId, secretAccessKey, sessionToken }), ...(region && { region }), ...(caCertificate && { caCertificate }) };
}
