// The list of share links, of one bucket or of all, with buttons to copy and revoke each.
import { request, useQuery } from "../../api.js";
import { copy } from "../../parts/copy.js";
import { FormDialog } from "../../parts/dialog.js";
import { PagedList } from "../../parts/list.js";
import { Card, QueryResult, Tag } from "../../parts/status.js";
import { toast, withToast } from "../../parts/toasts.js";
import { bytes, dateTime, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";

const targetOf = (link) => (link.file ? sanitizeName(link.file) : t("links.whole_bucket"));
const textOf = (link) => [targetOf(link), link.bucket, link.account ?? "", link.url.slice(-6)].join(" ");

export function ShareLinks({ bucket, reload }) {
  const result = useQuery(
    () => request("/api/links", { query: { bucket: bucket?.id } }),
    [bucket?.id, bucket?.shareLinks?.count],
  );
  const [revoking, setRevoking] = useState(null);
  const revoke = async () => {
    await request(`/api/links/${revoking.id}`, { method: "DELETE" }).finally(result.reload);
    toast(t("links.revoked"));
    await reload?.();
  };
  return html`<${Card} title=${t("links.title")} hint=${t("links.hint")}>
    <${QueryResult} result=${result}>${(links) =>
      links.length === 0
        ? html`<p class="soft">${t("links.none")}</p>`
        : html`<${PagedList} items=${links} textOf=${textOf}>${(shown) => html`<ul class="names share-links">${shown.map(
            (link) => html`<li key=${link.id}>
        <span><strong>${targetOf(link)}</strong> ${link.kind !== "file" && html`<${Tag}>${t(`links.kind_${link.kind}`)}<//> `}
          ${link.suspended && html`<${Tag} kind="bad">${t("people.suspended")}<//> `}${link.hasPassword && html`<${Tag}>${t("links.password")}<//> `}${link.hasFile === false && html`<${Tag} kind="warn">${t("links.no_file")}<//>`}<br />
          ${link.kind === "upload" && html`<span class="small-text">${t("links.received", { size: bytes(link.receivedBytes), limit: bytes(link.limitBytes) })}</span><br />`}
          <span class="soft small-text">${link.account && `${link.account} · `}${!bucket && `${link.bucket} · `}${t("links.expires", { when: dateTime(link.until) })} · …${link.url.slice(-6)} ${t(`key.reach_${link.reach}`)}</span></span>
        <span class="row"><button class="button small" onClick=${() => withToast(() => copy(link.url))}>${t("links.copy")}</button>
          <button class="button small" onClick=${() => setRevoking(link)}>${t("links.revoke")}</button></span></li>`,
          )}</ul>`}<//>`}<//>
    ${
      revoking &&
      html`<${FormDialog} title=${t("links.revoke_title")} action=${t("links.revoke")} danger close=${() => setRevoking(null)} submit=${revoke}>
      <p class="share-name">${t("links.revoke_hint", { name: targetOf(revoking) })}</p><//>`
    }<//>`;
}
