"""The interface through which the wizard sets up the machine. appliance/main.py implements it.

A data location is a directory. The privileged service handles disks that must first be formatted or
mounted; see wizard/disks.py.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from garage_lite.core.errors import DataDirError
from garage_lite.core.health.backups import Progress
from garage_lite.core.health.disks import DiskState
from garage_lite.core.records import stored
from garage_lite.core.wire.pairing.recovery_kit import RecoveryKit
from garage_lite.core.workers.runtime.job import JobState
lazy from garage_lite.web.console.state.disk_job import DiskJobs
lazy from garage_lite.web.console.state.old_data import OldData

GIB = 2**30


class HoldsOtherNode(DataDirError):
    """The machine can't join a cluster, because the chosen disk has a node of another one."""


@dataclass(frozen=True, slots=True)
class DataLocation:
    """A directory that could store a node's data."""

    path: str
    free_bytes: int
    total_bytes: int
    kind: str = "disk"
    """The suffix of a translation key: "disk", "usb", "sd" (a memory card) or "system" (the system
    disk)."""
    model: str = ""
    existing_node: str = ""
    """The id of the node whose data is already stored there, or ""."""
    problem: str = ""
    """Why the location cannot be used, or "" if it can. The value is the suffix of a translation
    key: "readonly", "permission", "no_access", "small", "occupied", "missing", "broken",
    "restoring", "replaced" or "unfinished_copy"."""
    device: str = ""
    """The disk's name under /dev, such as sda, or "" if it is unknown."""
    speed: int = 0
    """The measured write speed in bytes per second, or 0 if it was not measured."""
    unsafe_file_system: str = ""
    """The name of the file system if it has no journal, or ""."""
    old_bytes: int = 0
    """What the set-aside data of earlier nodes uses of the disk."""

    @property
    def usable_bytes(self) -> int:
        """The space that a new node has once the set-aside data is deleted."""
        return self.free_bytes + self.old_bytes


@dataclass(frozen=True, slots=True)
class SetupPlan:
    """The choices from which a node's configuration is generated."""

    path: str
    capacity: int
    """The node's storage limit in bytes, and its capacity in the layout."""
    zone: str
    """The node's physical location. Replicas are spread across zones."""
    tags: tuple[str, ...] = ()
    """The node's name, if it has one."""
    join: str = ""
    """The invitation of the cluster to join, or "" for a new cluster."""
    kit: RecoveryKit | None = None
    """The recovery kit of the node that this machine replaces."""
    existing_node: str = ""
    """The id of the node whose data is already at `path`. That node resumes there."""


@dataclass(frozen=True, slots=True)
class ContinuedNode:
    """What came back with a node that was already on the chosen disk."""

    has_settings: bool
    """Whether the disk had a copy of the old card's settings."""
    is_config_replaced: bool = False
    """Whether the old garage.toml does not work on this machine, so that only its addresses for
    other homes and its disks were kept."""
    hostname: str = ""
    """The old name of the box, if it restarts shortly to use it."""


@dataclass(frozen=True, slots=True)
class FoundBackup:
    """One generation of a backup, or a place that looks like a backup but can't be used yet."""

    path: str
    """The folder or the off-site address. With a `volume`, the path starts at that file system's
    root."""
    volume: str = ""
    """The id of the volume, if the privileged service makes it available."""
    disk: str = ""
    """The disk's name under /dev, if it is known."""
    disk_name: str = ""
    node: str = ""
    hostname: str = ""
    made_ms: int = 0
    objects: int = 0
    size: int = 0
    problem: str = ""
    """Why the backup can't be restored, as a sentence."""
    is_locked: bool = False
    """Whether the folder belongs to another user id until its volume is attached."""
    is_earlier: bool = False
    """Whether a friend's box has kept it from before the backup was deleted or replaced."""
    is_compromised: bool = False
    """Whether an intruder may have the node's secrets."""
    is_encrypted: bool = False
    needs_passphrase: bool = False
    """Whether nothing is known of its contents, because the passphrase is missing or wrong."""
    is_complete: bool = True
    members: int = 0
    """The number of nodes of the cluster that was backed up, or 0 for a single node."""
    left_out: str = ""
    """The names of the buckets whose files it lacks by the owner's choice."""
    is_newer_locked: bool = False
    """Whether it `is_earlier` because the passphrase does not open a newer state."""

    @property
    def is_offsite(self) -> bool:
        return bool(self.path) and not self.path.startswith("/")


@dataclass(frozen=True, slots=True, repr=False)
class BackupAccess:
    """The secrets that open a backup. They are in memory, and with a restore that has begun."""

    passphrase: str | None = None
    credentials: tuple[str, str] | None = None
    """The id and the secret of an S3 access key."""
    region: str | None = None
    recovery_code: str | None = None
    """What reaches a friend's box."""
    before_us: int = 0
    """If not 0, what the friend's box has received since this time is ignored."""


@dataclass(frozen=True, slots=True)
class OpenedBackup:
    """The backup that the owner has chosen in the wizard."""

    access: BackupAccess
    generations: list[FoundBackup]
    """Newest first. While the passphrase is needed, one entry describes the place."""
    is_listed: bool = False
    """Whether the owner came through the list of the states at a friend's."""


@stored("access")
@dataclass(frozen=True, slots=True)
class RestorePlan:
    backup: FoundBackup
    into: str
    partial: bool
    """Whether to accept a backup that lacks data."""
    access: BackupAccess = BackupAccess()
    is_trial: bool = False


