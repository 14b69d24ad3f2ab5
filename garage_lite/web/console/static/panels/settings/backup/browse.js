// Browses one generation of a backup, and restores a file, a folder or a bucket into this node.
//
// The route's query holds the destination, the generation's time (`at`), the bucket and the folder.
import { change, read, useQuery } from "../../../api.js";
import { AsyncButton } from "../../../parts/async-button.js";
import { Field, FormDialog, VERBATIM } from "../../../parts/dialog.js";
import { Icon } from "../../../parts/icon.js";
import { useJobs } from "../../../parts/job.js";
import { Choice, PagedList, readAll } from "../../../parts/list.js";
import { ErrorNotice, Notice, QueryResult } from "../../../parts/status.js";
import { Title } from "../../../parts/title.js";
import { withToast } from "../../../parts/toasts.js";
import { go, to } from "../../../router.js";
import { bytes, dateTime, sanitizeName, t } from "../../../texts.js";
import { bucketName } from "../../../typed.js";
import { html, useState } from "../../../view.js";
import { bucketOptions } from "../../bucket/name.js";
import { GoBack } from "../../bucket/restore/dialog.js";
import { folderOf } from "../../bucket/restore/report.js";
import { Listing, fetchListing } from "./listing.js";
import { contentsOf, fetchStatus, titleOf, usePlaces } from "./summary.js";

const NEW = "new";

const labelOf = ({ id, names }) => sanitizeName(names[0] ?? id.slice(0, 16));

export function BackupBrowser({ query }) {
  const place = Object.fromEntries(query);
  const { destination } = place;
  const result = useQuery(() => read("ListBackupGenerations", { destination }), [destination]);
  return html`<header class="stack tight"><a class="back row" href=${to("settings")}><${Icon} name="back" />${t("shell.settings")}</a>
    <${Title}>${t("retrieve.title")}<//><${DestinationName} destination=${destination} /></header>
    <${RunningRestores} key=${destination} destination=${destination} />
    <${QueryResult} result=${result}>${({ generations }) => {
      if (!generations.length) return html`<p>${t("backup.never")}</p>`;
      const at = place.at ?? generations[0].madeAt;
      return html`<div class="narrow"><${Field} label=${t("retrieve.generation")} name="generation">${(attributes) => html`
        <select ...${attributes} onChange=${(event) => go("settings", "backup", { ...place, at: event.target.value })}>${generations.map((each) => html`
          <option key=${each.madeAt} value=${each.madeAt} selected=${each.madeAt === at}>
            ${[dateTime(each.madeAt), contentsOf(each), !each.isComplete && t("generations.incomplete"), each.isDamaged && t("generations.damaged")].filter(Boolean).join(" · ")}</option>`)}</select>`}<//></div>
        <${Generation} key=${at} place=${{ ...place, at }} />`;
    }}<//>`;
}

function DestinationName({ destination }) {
  const { data } = useQuery(fetchStatus, []);
  const places = usePlaces(data);
  const entry = data?.destinations.find((each) => each.destination === destination);
  // The blank reserves the line, so that the list below does not move.
  return html`<p class="soft">${entry ? titleOf(entry, places[destination]) : "\u00a0"}</p>`;
}

