"""The table of expectations, and the steps that check one of its cells.

A cell sets up a site, causes its fault, and looks at what works. It restarts the node with the
disk as it is, and looks again. Then it follows the advice of `troubles`, and reads every photo.
"""

import json
import shlex
from typing import NamedTuple

from tests.disks.table.site import ALERT_SECONDS, Site

ONLY, ADDED, BACKUP, MEMBER = "only disk", "added disk", "backup disk", "one node of three"
PARTLY_SAVED, PARTLY_SAVED_OF_THREE = "partly backed up", "partly backed up, one copy on three"
"""An added disk with photos, which are in a backup, and with videos, whose bucket is left out. In
the cluster, another node has that backup."""
BAD, BURST, HANG, READ_ONLY = "bad sectors", "burst of EIO", "hang", "read-only"
FULL, GONE, BACK = "full", "gone", "gone and back"
BAD_NEW = "new disk fails reads"
"""The disk is sound, but the one that is to replace it loses what is written to it."""

CHECK_SECONDS = 35
"""Longer than the interval of a node's check for problems."""


class Service(NamedTuple):
    """What a client gets, and the kinds that `troubles` lists. The console always answers."""

    reads: str
    """Of the old photos: "all", "none", or "others" than those that the fault has hit."""
    uploads: int
    deletes: int
    troubles: str


DOWN = Service("no start", 0, 0, "")
"""The node does not start. Its peers, if it has any, serve everything."""


def works(troubles=""):
    return Service("all", 200, 204, troubles)


def partly(troubles):
    return Service("others", 200, 204, troubles)


def only_reads(troubles):
    return Service("all", 503, 503, troubles)


def refuses(troubles):
    return Service("none", 503, 503, troubles)


def no_room(troubles):
    return Service("all", 503, 204, troubles)


class Cell(NamedTuple):
    before: Service
    after: Service
    """After a restart of the node."""
    alerts: str
    """All alerts, except those that say that a problem has ended."""
    advice: str
    """The action of `troubles` that the owner follows, or "" if none is needed."""


FAILING, FAILED, NO_WRITES, NO_SPACE = "disk_failing", "disk_failed", "disk_read_only", "disk_full"
NO_BACKUP, STOPPED = "backup_failed", "metadata_failed"
"""After a failed write, the metadata store takes no other until the node is restarted."""
LOSS = "blocks_missing disk_failing"
"""A photo that is lost has an alert of its own, which names it."""
BAD_BACKUP, UNPLUGGED = f"{NO_BACKUP} {FAILING}", f"{FAILED} {STOPPED}"
BAD_HISTORY = f"{NO_BACKUP} backup_history_damaged"
"""A photo of the unreadable pack is deleted before the repair, so older generations lose it."""
EACH_START = f"{STOPPED} {STOPPED}"
"""A server whose only disk is read-only can't record that it has sent its alert."""

