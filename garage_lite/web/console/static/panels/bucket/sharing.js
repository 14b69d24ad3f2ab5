// Creates a link with which anyone can download one file until the link expires.
import { change, request } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Copyable } from "../../parts/copy.js";
import { Dialog } from "../../parts/dialog.js";
import { Qr } from "../../parts/qr.js";
import { ErrorNotice, Notice } from "../../parts/status.js";
import { to } from "../../router.js";
import { dateTime, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const HOURS = [1, 24, 168];
/** Hosts that are only reachable from the local network. */
const LOCAL_HOSTS = /^[^.[]+$|\.(local|lan|home|home\.arpa|internal|localdomain|fritz\.box)$|^(10|127|192\.168|172\.(1[6-9]|2\d|3[01]))\.|^\[(::1|f[cde])/;

/** Return a share link, or a presigned URL while a node is too old to serve share links. */
const linkTo = async (bucket, key, seconds) =>
  await request(`/api/objects/${bucket.id}/links`, { query: { key }, body: { seconds } }) ?? presignedUrl(bucket, key, seconds);

/** If no access key can read the bucket, create one just for these URLs. */
async function presignedUrl(bucket, key, seconds) {
  const requestLink = () => request(`/api/objects/${bucket.id}/share`, { query: { key }, body: { seconds } });
  const found = await requestLink();
  if (found) return found;
  const { accessKeyId } = await change("CreateKey", { name: t("sharing.key_name") });
  await change("AllowBucketKey", { bucketId: bucket.id, accessKeyId, permissions: { read: true } });
  return requestLink();
}

export function ShareDialog({ bucket, object, close }) {
  const [hours, setHours] = useState(24);
  const [link, setLink] = useState(null);
  const [error, setError] = useState(null);
  const make = () => linkTo(bucket, object.key, hours * 3600).then(setLink, setError);
  return html`
    <${Dialog} title=${t("sharing.title", { name: sanitizeName(object.key.split("/").pop()) })} close=${close}>
      ${link ? html`<div class="share stack">
        <${Copyable} text=${link.url} label=${t("sharing.link")} />
        <p>${t("sharing.until", { when: dateTime(link.until) })} ${link.id
          && html`<a href=${to("buckets", bucket.id, "access")} onClick=${close}>${t("links.manage")}</a>`}</p>
        ${LOCAL_HOSTS.test(new URL(link.url).hostname) && html`<${Notice} kind="warn">${t("sharing.near", { host: new URL(link.url).hostname })}<//>`}
        ${link.id ? html`<div class="qr-frame"><${Qr} text=${link.url} /></div>`
          : html`<${Notice}>${t("links.old_node")} ${t("sharing.key", { name: sanitizeName(link.key) })}<//>`}
        <div class="actions"><button class="button primary" onClick=${close}>${t("done")}</button></div></div>`
    : html`
        <p>${t("sharing.hint")}</p>
        <fieldset class="stack tight"><legend>${t("sharing.how_long")}</legend>${HOURS.map((each) => html`
          <label key=${each} class="check"><input type="radio" name="hours" checked=${hours === each} onChange=${() => setHours(each)} />
            <span>${t(`sharing.hours_${each}`)}</span></label>`)}</fieldset>
        <${ErrorNotice} error=${error} />
        <div class="actions"><button class="button" onClick=${close}>${t("cancel")}</button>
          <${AsyncButton} class="button primary" autofocus run=${make}>${t("sharing.make")}<//></div>`}
    <//>`;
}