function Generation({ place }) {
  const { destination, at, prefix = "" } = place;
  const [chosen, choose] = useState(null);
  const link = (bucket, folder) => to("settings", "backup", { destination, at, bucket: bucket?.id, prefix: folder });
  return html`<${Listing} request=${{ destination, to: at }}>${({ buckets }) => {
    const bucket = buckets.find(({ id }) => id === place.bucket);
    const folders = prefix.split("/").slice(0, -1);
    return html`<section class="card stack">
      <nav class="path" aria-label=${t("retrieve.path")}><a href=${link()}>${t("shell.buckets")}</a>
        ${bucket && html` / <a href=${link(bucket)}>${labelOf(bucket)}</a>${folders.map((name, index) => html`
          ${" / "}<a href=${link(bucket, `${folders.slice(0, index + 1).join("/")}/`)}>${sanitizeName(name) || "/"}</a>`)}`}</nav>
      ${bucket ? html`<${Folder} key=${bucket.id + prefix} request=${{ destination, to: at, bucket: bucket.id, prefix }} link=${(folder) => link(bucket, folder)}
        choose=${(scope) => choose({ bucket, scope })} />`
        : html`<${PagedList} items=${buckets} textOf=${(each) => each.names.join(" ") || each.id}>${(shown) => html`<${Entries}>${shown.map((each) => html`<${Entry} key=${each.id} icon="bucket" name=${labelOf(each)}
          ...${each.isLeftOut ? { facts: t("plan.not_here") } : { href: link(each), restore: () => choose({ bucket: each, scope: { prefix: "" } }) }} />`)}<//>`}<//>`}
      ${chosen && html`<${RestoreInto} ...${chosen} destination=${destination} at=${at} close=${() => choose(null)} />`}</section>`;
  }}<//>`;
}

function Folder({ request, link, choose }) {
  const [later, setLater] = useState([]);
  const short = (name) => sanitizeName(name.slice(request.prefix.length) || name);
  return html`<${Listing} request=${request}>${(first) => {
    const pages = [first, ...later];
    const { continuationToken } = pages.at(-1);
    const more = () => withToast(async () => setLater([...later, await fetchListing({ ...request, continuationToken })]));
    const damage = [...new Set(pages.flatMap((page) => page.damage))];
    return html`${damage.map((text) => html`<${ErrorNotice} key=${text} error=${{ message: text }} />`)}<${Entries}>${pages.flatMap(({ folders, objects }) => [
      ...folders.map((prefix) => html`<${Entry} key=${`folder ${prefix}`} icon="folder" name=${short(prefix)} href=${link(prefix)} restore=${() => choose({ prefix })} />`),
      ...objects.map(({ key, size, lastModified, isSent = true }) => html`<${Entry} key=${`file ${key}`} icon="file" name=${short(key)}
        facts=${`${bytes(size)} · ${isSent ? dateTime(lastModified) : t("retrieve.not_sent")}`} restore=${isSent && (() => choose({ key }))} />`),
    ])}<//>${continuationToken && html`<div><${AsyncButton} class="button" run=${more}>${t("logged.show_more")}<//></div>`}`;
  }}<//>`;
}

const Entries = ({ children }) => (children?.length ? html`<ul class="names backup-entries">${children}</ul>` : html`<p class="soft">${t("retrieve.empty")}</p>`);

const Entry = ({ icon, name, href, facts, restore }) => html`<li><${Icon} name=${icon} />
  <div>${href ? html`<a class="row-link" href=${href}>${name}</a>` : name}${facts && html`<p class="soft small-text">${facts}</p>`}</div>
  ${restore && html`<button class="button small" aria-label=${t("retrieve.restore", { name })} onClick=${restore}>${t("restore.start")}</button>`}</li>`;

/** Chooses the bucket that gets the files. A preview needs one that exists. */
function RestoreInto({ destination, at, bucket, scope, close }) {
  const result = useQuery(async (signal) => bucketOptions(await readAll("ListBuckets", signal)), []);
  const [picked, setPicked] = useState(bucket.id);
  if (!result.data) return html`<${QueryResult} result=${result} />`;
  const target = result.data.some(({ value }) => value === picked) ? picked : NEW;
  const choice = html`<${Choice} label=${t("retrieve.into")} name="target" options=${result.data}
    after=${[{ value: NEW, text: t("retrieve.new_bucket") }]} value=${target} setValue=${setPicked} />`;
  const backup = { destination, bucket: bucket.id };
  if (target !== NEW) return html`<${GoBack} key=${target} bucketId=${target} time=${at} ...${{ scope, backup, close }}>${choice}<//>`;
  const create = async ({ name }) => setPicked((await change("CreateBucket", { globalAlias: bucketName(name), withBin: true })).id);
  return html`<${FormDialog} title=${t("rewind.title")} action=${t("create")} close=${close} submit=${create} reload=${result.reload} done=${null}>${choice}
    <${Field} label=${t("retrieve.new_name")} hint=${t("retrieve.new_hint")} name="name" required defaultValue=${bucket.names[0] ?? ""} ...${VERBATIM} /><//>`;
}

function RunningRestores({ destination }) {
  const { data = [], error } = useJobs(() => read("ListBackupRestores"));
  const [shown, show] = useState(null);
  const button = (job) => html`<button class="button small" onClick=${() => show(job)}>${t("shell.see_problem")}</button>`;
  return html`<${ErrorNotice} error=${error} />${data.filter((job) => job.destination === destination && job.state === "running").map((job) => html`
    <${Notice} key=${job.id} action=${button(job)}>${t("retrieve.job", { when: dateTime(job.startedAt) })}<//>`)}
    ${shown && html`<${GoBack} bucketId=${shown.bucketId} scope=${{ prefix: folderOf(shown) }} close=${() => show(null)} />`}`;
}
