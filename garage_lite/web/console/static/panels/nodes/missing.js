// Lists the files whose blocks a node could not fetch, retries the fetch, and deletes lost files.
import { onNode, read, useQuery } from "../../api.js";
import { nodeName } from "../../cluster.js";
import { AsyncButton } from "../../parts/async-button.js";
import { FormDialog, Password } from "../../parts/dialog.js";
import { readAll } from "../../parts/list.js";
import { Notice, QueryResult } from "../../parts/status.js";
import { Title } from "../../parts/title.js";
import { reloadAfter, toast } from "../../parts/toasts.js";
import { to } from "../../router.js";
import { t } from "../../texts.js";
import { html, useEffect, useRef, useState } from "../../view.js";

const BLOCKS_MAX = 100;
const NAMES_MAX = 20;
const CONCURRENCY = 4;
const POLL_SECONDS = 5;
const FIRST_FAILURE_SECONDS = 60;
const NEXT_FAILURE_SECONDS = 5;

const failedBlocks = async (node) => (await onNode(node, "ListBlockErrors")).filter(({ refcount }) => refcount).map(({ blockHash }) => blockHash);

/** Group blocks by the object versions and uploads that use them, as [{id, users, blocks}]. */
async function groupsOf(node, blocks) {
  const groups = new Map();
  for (let at = 0; at < blocks.length; at += CONCURRENCY) {
    const found = await Promise.all(blocks.slice(at, at + CONCURRENCY).map((blockHash) => onNode(node, "GetBlockInfo", { blockHash })));
    for (const { blockHash, versions } of found) {
      const live = versions.filter(({ refDeleted }) => !refDeleted);
      const id = live.map(({ versionId }) => versionId).sort().join();
      const users = live.map(({ backlink }) => backlink).filter(Boolean);
      if (live.length) groups.set(id, { id, users, blocks: [...groups.get(id)?.blocks ?? [], blockHash] });
    }
  }
  return [...groups.values()];
}

/**
 * Fetch the blocks of `groups` once more, and return those that fail again and have the same users.
 * The list of failures can be hours old, and uploading a file again brings its blocks back. A
 * successful fetch is not reported, so the wait ends when no more failures arrive.
 */
async function stillLost(node, groups, isWanted) {
  const blockHashes = groups.flatMap(({ blocks }) => blocks);
  await onNode(node, "RetryBlockResync", { blockHashes });
  let failed = [];
  for (let left = FIRST_FAILURE_SECONDS; left > 0 && failed.length < blockHashes.length && isWanted(); left--) {
    await new Promise((resolve) => setTimeout(resolve, 1000));
    const now = (await failedBlocks(node)).filter((block) => blockHashes.includes(block));
    if (now.length > failed.length) left = NEXT_FAILURE_SECONDS + 1;
    failed = now;
  }
  return (await groupsOf(node, failed)).filter(({ id }) => groups.some((group) => group.id === id)).flatMap(({ blocks }) => blocks);
}

function Names({ users, buckets }) {
  const names = users.slice(0, NAMES_MAX).map(({ object, upload }) => {
    const { bucketId, key } = object ?? upload;
    const bucket = buckets.get(bucketId);
    const name = `${bucket?.globalAliases[0] ?? bucket?.localAliases[0]?.alias ?? bucketId.slice(0, 16)}/${key}`;
    return upload ? t("rescue.upload", { name }) : name;
  });
  if (users.length > NAMES_MAX) names.push(t("logged.more", { n: users.length - NAMES_MAX }));
  return html`<span class="stack tight">${(names.length ? names : [t("rescue.no_file")]).map((name) => html`<span class="share-name">${name}</span>`)}</span>`;
}

