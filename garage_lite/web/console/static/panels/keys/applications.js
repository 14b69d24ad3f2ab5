// The settings of applications for one access key, ready to paste or to scan.
import { request, useQuery } from "../../api.js";
import { copy } from "../../parts/copy.js";
import { Choice, sortedBy } from "../../parts/list.js";
import { Qr } from "../../parts/qr.js";
import { QueryResult } from "../../parts/status.js";
import { withToast } from "../../parts/toasts.js";
import { sanitizeName, serverText, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { keyBucketName } from "../bucket/name.js";

/** Return each bucket, or "bucket/prefix", that the key can use and name. */
const pathsOf = ({ buckets, presets = [], policyBuckets = [], identityBuckets = [] }) => [...new Set([
  ...buckets.filter((each) => each.globalAliases.length + each.localAliases.length && Object.values(each.permissions).some(Boolean)).map(keyBucketName),
  ...[...presets, ...policyBuckets, ...identityBuckets].map(({ bucketName, prefix }) => (prefix ? `${bucketName}/${prefix}` : bucketName)),
])];

export function Applications({ accessKey }) {
  const paths = pathsOf(accessKey);
  const [picked, setPicked] = useState(null);
  const path = paths.includes(picked) ? picked : paths[0];
  return paths.length > 0 && html`<section class="card stack narrow"><div><h2>${t("applications.title")}</h2>
    <p class="hint">${t("applications.hint")} <a href="/manual/guide/phones" target="_blank">${t("applications.devices")}</a></p></div>
    ${paths.length > 1 && html`<${Choice} label=${t("key.bucket")} name="path" value=${path} setValue=${setPicked}
      options=${sortedBy(paths, String).map((value) => ({ value, text: sanitizeName(value) }))} />`}
    <${Snippets} key=${path} id=${accessKey.accessKeyId} path=${path} /></section>`;
}

function Snippets({ id, path }) {
  const result = useQuery(() => request("/api/endpoints/applications", { query: { key: id, path } }), [id, path]);
  return html`<${QueryResult} result=${result}>${({ summary, snippets, url, reach }) => html`<div class="stack">
    <p class="hint"><code>${url}</code> ${t(`key.reach_${reach}`)}</p>
    <${Section} title=${t("applications.qr")}><div class="qr-frame"><${Qr} text=${summary} /></div><p class="hint">${t("applications.qr_hint")}</p><//>
    ${snippets.map(({ title, text, hints, page }) => html`<${Section} key=${title} title=${title}>
      <pre tabindex="0">${text}</pre>${hints.map((hint) => html`<p key=${hint} class="hint">${serverText(hint)}</p>`)}
      <div class="row"><button class="button small" onClick=${() => withToast(() => copy(text))}>${t("applications.copy")}</button>
        ${page && html`<a href=${`/manual/${page}`} target="_blank">${t("applications.more")}</a>`}</div><//>`)}</div>`}<//>`;
}

/** The content has the secret key, so it is on the page only while the section is open. */
function Section({ title, children }) {
  const [isOpen, setOpen] = useState(false);
  return html`<details name="application" onToggle=${(event) => setOpen(event.target.open)}><summary>${title}</summary>
    ${isOpen && html`<div class="stack">${children}</div>`}</details>`;
}
