// The part of the share dialog that shows who can use a folder, and gives, changes and ends their access.
import { read, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { withFields } from "../../parts/dialog.js";
import { Choice, PagedList } from "../../parts/list.js";
import { ErrorNotice, QueryResult } from "../../parts/status.js";
import { to } from "../../router.js";
import { sanitizeName, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { allow, deny, describeGrant, LevelFields, placeOf } from "./levels.js";

const overlaps = (one, other) => one.startsWith(other) || other.startsWith(one);

/** `folder` ends with a slash, or is "" for the whole bucket. */
export function FolderPeople({ bucket, folder, close }) {
  const load = () => Promise.all([read("ListAccounts"), read("GetBucketInfo", { id: bucket.id })]);
  const result = useQuery(load, []);
  return html`<${QueryResult} result=${result}>${([accounts, info]) => html`
    <${People} members=${accounts.filter((each) => !each.administrator)} bucket=${info}
      folder=${folder} reload=${result.reload} close=${close} />`}<//>`;
}

function People({ members, bucket, folder, reload, close }) {
  const place = { bucketId: bucket.id, folder };
  const isHere = (grant) => grant.bucketId === bucket.id && grant.folder === folder;
  const [changing, setChanging] = useState(null);
  const [error, setError] = useState(null);
  const [busy, setBusy] = useState(false);
  const run = async (work) => {
    setError(null);
    setBusy(true);
    try {
      await work();
      await reload();
      setChanging(null);
    } catch (failed) {
      setError(failed);
    }
    setBusy(false);
  };
  const submit = (fields) => run(() => allow(fields.person, place, fields));
  const buttons = (member) => html`<span class="row">
    <button class="button small" onClick=${() => setChanging(member)}>${t("people.change")}</button>
    <${AsyncButton} class="button small" run=${() => run(() => deny(member.name, place))}>
      ${t("people.deny")}<//></span>`;
  const offered = changing ? [changing] : members.filter(({ grants }) => !grants.some(isHere));
  return html`
    <${List} ...${{ members, bucket, folder, buttons }} />
    <form class="stack" key=${changing?.name ?? offered.length} onSubmit=${withFields(submit)}>
      ${
        offered.length > 0 &&
        html`<${Choice} label=${t("people.person")} name="person" required
          before=${offered.length > 1 ? [{ value: "", text: t("people.choose") }] : []}
          options=${offered.map(({ name }) => ({ value: name, text: sanitizeName(name) }))} />
        <${LevelFields} bucket=${bucket} isWholeBucket=${!folder} grant=${changing?.grants.find(isHere)} />`
      }
      ${!members.length && html`<p><a href=${to("accounts")}>${t("people.create")}</a></p>`}
      <${ErrorNotice} error=${error} />
      <div class="actions">
        <button type="button" class="button" onClick=${changing ? () => setChanging(null) : close}>
          ${t(changing ? "cancel" : "close")}</button>
        ${
          offered.length > 0 &&
          html`<button class="button primary" disabled=${busy}>${t(changing ? "save" : "people.allow")}</button>`
        }</div></form>`;
}

/** The members who reach the folder or a part of it. */
function List({ members, bucket, folder, buttons }) {
  const reached = new Map(bucket.accounts?.map(({ name, folders }) => [name, folders]));
  const rows = members.flatMap((member) => {
    const { name, grants, hasPolicy, state } = member;
    const near = grants.filter(
      (each) => each.bucketId === bucket.id && overlaps(each.folder, folder),
    );
    const lines = near.map((grant) => {
      const level = describeGrant(grant, grants);
      return grant.folder === folder
        ? level
        : t("people.in_place", { place: placeOf(grant), level });
    });
    if (hasPolicy && reached.get(name)?.some((each) => overlaps(each, folder)))
      lines.push(t("people.by_policy"));
    if (!lines.length) return [];
    if (state === "disabled") lines.push(t("people.state_disabled"));
    return { member, lines, isHere: near.some((each) => each.folder === folder) };
  });
  const row = ({ member, lines, isHere }) => html`<li key=${member.name}>
    <div><strong>${sanitizeName(member.name)}</strong>
      ${lines.map((line) => html`<p key=${line} class="soft small-text">${line}</p>`)}</div>
    ${isHere && buttons(member)}</li>`;
  const list = html`<${PagedList} items=${rows} textOf=${({ member }) => member.name}>${(shown) =>
    html`<ul class="names folder-people">${shown.map(row)}</ul>`}<//>`;
  return html`${rows.length ? list : html`<p>${t("people.nobody")}</p>`}
    <p class="hint">${t("people.others_too")}${" "}
      <a href=${to("buckets", bucket.id, "access")}>${t("people.keys_and_links")}</a></p>`;
}
