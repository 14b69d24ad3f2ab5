// Turns all that the box reports into one list, in which each problem appears once. Does no I/O.
//
// A problem has a `key` and one plain `sentence`. The other fields are optional:
//
//   link      {text, href}: its button
//   details   the paragraphs that are folded away
//   trouble   an entry of ListClusterTroubles, which brings its own remedies
//   isAdvice  it does not change the answer to whether the files are safe
//   isChoice  none of the trouble's remedies is recommended
//   isWork    the box is working on it, and there is nothing to do
import { isMissed, isUnsettled, nodeName } from "../../cluster.js";
import { alertText, FileSystemLink, fileSystemText, keyOf, RelayLink } from "../../parts/health.js";
import { to } from "../../router.js";
import { bytes, dateTime, hasText, t } from "../../texts.js";
import { user } from "../../user.js";
import { html } from "../../view.js";
import { diskTitle, namesOf, titleOf } from "../settings/backup/summary.js";

/** These notices need the owner. The others report work that ends by itself. */
export const STALLED_NOTICES = ["no_report", "alarm", "copying_paused", "compaction_stopped"];
const OWNER_NOTICES = [...STALLED_NOTICES, "blocked", "no_layout", "offline", "stalled"];

/**
 * `facts` has the responses `current` (the troubles), `nodes` and `membership`. It also has
 * `backups`, `places`, `unusedDisk`, `alerts`, `update` and `kit` once they have loaded.
 */
export function problemsOf(facts) {
  const isSettled = !isUnsettled(facts.membership);
  const all = [
    offlineNodes(facts),
    ...troubles(facts),
    ...(isSettled ? notices(facts) : []),
    ...warnings(facts),
    ...(isSettled ? [filesOnCard(facts), backupGap(facts), leftOut(facts), ...advice(facts)] : []),
  ];
  // Advice comes last. Otherwise the order is kept.
  return all.filter(Boolean).sort((a, b) => Boolean(a.isAdvice) - Boolean(b.isAdvice));
}

/** Return a plain sentence. A box on its own is "this box", whatever its host name. */
function plain(text, values, { nodes }, nodeId) {
  if (nodes.length > 1 || (nodeId && nodeId !== user.nodeId)) return t(text, values);
  const box = t("problem.this_box");
  const sentence = t(text, { ...values, name: box, names: box });
  return sentence.startsWith(box) ? sentence[0].toUpperCase() + sentence.slice(1) : sentence;
}

/**
 * All nodes that are offline are one problem, whatever else is reported about them. If some may be
 * on, the sentence names only those, and `notices` names the node that they were reached through.
 */
function offlineNodes({ nodes, current }) {
  const missed = nodes.filter((node) => isMissed(node) && !node.inOtherGroup && !node.isTooOld);
  if (!missed.length) return null;
  const cutOff = current.notices.find(({ mayBeOn }) => mayBeOn);
  const { n, names } = noticeValues(cutOff ?? { names: missed.map(nodeName) });
  const lastContact = (node) => {
    const when = dateTime(Date.now() - node.lastSeenSecsAgo * 1000);
    return t("offline.since", { name: nodeName(node), when });
  };
  const longAbsences = current.troubles.filter(({ detail }) => detail.awayDays);
  const reported = cutOff ? [cutOff] : current.notices.filter(({ kind }) => kind === "offline");
  return {
    key: "missed",
    sentence: t(cutOff ? "problem.cut_off" : "problem.offline", { n, names }),
    link: {
      text: t(cutOff ? "relay.reconnect" : "offline.gone", { n }),
      href: to("nodes", "gone"),
    },
    details: [
      ...reported.map(noticeText),
      ...missed.filter((node) => node.lastSeenSecsAgo !== null).map(lastContact),
      ...longAbsences.map(({ detail }) => t("offline.long", detail)),
      !cutOff && t("offline.hint", { n }),
    ],
  };
}

/** Return whether another part of the page, or another trouble, says the same. */
function isRepeated(trouble, { current, nodes, unusedDisk }) {
  const isOfOfflineNode =
    trouble.isOutage || nodes.some((node) => isMissed(node) && node.id === trouble.node);
  const isInAnswer = trouble.actions[0]?.name === "choose_way_out";
  const failsToo = ({ kind, node, detail }) =>
    kind === "backup_failed" && node === trouble.node && detail.path === trouble.detail.path;
  // Pausing is a cause of its own.
  const isLateForFailing =
    trouble.kind === "backup_overdue" && !trouble.detail.because && current.troubles.some(failsToo);
  const isOwnCard =
    trouble.kind === "files_on_card" && trouble.node === user.nodeId && unusedDisk?.use === "files";
  return isOfOfflineNode || isInAnswer || isLateForFailing || isOwnCard;
}

