// The disks of all nodes: their states, and replacing or removing one.
import { onNode, read, request, useQuery } from "../../api.js";
import { AsyncButton } from "../../parts/async-button.js";
import { Dialog } from "../../parts/dialog.js";
import { useJobs } from "../../parts/job.js";
import { FileSystemWarnings } from "../../parts/health.js";
import { Card, ErrorNotice, Notice, ProgressBar, Spinner, Tag } from "../../parts/status.js";
import { reloadAfter } from "../../parts/toasts.js";
import { bytes, dateTime, serverText, t } from "../../texts.js";
import { html, useState } from "../../view.js";
import { BoxJob, NodeJob } from "./disk-job.js";
import { OldData } from "./old-data.js";

const POLL_SECONDS = 5;
const TONES = { working: "good", full: "warn", failing: "warn", emptying: "", emptied: "" };
const SMART_TONES = { passed: "good", warning: "bad" };
const SMART_OLD_MS = 2 * 24 * 3600 * 1000;

async function readDisks() {
  const [all, own] = await Promise.all([
    read("ListDisks", { node: "*" }),
    read("GetNodeInfo", { node: "self" }),
  ]);
  const [self] = Object.keys(own.success);
  const nodes = Object.entries(all.success).map(([id, node]) => ({
    ...node,
    id,
    isSelf: id === self,
  }));
  nodes.sort((one, other) => other.isSelf - one.isSelf || one.name.localeCompare(other.name));
  return { nodes, silent: Object.keys(all.error) };
}

export function Disks() {
  const disks = useQuery(readDisks, [], POLL_SECONDS);
  const troubles = useQuery(() => read("ListClusterTroubles"), [], POLL_SECONDS);
  const box = useJobs(() => request("/api/box/disk-job"));
  const job = box.data?.job;
  const reload = () => Promise.all([disks.reload(), troubles.reload(), box.reload()]);
  // The node stops for a part of the job, so failed requests are no news then.
  const isExpected = job?.state === "running";
  const { nodes = [], silent = [] } = disks.data ?? {};
  return html`
    ${job && html`<${BoxJob} job=${job} isOffline=${Boolean(disks.error)} reload=${reload} />`}
    ${!isExpected && html`<${ErrorNotice} error=${disks.error ?? troubles.error} reload=${reload} />`}
    ${!disks.data && !disks.error && html`<${Spinner} />`}
    <${OldData} />
    <${FileSystemWarnings} warnings=${troubles.data?.fileSystemWarnings ?? []} />
    ${nodes.map(
      (node) =>
        html`<${NodeDisks}
          key=${node.id}
          node=${node}
          box=${node.isSelf ? box.data : null}
          isNamed=${nodes.length + silent.length > 1}
          reload=${reload}
        />`,
    )}
    ${silent.map((id) => html`<${Notice} key=${id} kind="warn">${t("replace.silent", { node: id.slice(0, 16) })}<//>`)}
  `;
}

/** `box` is null unless the node is this appliance's. */
function NodeDisks({ node, box, isNamed, reload }) {
  const result = useJobs(() => onNode(node.id, "GetDiskJobs"), [node.id]);
  const own = box?.job;
  const shown = (result.data?.jobs ?? []).filter(
    ({ path }) =>
      path !== own?.plan.data &&
      node.disks.some((disk) => disk.path === path && disk.state.startsWith("empt")),
  );
  const disks = node.disks.filter(
    (disk) => !(box && disk.state === "emptied" && !box.directories.includes(disk.path)),
  );
  return html`<${Card} title=${isNamed ? t("replace.disks_of", { name: node.name }) : t("pages.disks")}>
    <ul class="names disks">
      ${disks.map(
        (disk) =>
          html`<li key=${disk.id}>
            <${Disk} disk=${disk} node=${node} box=${box} reload=${reload}>
              ${shown
                .filter(({ path }) => path === disk.path)
                .map((job) => html`<${NodeJob} node=${node.id} report=${job} reload=${reload} />`)}
            <//>
          </li>`,
      )}
    </ul>
    ${box && html`<div class="row"><a class="button" href="/disks">${t("machine.disk_title")}</a></div>`}
  <//>`;
}

