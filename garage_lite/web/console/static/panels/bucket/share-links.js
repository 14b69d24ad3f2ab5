// The list of share links, of one bucket or of all, with buttons to copy and revoke each.
import { request, useQuery } from "../../api.js";
import { copy } from "../../parts/copy.js";
import { FormDialog } from "../../parts/dialog.js";
import { PagedList } from "../../parts/list.js";
import { Card, QueryResult, Tag } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { toast, withToast } from "../../parts/toasts.js";
import { bytes, dateTime, sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { TypeIcon } from "./browser/file-types.js";

const targetOf = (link) => (link.file ? sanitizeName(link.file) : t("links.whole_bucket"));
/** The end of the token tells links to the same file apart. The file's name may follow it. */
const tokenEndOf = (link) => link.url.match(/(\w{6})(\/[^/]+\.\w+)?$/)[1];
const textOf = (link) =>
  [targetOf(link), link.bucket, link.account ?? "", tokenEndOf(link)].join(" ");

/** The page with all of the user's links. */
export const LinksPage = () => html`<div class="links-page">
  <header class="page-head"><div class="head-title"><${Title}>${t("links.title")}<//></div></header>
  <div class="stack"><p class="hint">${t("links.hint")}</p><${Links} /></div></div>`;

/** The card with the links of one bucket. */
export const ShareLinks = (props) =>
  html`<${Card} title=${t("links.title")} hint=${t("links.hint")}><${Links} ...${props} /><//>`;

function Links({ bucket, reload }) {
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
  const row = (link) =>
    html`<${Row} key=${link.id} link=${link} namesBucket=${!bucket} revoke=${() => setRevoking(link)} />`;
  const page = (shown) => html`<ul class="names share-links">${shown.map(row)}</ul>`;
  const list = (links) =>
    links.length
      ? html`<${PagedList} items=${links} textOf=${textOf}>${page}<//>`
      : html`<p class="soft">${t("links.none")}</p>`;
  return html`<${QueryResult} result=${result}>${list}<//>
    ${
      revoking &&
      html`<${FormDialog} title=${t("links.revoke_title")} action=${t("links.revoke")} danger
        close=${() => setRevoking(null)} submit=${revoke}>
        <p class="share-name">${t("links.revoke_hint", { name: targetOf(revoking) })}</p><//>`
    }`;
}

function Row({ link, namesBucket, revoke }) {
  const tag = (isShown, text, kind) => isShown && html` <${Tag} kind=${kind}>${t(text)}<//>`;
  const details = [
    link.account,
    namesBucket && link.bucket,
    t("links.expires", { when: dateTime(link.until) }),
    `…${tokenEndOf(link)} ${t(`key.reach_${link.reach}`)}`,
  ];
  const received = () =>
    t("links.received", { size: bytes(link.receivedBytes), limit: bytes(link.limitBytes) });
  return html`<li>
    <div class="place-name"><${TypeIcon} entry=${{ key: link.file || "/", size: 1 }} /><div>
      <strong>${targetOf(link)}</strong>
      ${tag(link.kind !== "file", `links.kind_${link.kind}`)}${tag(link.suspended, "people.suspended", "bad")}
      ${tag(link.hasPassword, "links.password")}${tag(link.hasFile === false, "links.no_file", "warn")}
      ${link.kind === "upload" && html`<p class="small-text">${received()}</p>`}
      <p class="soft small-text">${details.filter(Boolean).join(" · ")}</p></div></div>
    <div class="row">
      <button class="button small" onClick=${() => withToast(() => copy(link.url))}>${t("links.copy")}</button>
      <button class="button small" onClick=${revoke}>${t("links.revoke")}</button></div></li>`;
}