function PurgeDialog({ node, groups, buckets, close, reload }) {
  const isOpen = useRef(true);
  useEffect(() => () => (isOpen.current = false), []);
  const submit = async ({ password }) => {
    const blocks = await stillLost(node, groups, () => isOpen.current);
    if (!isOpen.current) return;
    if (!blocks.length) throw new Error(t("rescue.purge_nothing"));
    const done = await onNode(node, "PurgeBlocks", blocks, password);
    toast(t("rescue.purge_done", { n: done.objectsDeleted + done.uploadsDeleted }));
    await reload();
  };
  return html`
    <${FormDialog} title=${t("rescue.purge_title")} action=${t("rescue.purge_action")} danger close=${close} submit=${submit}>
      <${Names} users=${groups.flatMap(({ users }) => users)} buckets=${buckets} />
      <p>${t("rescue.purge_hint")} <strong>${t("trouble.final")}</strong></p><${Password} /><//>`;
}

export function MissingBlocks({ node }) {
  const [chosen, setChosen] = useState([]);
  const [purging, setPurging] = useState(null);
  const known = useRef({});
  const result = useQuery(async () => {
    const [{ nodes }, blocks, { troubles }] = await Promise.all([read("GetClusterStatus"), failedBlocks(node), read("ListClusterTroubles")]);
    const holders = troubles.find((each) => each.node === node && each.detail.holders)?.detail.holders;
    const shown = blocks.slice(0, BLOCKS_MAX);
    if (known.current.id !== shown.join()) {
      const [groups, all] = await Promise.all([groupsOf(node, shown), readAll("ListBuckets")]);
      known.current = { id: shown.join(), groups, buckets: new Map(all.map((bucket) => [bucket.id, bucket])) };
    }
    return { ...known.current, nodes, holders, isPartial: blocks.length > BLOCKS_MAX };
  }, [node], POLL_SECONDS);
  const reload = () => {
    known.current = {};
    return result.reload();
  };
  const retry = () => reloadAfter(onNode(node, "RetryBlockResync", { all: true }), reload, t("rescue.retry_done"));
  const toggle = (id) => setChosen((now) => now.includes(id) ? now.filter((other) => other !== id) : [...now, id]);
  return html`
    <header class="stack"><a href=${to("nodes")}>${t("shell.nodes")}</a><${Title}>${t("rescue.missing")}<//></header>
    <div class="stack narrow"><${QueryResult} result=${result}>${({ nodes, holders, groups, buckets, isPartial }) => {
      const name = nodeName(nodes.find(({ id }) => id === node) ?? { id: node });
      const isOffline = nodes.some(({ isUp, role, draining }) => !isUp && (role || draining));
      const selected = groups.filter(({ id }) => chosen.includes(id));
      if (!groups.length) return html`<${Notice}>${t("rescue.missing_none", { name })}<//>`;
      return html`<p>${t("rescue.missing_intro", { name })}</p>
        <section class="card stack">${groups.map(({ id, users }) => html`<label class="check" key=${id}>
          <input type="checkbox" checked=${chosen.includes(id)} onChange=${() => toggle(id)} /><${Names} users=${users} buckets=${buckets} /></label>`)}</section>
        ${isPartial && html`<p class="soft">${t("rescue.missing_partial", { n: BLOCKS_MAX })}</p>`}
        ${isOffline && html`<${Notice} kind="warn">${t("rescue.purge_offline")}<//>`}
        ${holders && html`<${Notice} kind="warn">${t("rescue.purge_old_node", { holders })}<//>`}
        <div class="row"><${AsyncButton} class="button primary" run=${retry}>${t("rescue.retry")}<//>
          <button class="button" onClick=${() => setChosen(groups.map(({ id }) => id))}>${t("rescue.select_all")}</button>
          <button class="button danger" disabled=${isOffline || Boolean(holders) || !selected.length} onClick=${() => setPurging({ groups: selected, buckets })}>${t("rescue.purge")}</button></div>`;
    }}<//></div>
    ${purging && html`<${PurgeDialog} node=${node} ...${purging} close=${() => setPurging(null)} reload=${reload} />`}`;
}