const splitChoice = () => ({ sentence: t("problem.split_choice"), isChoice: true });

function troubles(facts) {
  const { current, membership } = facts;
  // A console shows only what its own node has set aside.
  const isElsewhere = ({ kind, detail }) =>
    kind === "rows_set_aside" && !membership.setAside.some(({ name }) => name === detail.subject);
  const elsewhere = [{ name: "review_elsewhere", calls: [] }];
  return current.troubles
    .filter((trouble) => !isRepeated(trouble, facts))
    .map((trouble) => ({
      key: keyOf(trouble),
      sentence: troubleSentence(trouble, facts),
      trouble: isElsewhere(trouble) ? { ...trouble, actions: elsewhere } : trouble,
      // The answer says that the boxes have split, and only the remedies are left to offer.
      ...(trouble.kind === "cluster_split" && membership.state === "split" && splitChoice()),
    }));
}

/** A trouble that a newer node has reported has no plain text. With several backups, one is named. */
function troubleSentence(trouble, facts) {
  const { topic, detail } = trouble;
  if (!hasText(`problem.${topic}`)) return alertText(trouble, "text", detail);
  const sentence = plain(`problem.${topic}`, detail, facts, trouble.node);
  const destinations = trouble.node === user.nodeId ? (facts.backups?.destinations ?? []) : [];
  const backup =
    destinations.length > 1 && destinations.find(({ destination }) => destination === detail.path);
  return backup
    ? t("problem.at", { place: titleOf(backup, facts.places[detail.path]), sentence })
    : sentence;
}

function noticeName({ kind, names, mayBeOn }) {
  if (mayBeOn) return "cut_off";
  return kind === "rebalancing" && names.length ? "blocked" : kind;
}

const noticeValues = ({ names, megabytes }) => ({
  n: names.length,
  names: names.join(", "),
  megabytes,
});
const noticeText = (notice) => t(`notice.${noticeName(notice)}`, noticeValues(notice));

function notices(facts) {
  const all = facts.current.notices;
  const hasOffline = all.some(({ kind }) => kind === "offline");
  const missedNotice = all.some(({ mayBeOn }) => mayBeOn) ? "cut_off" : "offline";
  // A layout change that an offline node holds up is part of that problem.
  const isRepeat = (name) => name === missedNotice || (name === "rebalancing" && hasOffline);
  return all
    .filter((notice) => !isRepeat(noticeName(notice)))
    .map((notice) => {
      const name = noticeName(notice);
      const needsOwner = OWNER_NOTICES.includes(name);
      const hasPlainText = hasText(`problem.${name}`);
      return {
        key: name,
        sentence: hasPlainText
          ? plain(`problem.${name}`, noticeValues(notice), facts)
          : noticeText(notice),
        link: name === "no_layout" && pageLink("nodes"),
        details: hasPlainText && [noticeText(notice)],
        isAdvice: !needsOwner,
        isWork: !needsOwner,
      };
    });
}

const pageLink = (panel, ...parts) => ({
  text: t("do.open", { page: t(`shell.${panel}`) }),
  href: to(panel, ...parts),
});

/** Return whether the warning about a backup on the files' own disk is part of `backupGap`. */
const isOwnSameDisk = ({ risk, node }) => risk === "only_backup" && node === user.nodeId;

function warnings(facts) {
  const { onlyPaths, zoneWarnings, fileSystemWarnings } = facts.current;
  const names = onlyPaths.join(", ");
  const relayed = onlyPaths.length > 0 && {
    key: "only path",
    sentence: t("problem.only_path", { names }),
    details: [t("relay.only_path", { names }), html`<${RelayLink} />`],
    isAdvice: true,
  };
  const zones = zoneWarnings.map((warning) => ({
    key: `zones ${warning.zones}`,
    sentence: t("problem.zones", warning),
    link: pageLink("nodes"),
    details: [t("zones.variants", warning)],
  }));
  const fileSystems = fileSystemWarnings
    .filter((warning) => !isOwnSameDisk(warning))
    .map((warning) => ({
      key: warning.node + warning.paths + warning.fileSystem,
      sentence: plain(
        [`problem.${warning.risk}`, "problem.file_system"].find(hasText),
        warning,
        facts,
        warning.node,
      ),
      details: [fileSystemText(warning), html`<${FileSystemLink} risk=${warning.risk} />`],
      // Nothing on such a file system outlasts the machine or its container.
      isAdvice: !["memory", "overlay"].includes(warning.risk),
    }));
  return [relayed, ...zones, ...fileSystems];
}