# fmt: off
TABLE = {
    # fault         before a restart     after it             alerts      advice
    ONLY: {
        BAD:       (partly(LOSS),        partly(LOSS),        LOSS,       "replace_disk"),
        BURST:     (only_reads(STOPPED), works(FAILING),      STOPPED,    "acknowledge_disk"),
        HANG:      (refuses(FAILED),     DOWN,                FAILED,     "check_cable"),
        READ_ONLY: (only_reads(STOPPED), only_reads(STOPPED), EACH_START, "check_mount"),
        FULL:      (no_room(NO_SPACE),   no_room(NO_SPACE),   NO_SPACE,   "see_buckets"),
        GONE:      (refuses(UNPLUGGED),  DOWN,                FAILED,     "restore_backup"),
        BACK:      (only_reads(STOPPED), works(FAILING),      FAILED,     "acknowledge_disk"),
        BAD_NEW:   (works(FAILING),      works(FAILING),      FAILING,    "replace_disk"),
    },
    ADDED: {
        BAD:       (partly(LOSS),        partly(LOSS),        LOSS,       "replace_disk"),
        BURST:     (works(FAILING),      works(FAILING),      FAILING,    "acknowledge_disk"),
        HANG:      (partly(FAILED),      partly(FAILED),      FAILED,     "check_cable"),
        READ_ONLY: (works(NO_WRITES),    works(NO_WRITES),    NO_WRITES,  "replace_disk"),
        FULL:      (works(NO_SPACE),     works(NO_SPACE),     NO_SPACE,   "see_buckets"),
        GONE:      (partly(FAILED),      partly(FAILED),      FAILED,     "replace_disk"),
        BACK:      (works(),             works(),             FAILED,     ""),
    },
    PARTLY_SAVED: {
        GONE:      (partly(FAILED),      partly(FAILED),      FAILED,     "replace_disk"),
    },
    PARTLY_SAVED_OF_THREE: {
        GONE:      (partly(FAILED),      partly(FAILED),      FAILED,     "replace_disk"),
    },
    BACKUP: {
        BAD:       (works(BAD_BACKUP),   works(FAILING),      BAD_HISTORY, "replace_backup_disk"),
        BURST:     (works(FAILING),      works(FAILING),      NO_BACKUP,  "acknowledge_disk"),
        HANG:      (works(NO_BACKUP),    works(NO_BACKUP),    NO_BACKUP,  "check_backup"),
        READ_ONLY: (works(NO_BACKUP),    works(NO_BACKUP),    NO_BACKUP,  "check_backup"),
        FULL:      (works(NO_BACKUP),    works(NO_BACKUP),    NO_BACKUP,  "check_backup"),
        GONE:      (works(NO_BACKUP),    works(NO_BACKUP),    NO_BACKUP,  "check_backup"),
        BACK:      (works(),             works(),             NO_BACKUP,  ""),
    },
    MEMBER: {
        BAD:       (works(FAILING),      works(FAILING),      FAILING,    "replace_disk"),
        BURST:     (works(STOPPED),      works(FAILING),      STOPPED,    "acknowledge_disk"),
        HANG:      (works(FAILED),       DOWN,                FAILED,     "check_cable"),
        READ_ONLY: (works(STOPPED),      DOWN,                STOPPED,    "check_mount"),
        FULL:      (works(NO_SPACE),     works(NO_SPACE),     NO_SPACE,   "see_buckets"),
        GONE:      (works(UNPLUGGED),    DOWN,                FAILED,     "replace_disk"),
        BACK:      (works(STOPPED),      works(FAILING),      FAILED,     "acknowledge_disk"),
        BAD_NEW:   (works(FAILING),      works(FAILING),      FAILING,    "replace_disk"),
    },
}
# fmt: on
CELLS = {(role, fault): Cell(*TABLE[role][fault]) for role in TABLE for fault in TABLE[role]}


def check_cell(stack, machine, folder, role, fault):
    cell, trial = CELLS[role, fault], Trial(Site(stack, machine, folder), role, fault)
    trial.cause_fault()
    before = trial.look()
    after = trial.look() if trial.restart(cell.after) else trial.look_at_peers()
    trial.wait_for_alerts(len(cell.alerts.split()))
    alerts, advice = " ".join(sorted(trial.alerts())), list(trial.actions)
    assert before == cell.before
    assert after == cell.after
    assert alerts == cell.alerts
    assert cell.advice in advice if cell.advice else not advice
    if cell.advice:
        trial.follow(cell.advice)
    trial.check_nothing_is_lost()


