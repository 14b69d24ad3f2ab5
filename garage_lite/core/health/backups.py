"""A node's record of its backups, and the rules for which one is overdue. No I/O.

It lies below the backup service, because the repair of blocks reads it before any service starts,
and the console and the metrics read it too.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from garage_lite.core.codec import encode
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.migrations.backups import FOLDER_ROW, backup_record
from garage_lite.core.records import pack, stored, unpack
from garage_lite.core.text.message import code_of, coded, said, templates_in, with_templates

TAG: Final = 1
DESTINATIONS_NAME: Final = "backup destinations"
FRIENDS_STATE: Final = "friends"
FORMER_MEMBERS_STATE: Final = "former cluster"
"""The ids of the members of the cluster that the node was restored from, as a JSON list."""
CLUSTER_STATE_NAMES: Final = (FOLDER_ROW, DESTINATIONS_NAME, FRIENDS_STATE, FORMER_MEMBERS_STATE)
"""What a restored cluster needs of one member's state to continue its backups."""
SECRETS_NAME: Final = "backup-secrets.json"
"""The file in the metadata directory with the destinations' passphrases and credentials."""
TRIAL_MARKER: Final = "trial-restore"
"""A file in `metadata_dir` of a trial restore. Beside the original, it has three lines: the id of
that node in hex, its metadata directory and its configuration file."""
DESTINATIONS_MAX: Final = 8
INTERVAL_SECONDS_DEFAULT: Final = 86_400
INTERVAL_SECONDS_MIN: Final = 60
INTERVAL_SECONDS_MAX: Final = 366 * 86_400
PROGRESS_SECONDS: Final = 3600
"""How often a long run records that it makes progress."""
GRACE_SECONDS_MIN: Final = 600
"""A backup is overdue half an interval after it was due, but no sooner than this."""
AWAY_SECONDS_MAX: Final = 35 * 86_400
"""How long a rotated disk may go without a backup. It allows for a swap once a month."""
LEFT_OUT_MAX: Final = 64
"""How many buckets a destination can leave out. Each generation lists them in the root file."""
INCOMPLETE: Final = "backup.incomplete"
"""The code of the message of a run that has saved all that the node could read. Its value
`problems` lists the codes of the generation's problems."""
OLDER_DAMAGE: Final = "backup.older_damage"
"""The code of the result of a verification that has found only older generations damaged."""
DAMAGE_NEWS_SECONDS: Final = 7 * 86_400
"""How long such damage can be announced. The log of events may forget that it was."""
FRIEND_PREFIX: Final = "friend:"
RETENTION_FIELDS: Final = ("last", "daily", "weekly", "monthly")
_ONE_GENERATION: Final = (1, 0, 0, 0)


class PassphraseRequired(InvalidArgument):
    """The destination is encrypted, and its passphrase is missing or wrong."""


IS_TRIAL: Final = coded(
    "backup.trial",
    "This node is a trial restore. Its backups, friends, alerts, notifications and router ports are"
    " off. To make it the real node, stop the original for good, run `garage-lite backup"
    " end-trial`, and restart this one.",
)


@stored("left_out")
class GoodBackup(NamedTuple):
    """A complete backup, made by the schedule or by a command."""

    made_ms: int
    folder: str
    """The address of its destination."""
    objects: int
    size: int
    left_out: tuple[bytes, ...] = ()
    """The ids of the buckets that the owner left out."""


class OldVersions(NamedTuple):
    """What becomes of the deleted files of a backup in a bucket with versioning."""

    days: int
    """After how long they expire, or would with `rule`."""
    problem: str | None = None
    """Why they may never expire."""
    rule: str | None = None
    """The lifecycle rule that the owner must then add, in XML."""


class FailedRun(NamedTuple):
    at_ms: int
    message: str


class Verification(NamedTuple):
    """The result of reading a scheduled backup, or the daily part of it."""

    at_ms: int
    error: str | None
    is_sample: bool = False


class DamagedGeneration(NamedTuple):
    """An older generation that has lost data which no run can send again."""

    backup: str
    """The id of the backup, because disks may take turns at one address."""
    made_ms: int
    lost: int
    """How many blocks and pieces of metadata it lacks."""


class CheckPass(NamedTuple):
    """One pass over all packs of a backup, in the order of their names. New fields go last."""

    backup: str
    """The id of the backup, because disks may take turns at one address."""
    began_ms: int
    position: bytes | None = b""
    """The name of the last pack that was read, or None once the pass has ended."""
    checked: int = 0
    """The size of the packs up to the position."""
    total: int = 0
    due: int = 0
    """The bytes that are left of today's share."""
    is_clean: bool = True
    """Whether it has found no new damage."""
    ended_ms: int | None = None
    """The end of the last whole pass."""
    step: int = 0
    """Grows with each change, and so tells the later of two saved states without a clock."""