const diskText = ({ use, disk }) =>
  t(`unused.${use}`, { name: diskTitle(disk), size: bytes(disk.size) });

function filesOnCard({ unusedDisk }) {
  if (unusedDisk?.use !== "files") return null;
  const link = { text: t("unused.files_action"), href: unusedDisk.page };
  return { key: "card", sentence: t("problem.on_card"), link, details: [diskText(unusedDisk)] };
}

/** Return the first reason why the files have no backup on another disk, as {text, details}. */
function gapOf({ backups, places, current }) {
  const { destinations, lastGood, isTrialRestore, unavailableReason } = backups;
  if (isTrialRestore) return { text: t("backup.trial") };
  if (unavailableReason) {
    return {
      text: t("problem.no_backups_possible"),
      details: [t("destination.unavailable", { why: unavailableReason })],
    };
  }
  if (!destinations.length) {
    if (lastGood) return { text: t("problem.backups_off"), needsDestination: true };
    const text = t(
      current.durability.copies > 1 ? "problem.no_backup_in_cluster" : "problem.no_backup",
    );
    const details = current.durability.copies > 1 && [t("backup.none_in_cluster")];
    return { text, details, needsDestination: true };
  }
  const sameDisk = current.fileSystemWarnings.filter(isOwnSameDisk);
  if (sameDisk.length || destinations.every(({ destination }) => places[destination]?.sharesDisk)) {
    return {
      text: t("problem.same_disk"),
      details: sameDisk.map(fileSystemText),
      needsDestination: true,
    };
  }
  return null;
}

/** Another node may back a cluster up, so a gap is only advice there. */
function backupGap(facts) {
  const gap = facts.backups && gapOf(facts);
  if (!gap) return null;
  const disk = facts.unusedDisk?.use === "backups" && facts.unusedDisk;
  const setUp = {
    text: t("setup.next_backup"),
    href: disk ? disk.page : `${to("settings", "backups")}?disk=`,
  };
  return {
    key: "backup",
    sentence: gap.text,
    link: gap.needsDestination ? setUp : { text: t("do.see_backups"), href: to("settings") },
    details: [...(gap.details || []), disk && diskText(disk)],
    isAdvice: facts.current.durability.copies > 1 && !facts.backups.isTrialRestore,
  };
}

/** A better place for the backup would not bring these spaces into it, so this is no `backupGap`. */
function leftOut({ backups, current }) {
  if (!backups?.destinations.length || !backups.inNoBackup.length) return null;
  if (backups.isTrialRestore || backups.unavailableReason) return null;
  return {
    key: "left out",
    sentence: t("problem.left_out", { names: namesOf(backups.inNoBackup) }),
    link: { text: t("do.see_backups"), href: to("settings") },
    isAdvice: current.durability.copies > 1,
  };
}

function advice({ alerts, kit, update, nodes, backups }) {
  const entry = (key, sentence, link, details) => ({
    key,
    sentence,
    link,
    details,
    isAdvice: true,
  });
  const lacksAlerts = alerts && !alerts.mail && !alerts.webhook && !backups?.isTrialRestore;
  // A single node's backup holds all that a kit does.
  const lacksKit = nodes.length > 1 && nodes.every(({ isUp }) => isUp) && kit && kit !== "current";
  const hasUpdate = update?.available && !update.failed;
  const setUpAlerts = { text: t("do.set_up_alerts"), href: to("settings", "alerts") };
  const makeKit = { text: t("kit.title"), href: to("advanced", "kit") };
  return [
    lacksAlerts && entry("alerts", t("problem.no_alerts"), setUpAlerts),
    lacksKit && entry("kit", t(`problem.kit_${kit}`), makeKit, [t(`kit.${kit}`)]),
    hasUpdate &&
      entry(
        "update",
        t("alert.update_available.text", update.available),
        pageLink("settings", "system"),
      ),
  ];
}