@dataclass(frozen=True, slots=True)
class RestoreFailure:
    message: str
    is_partial_possible: bool = False
    is_disk_gone: bool = False


class Restorer(Protocol):
    """Finds backups, and restores one as this machine's node."""

    failure: RestoreFailure | None
    waiting_for: str
    """The outage that the running restore is waiting through, or ""."""

    @property
    def progress(self) -> Progress | None:
        """The progress of the running restore, or None if there is none."""
        ...

    async def find(self, disk: str = "") -> list[FoundBackup]:
        """Return the backups on the named disk or on all disks, newest first. Raises Refused."""
        ...

    async def find_in(self, folder: str) -> list[FoundBackup]:
        """Return the backups in or below a folder. If there is none, one entry says why."""
        ...

    async def generations(self, backup: FoundBackup, access: BackupAccess) -> list[FoundBackup]:
        """Return the generations at the place of `backup`, newest first. If they can't be read,
        one entry says why. Raises Refused."""
        ...

    async def states(self, recovery_code: str) -> list[tuple[int, bool]]:
        """Return when a friend's box received each state of a backup (us), and whether that was a
        deletion, newest first. States known to be unusable are left out. Raises GarageLiteError."""
        ...

    def start(self, plan: RestorePlan) -> None:
        """Restore in the background unless a restore is running, then finish the wizard and start
        the node."""
        ...

    async def cancel(self) -> None:
        """Stop a restore that is still copying. Starting it again continues it. Raises OSError."""
        ...


@dataclass(frozen=True, slots=True)
class Addresses:
    """The addresses that the owner has set. Each is "" if it is not set."""

    peers: str
    """`rpc_public_addr`"""
    console: str
    """The console's `public_url`"""


class MachineSettings(Protocol):
    """The node's configuration file. Methods raise GarageLiteError or OSError and then change
    nothing. The node uses a change from its next start."""

    async def addresses(self) -> Addresses: ...

    async def set_addresses(self, addresses: Addresses) -> None: ...

    async def data_directories(self) -> list[str]: ...

    async def add_data_directory(self, path: str, state_of: Callable[[str], DiskState]) -> None:
        """Store blocks below `path` too. `state_of` returns the last state of a disk by its id."""
        ...

    @property
    def restart(self) -> Callable[[], bool]:
        """Restarts the process shortly, if systemd runs it, and returns whether it does."""
        ...


@dataclass(slots=True)
class OfflineJob:
    """A job that needs a stopped node."""

    kind: str
    """Either "repair", or "move" for a stored request that is only reported as interrupted."""
    state: JobState = JobState.WAITING
    failure: str = ""
    results: list[str] = field(default_factory=list)
    """The suffixes of the translation keys that describe the outcome."""
    details: list[str] = field(default_factory=list)
    """What a repair found and did, in English."""
    is_seen: bool = False
    """Whether the owner has been shown the outcome."""


class OfflineJobs(Protocol):
    """Runs one job at a time, and starts the node afterwards."""

    job: OfflineJob | None
    """The latest job of this process."""

    async def request(self, job: OfflineJob) -> bool:
        """Run the job at the next start, and return whether the process restarts by itself.

        Raises GarageLiteError or OSError.
        """
        ...

    def start(self, job: OfflineJob) -> None:
        """Run the job in the background, unless one is running. The node must not be running."""
        ...


class Machine(Protocol):
    """The operations that the wizard may perform on the machine."""

    async def locations(self) -> list[DataLocation]:
        """Return the candidate data locations, best first."""
        ...

    async def probe(self, path: str) -> DataLocation:
        """Test a directory by writing a file and reading it back. The result has either `speed` or
        `problem` set."""
        ...

    async def why_unwatched(self, path: str) -> str:
        """Return why the disk of a probed directory gives no SMART result, or "" if it does."""
        ...

    async def set_up(self, plan: SetupPlan) -> ContinuedNode | None:
        """Write the configuration, start the node and assign its role in the layout.

        All listeners are open on return. Raises GarageLiteError, in which case nothing is running
        and the call can be retried.
        """
        ...

    async def resume(self) -> None:
        """Retry starting a node that is configured but not running."""
        ...

    async def abandon_node(self) -> None:
        """Move the node's configuration aside, and restart the wizard. Raises OSError.

        The data of a node that does not start is left in place. A running node is stopped, and its
        directories are set aside, so that a new node can use its disks.
        """
        ...

    async def release_disk(self, mount: str) -> bool:
        """Unmount a disk if the wizard has mounted it there. Raises Refused."""
        ...

    def has_job(self) -> bool: ...

    @property
    def failure(self) -> str:
        """Why the configured node is not running, or "" if it is running or none is configured."""
        ...

    @property
    def is_damaged(self) -> bool:
        """Whether `failure` is damaged metadata, which a repair may fix."""
        ...

    @property
    def jobs(self) -> OfflineJobs: ...

    @property
    def disk_jobs(self) -> DiskJobs: ...

    @property
    def old_data(self) -> OldData: ...

    @property
    def restorer(self) -> Restorer: ...

    @property
    def settings(self) -> MachineSettings: ...

    @property
    def hostname(self) -> str: ...

    @property
    def user_id(self) -> int:
        """The user that runs the program."""
        ...

    @property
    def s3_port(self) -> int: ...
