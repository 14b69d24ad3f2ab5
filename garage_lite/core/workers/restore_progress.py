"""What a restore has done so far, from versions or from a backup, and what it tells the alerts."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum

from garage_lite.core.model.authors import Period
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.store.restore_plan import (
    Missed,
    Placement,
    Wanted,
)
from garage_lite.core.store.undo_plan import Day, UndoFacts, add_days
from garage_lite.core.store.versions.placing import Place
from garage_lite.core.store.versions.undo_check import undo_facts
from garage_lite.core.workers.bucket_jobs import BucketJob
lazy from garage_lite.core.store.restore_checks import (
    LINK_WARNING,
    RESTART_WARNING,
    RestorePoint,
)


class Phase(StrEnum):
    FOLDER = "folder"
    BUCKET = "bucket"
    """A file may have left the folder before it was lost, so all other keys are read too."""
    REMOVING = "removing"
    """Delete markers come last, so that on a full disk they can't take the room of the copies."""
    BACKUP = "backup"


@dataclass(slots=True)
class RestoreProgress:
    """Keys are in hex."""

    phase: Phase = Phase.FOLDER
    page_after: str = ""
    """The key after which the present page of this phase begins."""
    last_begun: str = ""
    unfinished: list[str] = field(default_factory=list)
    """The keys up to `last_begun` that are not done."""
    scanned: int = 0
    expected: int = 0
    has_added_files: bool = False
    facts: UndoFacts | None = None
    """An Undo has these, and the fields below."""
    days: list[tuple[int, Day]] = field(default_factory=list)
    files_back: int = 0
    """The lost files that it has restored, or has found to be back."""
    has_hidden_files: bool = False
    """Whether it has left out files that its principal may not list."""

    def begin(self, phase: Phase) -> None:
        self.phase = phase
        self.page_after = self.last_begun = ""

    def is_done(self, key: bytes) -> bool:
        return key.hex() <= self.last_begun and key.hex() not in self.unfinished

    def add_days(self, days: dict[int, Day]) -> None:
        if days:
            total = dict(self.days)
            add_days(total, days)
            self.days = sorted(total.items())

    @property
    def earlier(self) -> int:
        """The changes before an Undo's time that the owner has not decided about."""
        return sum(day.undecided for _, day in self.days)


def new_undo(job: BucketJob, bucket: Bucket, author: str, utc_offset_ms: int) -> RestoreProgress:
    changes = job.services.objects.storage.mass_changes
    facts = undo_facts(changes, bucket, author, job.report.started_ms)
    facts.utc_offset_ms = utc_offset_ms
    return RestoreProgress(Phase.BUCKET, facts=facts)


def count_restored(job: BucketJob, progress: RestoreProgress, wanted: Wanted, place: Place) -> None:
    size = wanted.version.size
    job.count_restored(place.key, size, replaces=place.placement is Placement.REPLACE)
    if place.placement is Placement.BESIDE:
        job.tally("beside").add(place.key, size)
    if wanted.is_unattributed:
        job.tally("unattributed").add(place.key, size)
    progress.files_back += 1
    if not job.is_preview:
        job.services.objects.storage.mass_changes.note_restored(job.report.bucket_id, wanted.path)


async def announce_undo(job: BucketJob, point: RestorePoint) -> None:
    """Record that the owner takes the author's writes for damage, so that no Undo restores them."""
    if point.author is not None and not job.is_preview:
        period = Period(point.author, point.to_ms, job.report.started_ms)
        await job.services.objects.storage.mass_changes.note_undo(job.report.bucket_id, period)


async def settle_alerts(job: BucketJob, point: RestorePoint, progress: RestoreProgress) -> None:
    """Tell the author's alerts of an Undo that has ended, unless it may have left a file out."""
    report = job.report
    has_missed = any(tally.count for name, tally in report.tallies.items() if name in [*Missed])
    has_doubts = any(each not in (LINK_WARNING, RESTART_WARNING) for each in report.warnings)
    is_doubtful = has_missed or report.failed or has_doubts or progress.has_hidden_files
    if point.author is None or job.is_preview or is_doubtful:
        return
    await job.services.objects.storage.mass_changes.undo_finished(
        report.bucket_id,
        Period(point.author, point.to_ms, report.started_ms),
        files_back=progress.files_back,
        has_earlier=progress.earlier > 0,
    )