class Progress(NamedTuple):
    """The progress of a backup, a verification or a restore."""

    phase: str
    """One of connect, snapshot, metadata, blocks, cleanup, verify and restore."""
    done: int = 0
    total: int = 0
    """The number of blocks or metadata pieces in this phase, or 0 if it is unknown."""
    size: int = 0
    """Bytes copied or read so far."""
    total_size: int = 0
    """What `size` is expected to be at the end of this phase, or 0 if that is unknown."""
    seconds_left: int | None = None
    """The estimate for this phase, if there is one. `time_left.py` adds it to a job's reports."""
    pending_size: int = 0
    """The part of `size` that is on its way, and that an interruption would lose."""

    @property
    def percent(self) -> int | None:
        """By bytes if their total is known, or else by blocks."""
        done, total = (self.size, self.total_size) if self.total_size else (self.done, self.total)
        return min(100, 100 * done // total) if total else None


def rounded_time(seconds: int) -> tuple[int, str]:
    """Return an estimate as a count of minutes, hours or days."""
    for length, unit in ((86_400, "day"), (3600, "hour")):
        if seconds >= 2 * length:
            return round(seconds / length), unit
    return -(-seconds // 60), "minute"


@dataclass(frozen=True, slots=True)
class ScheduleOptions:
    """What an owner may set for a destination besides its interval. What is left out stays."""

    add: bool = False
    """Whether a new destination is a further one, instead of replacing the scheduled folder."""
    encrypt: bool = False
    passphrase: str | None = field(default=None, repr=False)
    generated_passphrase: str | None = field(default=None, repr=False)
    """Protects a new backup if there is no other passphrase for it."""
    credentials: tuple[str, ...] | None = field(default=None, repr=False)
    region: str | None = None
    bandwidth: str | None = None
    retention: Mapping[str, int] = field(default_factory=dict)
    """The numbers to change, by their names in RETENTION_FIELDS."""
    refuse_weak: bool = False
    """Whether a new backup needs a passphrase that is hard to guess."""
    leave_out: tuple[str, ...] = ()
    include: tuple[str, ...] = ()
    """These two have the names or ids of buckets."""
    is_rotated: bool | None = None
    rotated_with: str | None = None
    """A scheduled folder that becomes rotated too. Its disk need not be connected."""


class BackupSchedule(NamedTuple):
    """One scheduled destination. New fields go last."""

    address: str
    interval_s: int
    since_ms: int
    """When the destination was chosen."""
    good_ms: int | None = None
    """The time of the newest complete backup in it."""
    run: int = 0
    """Grows before each run, and is stored in the backup. If the destination has a greater number
    than the node, the node has gone back to an older state."""
    objects: int = 0
    size: int = 0
    failure: FailedRun | None = None
    """The failure of the last run, or the damage that was found since."""
    verification: Verification | None = None
    retention: tuple[int, ...] = _ONE_GENERATION
    """The policy that the destination had when it was last read, or the one that is to be set."""
    is_retention_pending: bool = False
    is_retention_chosen: bool = False
    generations: int | None = None
    is_encrypted: bool = False
    region: str | None = None
    bandwidth: str = ""
    is_requested: bool = False
    """Whether the owner has asked for a run that has not ended yet."""
    check: CheckPass | None = None
    """Where the daily check is. The backup's cache may know a later position."""
    full_check: CheckPass | None = None
    """The same for a requested verification that has not ended."""
    left_out: tuple[bytes, ...] = ()
    """The ids of the buckets whose contents its runs leave out."""
    good_left_out: tuple[bytes, ...] = ()
    """Those that the backup of `good_ms` lacks."""
    shortage: tuple[int, ...] = ()
    """The estimated bytes to send and the free bytes, if the former were more when the schedule
    was set. The next complete backup clears it."""
    old_versions: OldVersions | None = None
    is_rotated: bool = False
    """Whether its disk takes turns with others, in this folder or in other rotated ones."""
    is_away: bool = False
    """Whether it is rotated, and its disk is not connected."""
    disks: tuple[tuple[str, int], ...] = ()
    """The id of each backup that takes turns in a folder, and the time of its newest complete
    generation or of its first use. The one that was connected last comes first."""
    is_verification_requested: bool = False
    paused_ms: int | None = None
    """When the owner paused its jobs."""
    is_unfinished: bool = False
    """Whether its last run was cut off, so that the next follows soon."""
    progressed_ms: int | None = None
    """When a long run was last seen copying, until it has ended."""
    incomplete_runs: int = 0
    """How many runs in a row were incomplete, if the last one was."""
    is_check_requested: bool = False
    """Whether a run or a reader has seen signs of damage, so that the daily check is due now."""
    reported_packs: tuple[bytes, ...] = ()
    """Those that a command has found damaged, for that check to read."""
    damaged: tuple[DamagedGeneration, ...] = ()
    damaged_ms: int | None = None
    """When one of those was last found to lack more than was known."""

    @property
    def is_folder(self) -> bool:
        return self.address.startswith("/")

    @property
    def suggests_history(self) -> bool:
        return self.retention == _ONE_GENERATION and not self.is_retention_chosen

    @property
    def is_incomplete(self) -> bool:
        """Whether the last run has stored an incomplete generation."""
        return self.failure is not None and code_of(self.failure.message) == INCOMPLETE

    @property
    def has_only_older_damage(self) -> bool:
        """Whether that is what its last verification has found."""
        return self.verification is not None and code_of(self.verification.error) == OLDER_DAMAGE

    def damage_fields(
        self, backup: str, found: Sequence[DamagedGeneration], now_ms: int
    ) -> dict[str, Any]:
        """Return the fields that record which generations of the present backup are damaged."""
        disks = dict(self.disks).keys() - {backup}
        damaged = (*found, *(each for each in self.damaged if each.backup in disks))
        known = {each[:2]: each.lost for each in self.damaged}
        is_news = any(each.lost > known.get(each[:2], 0) for each in found)
        return {"damaged": damaged, "damaged_ms": now_ms if is_news else self.damaged_ms}

    def damage_news_ms(self, now_ms: int) -> int | None:
        """Return `damaged_ms` while it is recent."""
        is_recent = abs(now_ms - (self.damaged_ms or 0)) <= 1000 * DAMAGE_NEWS_SECONDS
        return self.damaged_ms if self.damaged and is_recent else None

    def failure_fields(self, failure: FailedRun) -> dict[str, Any]:
        """Return the fields that record a failure."""
        count = self.incomplete_runs * self.is_incomplete + 1
        return {
            "failure": failure,
            "incomplete_runs": count * (code_of(failure.message) == INCOMPLETE),
        }

    def is_progressing(self, now_ms: int) -> bool:
        if self.progressed_ms is None or self.paused_ms is not None:
            return False
        return abs(now_ms - self.progressed_ms) <= 2000 * PROGRESS_SECONDS

    @property
    def _allowed_ms(self) -> int:
        return 1000 * (self.interval_s + max(self.interval_s // 2, GRACE_SECONDS_MIN))

    @property
    def _good_or_since_ms(self) -> int:
        return self.since_ms if self.good_ms is None else self.good_ms

    def is_overdue(self, now_ms: int) -> bool:
        """A first backup is not overdue while it makes progress, however long it takes. This
        ignores other rotated disks; see `BackupRecord.is_overdue`."""
        if self.good_ms is None and self.is_progressing(now_ms):
            return False
        if self._good_or_since_ms > now_ms + self._allowed_ms:  # Its age is unknown.
            return self.is_away or self.failure is not None
        return now_ms > self._good_or_since_ms + self._allowed_ms

    @property
    def oldest_disk_ms(self) -> int:
        """The time of the last backup on that of its disks which has waited longest."""
        return min((at_ms for _, at_ms in self.disks), default=self._good_or_since_ms)

    def is_away_too_long(self, now_ms: int) -> bool:
        allowed_ms = max(1000 * AWAY_SECONDS_MAX, 2 * self._allowed_ms)
        return self.is_rotated and now_ms > self.oldest_disk_ms + allowed_ms


@dataclass(frozen=True, slots=True)
class BackupRecord:
    destinations: tuple[BackupSchedule, ...] = ()
    last_good: GoodBackup | None = None
    """The last complete backup to any destination, scheduled or not."""

    @property
    def schedule(self) -> BackupSchedule | None:
        """The first scheduled folder."""
        return next((each for each in self.destinations if each.is_folder), None)

    def find(self, address: str) -> BackupSchedule | None:
        return next((each for each in self.destinations if each.address == address), None)

    def readable(self) -> list[str]:
        """Return the addresses of the destinations that have a generation."""
        return [each.address for each in self.destinations if each.good_ms or each.generations]

    def is_overdue(self, schedule: BackupSchedule, now_ms: int) -> bool:
        """A rotated folder is overdue only if all of them are, or one of its disks stays away."""
        if not schedule.is_rotated:
            return schedule.is_overdue(now_ms)
        is_any_current = any(e.is_rotated and not e.is_overdue(now_ms) for e in self.destinations)
        return not is_any_current or schedule.is_away_too_long(now_ms)

    def run_of(self, address: str) -> int:
        found = self.find(address)
        return 0 if found is None else found.run

    def replaced_by(self, address: str, *, add: bool) -> str | None:
        """Return the address that scheduling `address` removes, if any. Raises InvalidArgument."""
        if not self.destinations or self.find(address) is not None:
            return None
        folders = [each.address for each in self.destinations if each.is_folder]
        if not add and (not address.startswith("/") or len(folders) > 1):
            raise InvalidArgument(
                "Other backups are already scheduled. Add this destination with `--add`, or remove"
                " another first."
            )
        if not add and folders:
            return folders[0]
        if len(self.destinations) >= DESTINATIONS_MAX:
            raise InvalidArgument(
                said(t"A node can have at most {DESTINATIONS_MAX} scheduled backups.")
            )
        return None

    def scheduled(
        self,
        address: str,
        interval_s: int,
        now_ms: int,
        run_found: int | None = 0,
        replacing: str | None = None,
    ) -> BackupRecord:
        """`run_found` is the run number of the destination's backup, or None if it has none."""
        old = self.find(address)
        run = max(self.run_of(replacing or address), run_found or 0)
        if old is not None and run_found is not None:
            new = old._replace(interval_s=interval_s, run=run, failure=None)
        else:
            new = BackupSchedule(address, interval_s, now_ms, run=run)
        places = (address, replacing)
        kept = tuple(new if each.address in places else each for each in self.destinations)
        return replace(self, destinations=kept if new in kept else (*kept, new))

    def without(self, addresses: Collection[str]) -> BackupRecord:
        kept = (each for each in self.destinations if each.address not in addresses)
        return replace(self, destinations=tuple(kept))

    def changed(self, address: str, **fields: Any) -> BackupRecord:
        """Change fields of a destination. Return this record if that changes nothing."""
        destinations = tuple(
            each._replace(**fields) if each.address == address else each
            for each in self.destinations
        )
        is_same = destinations == self.destinations
        return self if is_same else replace(self, destinations=destinations)

    def begun(self, address: str, now_ms: int) -> BackupRecord:
        """The number follows the clock, so that two copies of a node don't use the same one."""
        return self.changed(address, run=max(self.run_of(address) + 1, now_ms))

    def succeeded(self, backup: GoodBackup) -> BackupRecord:
        made_ms, address, objects, size, left_out = backup[:5]
        record = self.changed(address, good_ms=made_ms, objects=objects, size=size, failure=None)
        record = record.changed(address, good_left_out=left_out, shortage=())
        return replace(record.changed(address, is_unfinished=False), last_good=backup)

    def in_no_backup(self) -> set[bytes]:
        """Return the buckets that are left out somewhere, and that no destination both has and
        goes on saving. Without a schedule, the last backup counts."""
        if not self.destinations:
            return set(self.last_good.left_out if self.last_good else ())
        lacking = [({*each.left_out, *each.good_left_out}, each) for each in self.destinations]
        found = {bucket for buckets, _ in lacking for bucket in buckets}
        return found.intersection(*(buckets for buckets, each in lacking if each.good_ms))

    def failed(self, address: str, failure: FailedRun) -> BackupRecord:
        old = self.find(address)
        return self if old is None else self.changed(address, **old.failure_fields(failure))

    def rows(self) -> dict[str, bytes]:
        """Return the state to store, by name. The rows must be written together."""
        schedules = [pack(each) for each in self.destinations]
        good = self.last_good and pack(self.last_good)
        return {
            # The last field says that this row is the whole record.
            DESTINATIONS_NAME: encode(TAG, [schedules, good, templates_in(schedules), True]),
            FOLDER_ROW: self._folder_row(),
        }

    def _folder_row(self) -> bytes:
        """Only 0.6.0 needs this row. Without it, that release drops the scheduled folders."""
        folder, good = self.schedule, self.last_good
        failure = folder and folder.failure
        return encode(TAG, [folder and folder[:5], good and good[:4], failure and pack(failure)])

    @classmethod
    def load(cls, get: Callable[[str], bytes | None]) -> BackupRecord:
        """Read the record from the node's state. Raises StorageFailed."""
        schedules, good, codes = backup_record(get(DESTINATIONS_NAME), get)
        destinations = unpack(list[BackupSchedule], with_templates(schedules, codes))
        return cls(tuple(destinations), unpack(GoodBackup, good) if good else None)