function Disk({ disk, node, box, reload, children }) {
  const { state, reason, failing, smart = [], freeBytes, totalBytes } = disk;
  const acknowledge = () =>
    reloadAfter(
      onNode(node.id, "AcknowledgeDisk", { disk: disk.id }),
      reload,
      t("replace.acknowledged"),
    );
  const verdicts = Object.keys(SMART_TONES).filter((name) =>
    smart.some(({ verdict }) => verdict === name),
  );
  const isInUse = !["missing", "emptied"].includes(state);
  const reasons = new Set([state === "missing" ? "" : reason, failing].filter(Boolean));
  return html`<div class="stack tight grow">
    <h3 class="mono">${disk.path}</h3>
    <div class="row">
      <${Tag} kind=${TONES[state] ?? "bad"}>${t(`replace.state_${state}`)}<//>
      ${verdicts.map((each) => html`<${Tag} key=${each} kind=${SMART_TONES[each]}>${t(`replace.smart_${each}`)}<//>`)}
      <span class="soft">${disk.roles.map((role) => t(`replace.role_${role}`)).join(", ")}</span>
    </div>
    ${[...reasons].map((each) => html`<p key=${each} class="small-text">${serverText(each)}</p>`)}
    ${(isInUse || verdicts.length > 0) && html`<${Unwatched} smart=${smart} />`}
    ${disk.since && html`<p class="soft small-text">${t("trouble.since", { when: dateTime(disk.since) })}</p>`}
    ${
      isInUse &&
      totalBytes &&
      html`<${ProgressBar} value=${1 - freeBytes / totalBytes} label=${t("replace.used")} />
      <p class="soft small-text">${t("storage.free", { free: bytes(freeBytes), total: bytes(totalBytes) })}</p>`
    }
    ${children}
    <div class="row">
      <${Actions} disk=${disk} node=${node} box=${box} />
      ${
        failing &&
        isInUse &&
        html`<${AsyncButton} class="button small" run=${acknowledge}>${t("replace.acknowledge")}<//>`
      }
    </div>
  </div>`;
}

/** Says why a drive has no SMART result, or when an old result is from. */
function Unwatched({ smart }) {
  const texts = smart.map(({ verdict, detail, time }) => {
    if (verdict === "unknown") return t("replace.unwatched", { why: detail });
    if (verdict === "failed") return t("replace.smart_failed", { why: detail });
    if (verdict === "asleep") return t("replace.smart_asleep");
    const isOld = Date.now() - Date.parse(time) > SMART_OLD_MS;
    return isOld && t("replace.smart_old", { when: dateTime(time) });
  });
  const shown = smart.length ? new Set(texts.filter(Boolean)) : [t("replace.smart_unread")];
  return [...shown].map((each) => html`<p key=${each} class="soft small-text">${each}</p>`);
}

/** An appliance has pages for them. Any other node needs a command, or its own console. */
function Actions({ disk, node, box }) {
  const [asked, setAsked] = useState("");
  if (disk.roles.includes("backup")) {
    return html`<a class="button small" href="#/settings/backups">${t("replace.see_backups")}</a>`;
  }
  const isEmptied = disk.state === "emptied";
  if (box?.job?.state === "running" || disk.state === "emptying") return null;
  const hasOther = node.disks.some(
    (each) => each !== disk && each.roles.includes("data") && !each.state.startsWith("empt"),
  );
  const kinds = [!isEmptied && "move", hasOther && "remove"].filter(Boolean);
  const action = (kind) =>
    box
      ? html`<a class="button small" href="/maintenance/${kind}?${new URLSearchParams({ disk: disk.path })}"
          >${t(`replace.${kind}`)}</a
        >`
      : html`<button class="button small" onClick=${() => setAsked(kind)}>${t(`replace.${kind}`)}</button>`;
  return html`${kinds.map(action)}
  ${asked && html`<${Command} kind=${asked} disk=${disk} node=${node} close=${() => setAsked("")} />`}`;
}

const quoted = (word) => (/^[\w./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

function Command({ kind, disk, node, close }) {
  const words =
    kind === "move" ? ["replace", quoted(disk.path), "/mnt/new"] : ["remove", quoted(disk.path)];
  const isMissing = disk.state === "missing";
  return html`<${Dialog} title=${t(`replace.${kind}`)} close=${close}>
    ${!node.isSelf && html`<p>${t("replace.other_console", { name: node.name })}</p>`}
    <p>${t(`replace.${kind}_command`)}</p>
    ${isMissing && html`<${Notice} kind="warn">${t("replace.gone_intro")}<//>`}
    <p class="mono">garage-lite disk ${words.join(" ")}${isMissing && " --gone --yes"}</p>
    <div class="actions"><button class="button" onClick=${close}>${t("close")}</button></div>
  <//>`;
}