class Trial:
    """One cell's site. All requests go to the node that has the faulty disk."""

    def __init__(self, site, role, fault):
        self.site, self.role, self.fault = site, role, fault
        new_disk = self._new_disk = site.machine.new_disk
        # ext4 usually stops after a failed write, which is the fault "read-only".
        self.disk = new_disk("faulty", stops_after_errors=fault != BURST)
        own = [self.disk] if role in (ONLY, MEMBER) else [new_disk("first")]
        self.is_partly_saved = role in (PARTLY_SAVED, PARTLY_SAVED_OF_THREE)
        self.is_added, copies = role == ADDED or self.is_partly_saved, 3 if role == MEMBER else 1
        self.node = site.add_node(own + [self.disk] * self.is_added, copies)
        for name in ("second", "third") if role in (MEMBER, PARTLY_SAVED_OF_THREE) else ():
            site.add_node([new_disk(name)], copies)
        site.set_up()
        assert {site.upload(self.node) for _ in range(10)} == {200}
        if self.is_added:
            self._upload_until_spread()
        if self.is_partly_saved:
            self._back_up_without_videos()
        self.old, self.lost = list(site.photos), set()
        self.backup, self.actions, self._alerts_due = None, {}, 0
        if role == BACKUP or (role, fault) == (ONLY, GONE):
            self._schedule_backup(self.disk if role == BACKUP else new_disk("backup"))
        assert site.eventually(60, site.is_healthy)
        self.places = site.places(self.disk)
        most = len(self.old) - 3 if self.is_added else len(self.old)
        assert 2 <= len(self.places) <= most, self.places
        self.hit = {min(self.places)} if fault == BAD else set(self.places)
        self.spare = [key for key in self.old if key != min(self.places)][:2]
        self.old = [key for key in self.old if key not in self.spare]

    def _upload_until_spread(self):
        """An upload's random id selects its disk. The added disk and the others each need three
        photos, so that one is left to read when the two spare photos have been deleted."""
        site = self.site
        while not 3 <= len(site.places(self.disk)) <= len(site.photos) - 3:
            assert len(site.photos) < 200, "uploads are not spread over the disks"
            assert site.upload(self.node) == 200

    def _back_up_without_videos(self):
        site, saving = self.site, self.site.nodes[-1]
        assert self.node.s3("PUT", bucket="videos").status == 200
        for kind in ("photo", "video"):
            while sum(key.startswith(kind) for key in site.places(self.disk)) < 3:
                assert site.upload(self.node, kind) == 200
        folder = str(self._new_disk("backup").path / "backup")
        body = {"folder": folder, "intervalSeconds": 86_400, "leaveOut": ["videos"]}
        saving.ask("SetBackupSchedule", body)
        assert site.back_up(saving)

    def _schedule_backup(self, disk):
        self.backup = disk.path / "backup"
        body = {"folder": str(self.backup), "intervalSeconds": 86_400}
        self.node.ask("SetBackupSchedule", body)
        assert self.site.back_up()

    # --- the fault

    def cause_fault(self):
        site, disk = self.site, self.disk
        disk.uncache()
        {
            BAD: lambda: disk.spoil(*self.places[min(self.hit)]),
            BURST: lambda: disk.set_failing(True),
            HANG: lambda: disk.set_hung(True),
            READ_ONLY: disk.make_read_only,
            FULL: lambda: disk.set_full(True),
            GONE: disk.unplug,
            BACK: disk.unplug,
            BAD_NEW: self._move_to_faulty_disk,
        }[self.fault]()
        self._alerts_due = site.machine.now() + ALERT_SECONDS
        self._use_disk()
        if self.fault == BURST:
            disk.set_failing(False)
        assert self.wait_for_alerts(1), "no alert in time"
        if self.fault == BACK:
            self._check_mount_point()
            disk.plug()
        if self.role == BACKUP and self.fault in (BURST, BACK):
            assert site.back_up()

    def _move_to_faulty_disk(self):
        """From here on, the new disk is the faulty one."""
        node, self.sound, self.disk = self.node, self.disk, self._new_disk("second-hand")
        self.disk.spoil_content(self.site.photos[self.old[0]][1000:1008])
        node.stop()
        node.wait_for_end()
        said = node.cli("disk", "replace", self.sound.path, self.disk.path)
        node.restart()
        said = node.cli(*shlex.split(said.splitlines()[-1])[3:], status=1)
        assert f"The new disk, {self.disk.path}/data, is faulty" in said, said
        assert "can be unplugged" not in said + node.cli("disk", "status") + node.cli("events")
        node.cli("disk", "cancel", self.sound.path)
        self.disk.uncache()

    def _use_disk(self):
        """An idle disk sleeps, so a fault is noticed only when something needs the disk."""
        site, node = self.site, self.node
        statuses = {site.download(node, min(self.hit)), site.upload(node), site.upload(node)}
        assert statuses <= {200, 503}
        if self.role == BACKUP and self.fault == BAD:
            node.ask("VerifyBackup", {})
        elif self.role == BACKUP:
            assert not site.back_up()

    def _check_mount_point(self):
        assert not list(self.disk.local.iterdir()), "written into the empty mount point"

    def restart(self, expected):
        """Return whether the node has started. Only a power cycle ends a process on a hung disk."""
        self.node.stop()
        if self.fault == HANG:
            self.node.process.kill()
            self.disk.set_hung(False)
        self.node.wait_for_end()
        if self.fault == HANG:
            self.disk.uncache()
            self.disk.set_hung(True)
        # A node starts without a data disk that hangs for 30 seconds.
        return self.node.start(90) if expected is DOWN else self.node.start()

    # --- what the owner sees

    def look(self):
        """Use the node, and let it check for problems, so that a second alert would arrive."""
        self.site.within(CHECK_SECONDS / 2)
        found = self._try_requests(self.node)
        self.site.within(CHECK_SECONDS)
        assert self.node.request("/login")[0] in (200, 303)
        troubles = self.node.troubles()
        self.actions = {action["name"]: action for each in troubles for action in each["actions"]}
        return Service(*found, " ".join(sorted(each["kind"] for each in troubles)))

    def look_at_peers(self):
        if not self.node.is_running:
            assert self.node.log.read_text().splitlines()[-1].startswith("Error: ")
        for peer in self.site.nodes[1:2]:
            assert self._try_requests(peer) == works()[:3]
            self.site.within(CHECK_SECONDS)
            report = peer.ask("ListClusterTroubles")
            assert "offline" in [each["kind"] for each in report["notices"]]
        return DOWN

    def _try_requests(self, node):
        site = self.site
        reads = {key: site.download(node, key) for key in self.old}
        named = {
            "all": dict.fromkeys(self.old, 200),
            "none": dict.fromkeys(self.old, 503),
            "others": {key: 503 if key in self.hit else 200 for key in self.old},
        }
        uploads = {site.upload(node) for _ in range(3)}
        return (
            next(
                (name for name, expected in named.items() if reads == expected), [*reads.values()]
            ),
            uploads.pop() if len(uploads) == 1 else uploads,
            site.delete(node, self.spare.pop()),
        )

    def wait_for_alerts(self, count):
        seconds = self._alerts_due - self.site.machine.now()
        return self.site.within(seconds, lambda: len(self.alerts()) >= count)

    def alerts(self):
        """Return the kinds of the alerts, without those that say that a problem has ended."""
        return [each["kind"] for each in self.site.alerts if each["turn"] != "ended"]

    # --- the remedies

    def follow(self, advice):
        if self.fault == GONE:
            self._check_mount_point()
        getattr(self, f"_{advice}")()

    def _acknowledge_disk(self):
        (call,) = self.actions["acknowledge_disk"]["calls"]
        self.node.ask(f"{call['operation']}?node={self.node.id}", json.loads(call["body"]))

    def _check_cable(self):
        self.disk.set_hung(False)
        if self.role in (ONLY, MEMBER):
            self.node.restart()

    def _check_mount(self):
        self.node.stop()
        self.node.wait_for_end()
        self.disk.unplug()
        self.disk.plug()
        assert self.node.start()

    def _see_buckets(self):
        self.disk.set_full(False)

    def _check_backup(self):
        if self.fault == HANG:
            self.disk.set_hung(False)
        elif self.fault == FULL:
            self.disk.set_full(False)
        else:
            self._replace_backup_disk()
        assert self.site.eventually(30, self.site.back_up)

    def _replace_backup_disk(self):
        self.node.ask("SetBackupSchedule", {"destination": str(self.backup), "remove": True})
        self._schedule_backup(self._new_disk("new"))

    def _restore_backup(self):
        """The photos are back as they were at the last backup, on a new disk."""
        self._restore("restored")

    def _restore(self, name):
        node, folder = self.node, self._new_disk(name)
        node.stop()
        node.wait_for_end()
        node.cli("backup", "restore", self.backup, "--into", folder.path / "node")
        node.config.write_text((folder.local / "node/garage.toml").read_text())
        assert node.start(), node.log.read_text()

    def _replace_disk(self):
        """Run `disk replace`, and do what it says until it has finished."""
        node, new = self.node, self._new_disk("new")
        if (self.role, self.fault) == (MEMBER, GONE):
            return self._replace_node(new)
        is_lossy = self.role != MEMBER and self.fault in (BAD, GONE)
        self.lost = self.hit & self.site.photos.keys() if is_lossy else set()
        self.lost -= {key for key in self.lost if self.is_partly_saved and key.startswith("photo")}
        if not self.is_added:
            node.stop()
            node.wait_for_end()
        gone = ("--gone", "--yes") if self.fault == GONE else ()
        said = node.cli("disk", "replace", self.disk.path, new.path, *gone)
        node.restart()
        _, _, _, *words = shlex.split(said.splitlines()[-1])
        said = node.cli(*words, status=int(is_lossy))
        assert {key for key in self.site.photos if key in said} == self.lost, said
        if self.fault != GONE:
            assert "can be unplugged" in said, said
            self.disk.unplug()
        if self.fault == BAD_NEW:
            assert "can be unplugged" in node.cli("disk", "remove", self.sound.path)
            self.sound.unplug()
        for key in self.lost:
            assert self.site.delete(node, key) == 204
        if is_lossy:
            node.cli("loss", "accept", "--yes")

    def _replace_node(self, disk):
        """A node whose only disk is gone has lost its identity too."""
        site, old = self.site, self.node
        self.node = site.add_node([disk], 3)
        site.nodes.remove(old)
        peer = site.nodes[0]
        role = {"id": self.node.id, "zone": "new", "capacity": 2 * 10**9, "tags": []}
        peer.ask("UpdateClusterLayout", {"roles": [role, {"id": old.id, "remove": True}]})
        peer.ask("ApplyClusterLayout", {"version": 2})
        peer.ask("ClusterLayoutSkipDeadNodes", {"version": 2, "allowMissingData": False})

    def check_nothing_is_lost(self):
        site, node = self.site, self.node
        assert site.eventually(600, site.is_healthy), site.nodes[0].ask("ListClusterTroubles")
        assert site.upload(node) == 200
        if self.role == BACKUP:
            assert site.back_up()
            self._restore("restored")
        assert {site.download(node, key) for key in site.photos} == {200}
        assert {node.s3("GET", key).status for key in site.deleted} <= {404}
        for each in (node, *site.nodes):
            assert "Traceback" not in each.log.read_text(), each.log.read_text()
