"""The replacement or removal of a disk, as appliance/disk_job.py runs it, and how it ends."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field
from enum import StrEnum
from typing import Any, Final, Protocol

from garage_lite.core.errors import DataDirError
from garage_lite.core.records import pack, stored, unpack
from garage_lite.core.text.message import restored, template_json
from garage_lite.core.workers.runtime.job import JobState
lazy from garage_lite.web.admin.api import disks

type Report = disks.DiskJob
"""Reading a stored record evaluates its annotations. The alias keeps the module unloaded."""

LOSS_NOTE_NAME: Final = "garage-lite-incomplete-copy"
"""The file in which the command line keeps `DiskJob.lost`, beside metadata that it has copied."""


class DoubtfulTarget(DataDirError):
    """The new folder is probably the wrong one, but the owner may insist on it."""


@dataclass(frozen=True, slots=True)
class DiskPlan:
    """What the replacement or removal of one disk involves."""

    disk: str
    """The old disk's mount point, or else the directory that is given up."""
    data: str = ""
    """The data directory to empty, if the disk has one."""
    target: str = ""
    """The data directory that receives the blocks, or "" for all the others."""
    metadata: str = ""
    new_metadata: str = ""
    """Both are "" unless the metadata moves."""
    others: dict[str, str] = field(default_factory=dict)
    """The new paths of the other files and folders on the disk that garage.toml names."""
    is_whole_disk: bool = False
    """Whether the node then has nothing left on the file system at `disk`."""
    is_missing: bool = False
    """Whether the data directory is missing or hangs, so that nothing can be read from it."""

    @property
    def verb(self) -> str:
        return "Replacing" if self.target else "Removing"


@dataclass(frozen=True, slots=True)
class Rollback:
    """What it takes to run on the old metadata again."""

    metadata: str
    new_metadata: str
    settings: list[tuple[str, str, Any]]
    """The section, name and earlier value of each setting that the job changes."""


class DiskStep(StrEnum):
    PREPARE = "prepare"
    EMPTY = "empty"
    RELEASE = "release"


@stored("state", transient="failure_code needs_consent")
@dataclass(slots=True)
class DiskJob:
    plan: DiskPlan
    step: DiskStep
    state: JobState = JobState.RUNNING
    id: str = ""
    """Identifies a request of the command line."""
    is_gone: bool = False
    """Whether the owner has confirmed that a disk which can't be read is given up."""
    accepts_loss: bool = False
    """Whether the owner has confirmed that metadata which can't be read is given up."""
    is_canceled: bool = False
    percent: int | None = None
    """How much of the metadata is copied."""
    awaited: str = ""
    """A path whose disk is not mounted yet."""
    unreadable: list[str] = field(default_factory=list)
    """The copies of metadata files whose originals could not be read completely."""
    lost: list[str] = field(default_factory=list)
    """The originals that could not be repaired either."""
    rollback: Rollback | None = None
    has_gone_back: bool = False
    refusal: str = ""
    """Why the command line's last request to go back has failed."""
    unmarked: dict[str, str] = field(default_factory=dict)
    """The new paths by the old ones, for moved metadata that is not marked as out of date yet."""
    is_emptying: bool = False
    """Whether the node has been asked to empty the directory."""
    report: Report | None = None
    """The node's latest report of that, from GetDiskJobs."""
    failure: str = ""
    backups: list[str] = field(default_factory=list)
    """The folders of scheduled backups that remain on the old disk."""
    is_unmounted: bool = False
    is_seen: bool = False

    @property
    def is_running(self) -> bool:
        return self.state is JobState.RUNNING

    @property
    def needs_consent(self) -> bool:
        """Whether it has failed because the owner has not accepted a loss of metadata."""
        return getattr(self.failure, "code", None) == "replace.incomplete"

    @property
    def can_go_back(self) -> bool:
        """Once the owner has closed the report of a finished job, the old disk counts as gone."""
        return self.rollback is not None and not (self.is_seen and self.state is JobState.FINISHED)

    @property
    def ending(self) -> list[tuple[str, str]]:
        """The last sentences about the job, in the console and from the command. Each is a key of
        locales/*/replace.json and its path."""
        disk, report = self.plan.disk, self.report
        if self.has_gone_back:
            return [("replace.gone_back", disk)]
        if self.state is not JobState.FINISHED:
            canceled = [("replace.canceled", disk)] if self.state is JobState.CANCELED else []
            return [] if self.is_running else [*canceled, ("replace.kept", disk)]
        used = dict.fromkeys(self.backups, "backup")
        if report is not None and not self.is_unmounted:
            used |= {each["path"]: each["role"] for each in report["stillUsed"]}
        found = [("replace.unused", self.plan.data or disk)]
        found += [(f"replace.holds_{role}", path) for path, role in used.items()]
        is_gone = self.is_gone if report is None else report["gone"]
        if self.lost or (report is not None and report["error"]):
            found.append(("replace.keep", disk))
        elif self.plan.is_whole_disk and not (used or is_gone):
            found.append(("replace.unplug" if self.is_unmounted else "replace.unmount", disk))
        return found

    @property
    def can_unplug(self) -> bool:
        return any(key in ("replace.unplug", "replace.unmount") for key, _ in self.ending)

    def as_json(self) -> dict[str, Any]:
        """Return the job for the console, with what translates its failure."""
        derived = {"needs_consent": self.needs_consent, "ending": self.ending}
        return asdict(self) | derived | {"failure_code": template_json(self.failure)}

    def pack(self) -> dict[str, Any]:
        """Return the stored form, which has the code of the failure under a key of its own."""
        return {**pack(self), "failure_code": template_json(self.failure)}

    @classmethod
    def from_stored(cls, document: Any) -> DiskJob:
        """Raises ValueError."""
        job = unpack(cls, document)
        job.failure = restored(job.failure, document.get("failure_code"))
        return job


class DiskJobs(Protocol):
    """Runs one job at a time. Methods raise GarageLiteError or OSError, and then change nothing."""

    job: DiskJob | None

    @property
    def uses_files(self) -> bool:
        """Whether the job keeps the node from running."""
        ...

    async def describe(self, old: str) -> DiskPlan:
        """Return what the disk at `old`, by default that of the metadata, holds."""
        ...

    async def plan(self, old: str, new: str = "") -> DiskPlan:
        """Plan to replace that disk by the folder `new`, or without `new` to remove it."""
        ...

    async def check_old_disk(self, plan: DiskPlan, *, is_gone: bool) -> None:
        """Make those checks of `request` that need no new disk."""
        ...

    async def create_folder(self, path: str) -> None: ...

    async def request(
        self,
        plan: DiskPlan,
        *,
        is_gone: bool = False,
        accepts_loss: bool = False,
        force: bool = False,
    ) -> DiskJob:
        """Check a plan and begin its job. With `force`, this raises no DoubtfulTarget."""
        ...

    async def go_back(self) -> None:
        """End the job, and start the node on the metadata that it had before the move."""
        ...

    async def cancel(self) -> None: ...

    async def dismiss(self) -> None:
        """Note that the owner has seen the outcome."""
        ...
