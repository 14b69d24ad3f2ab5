"""The settings and the saved state of an import. Its credentials are kept apart. Pure."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.model.key_folders import common_folder
from garage_lite.core.records import stored
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.transfer.engine.report import Report, report_text
from garage_lite.services.transfer.takeover.notes import Kind

BUCKETS_MAX: Final = 1000
SETTINGS_CHARS_MAX: Final = 256 * 1024
"""The notes about the settings of all buckets."""
CAUSES_MAX: Final = 40
PLACES_MAX: Final = 20
_KNOWN_FORMATS: Final = (1, 2, 3)
"""They mean the same. Releases up to 0.6.0 stored 2 and 3 for imports with certain options."""
LEFT_DELETED: Final = "import.left_deleted"
"""The code of the note about set-aside files whose names the cluster has deleted since."""


@dataclass(frozen=True, slots=True)
class ImportOptions:
    versions: bool = False
    """Copy all versions and delete markers."""
    overwrite: bool = False
    """Replace objects that were not imported from this source."""
    ignore_etags: bool = False
    """Copy an object even if its content does not match its ETag."""
    recheck: bool = False
    """Compare the tags and locks of unchanged objects, which listings do not show."""
    keep_both: bool = False
    """Give a file a number if a different one has its name."""
    check: bool = False
    """Write nothing, and report the files that differ or are missing."""
    separate: bool = False
    """Copy set-aside files into a private bucket, even if their own still exists."""

    @property
    def goes_by_content(self) -> bool:
        """Whether a file counts as present by its content, whatever its date or added number."""
        return self.check or self.keep_both


@dataclass(frozen=True, slots=True)
class SourceAccess:
    """How to reach the source. It is saved only while the import runs."""

    url: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    region: str = ""
    ca_pem: str = field(default="", repr=False)
    admin_url: str = ""
    """Garage's Admin API, or empty."""
    admin_token: str = field(default="", repr=False)
    session_token: str = field(default="", repr=False)


@dataclass(frozen=True, slots=True)
class Credentials:
    id: str
    """That of the running import."""
    access: SourceAccess


@dataclass(frozen=True, slots=True)
class FolderAccess:
    """How to reach a folder: by its reader's secret, or by the id of a disk's volume. Set-aside
    rows need neither."""

    origin: str
    prefix: str = ""
    """Empty, or the folder in the bucket with a final slash."""
    secret: str = field(default="", repr=False, compare=False)
    volume: str = ""


@dataclass(frozen=True, slots=True)
class FolderCredentials:
    """Saved in place of `Credentials`."""

    id: str
    folder: FolderAccess


@stored("state")
@dataclass(slots=True)
class BucketRecord:
    name: str
    state: JobState = JobState.WAITING
    error: str | None = None
    notes: list[tuple[str, str]] = field(default_factory=list)
    """The kind and the message of each note about the bucket's settings."""


@dataclass(slots=True)
class Cause:
    bucket: str
    message: str
    is_change: bool
    places: dict[str, int] = field(default_factory=dict, compare=False)
    """Counts by key while there are few, and then by folder. "FOLDER/..." includes subfolders."""

    def add(self, key: str) -> None:
        places = Counter(self.places)
        trees = (each for each in places if each == _folder(each) + "...")
        if places.total() == PLACES_MAX:
            places = Counter(map(_folder, places.elements()))
        if places.total() >= PLACES_MAX:
            key = next((each for each in trees if key.startswith(_folder(each))), _folder(key))
        places[key] += 1
        if len(places) > PLACES_MAX:
            shared = (common_folder(*pair) for pair in pairwise(sorted(places)))
            top = max(shared, key=lambda folder: folder.count("/"))
            places[f"{top}..."] = sum(places.pop(one) for one in [*places] if one.startswith(top))
        self.places = dict(places.most_common())


def _folder(key: str) -> str:
    return key[: key.rfind("/") + 1]


@stored("state report format")
@dataclass(slots=True)
class ImportRecord:
    id: str
    url: str
    admin_url: str
    options: ImportOptions
    is_whole_source: bool
    """Whether the user named no buckets."""
    buckets: list[BucketRecord]
    started_ms: int
    ended_ms: int | None = None
    state: JobState = JobState.RUNNING
    """FINISHED means that every key was examined. The counts say whether all were copied."""
    error: str | None = None
    report: Report = field(default_factory=Report)
    key_notes: list[tuple[str, str]] = field(default_factory=list)
    """Like `BucketRecord.notes`, about Garage's access keys."""
    format: int = 1
    """A later release raises it for an import that this one must not resume."""
    causes: list[Cause] = field(default_factory=list)
    list_bytes: dict[str, int] = field(default_factory=dict)
    confirmation: Confirmation | None = None
    """None until the import has begun."""
    set_aside: str = ""
    """The name of the set-aside rows that are the source. The job then fills in `buckets`."""

    def __post_init__(self) -> None:
        if self.format not in _KNOWN_FORMATS:
            raise ValueError("it has a newer format")

    def count_cause(self, bucket: str, key: str, why: str, *, is_change: bool = False) -> None:
        if (cause := Cause(bucket, report_text(why), is_change)) not in self.causes:
            self.causes = [*self.causes, cause][:CAUSES_MAX]
        if cause in self.causes:
            self.causes[self.causes.index(cause)].add(report_text(key))

    def set_notes(self, bucket: BucketRecord, notes: list[tuple[str, str]]) -> None:
        """Replace a bucket's notes. If the report is full, keep only whether it is public."""
        others = (text for one in self.buckets if one is not bucket for _, text in one.notes)
        if notes and sum(map(len, others)) > SETTINGS_CHARS_MAX:
            notes = [(kind, "The bucket is public.") for kind, _ in notes if kind == Kind.PUBLIC]
            notes.append(
                (
                    Kind.WARNING.value,
                    "The report is full. Import this bucket separately to see its notes.",
                )
            )
        bucket.notes = notes

    def has_settings_of(self, other: ImportRecord) -> bool:
        def settings(record: ImportRecord) -> object:
            names = record.set_aside or {bucket.name for bucket in record.buckets}
            return record.url, record.admin_url, record.options, record.is_whole_source, names

        return settings(self) == settings(other)

    def end(self, state: JobState, now_ms: int, error: str | None = None) -> None:
        self.state, self.ended_ms, self.error = state, now_ms, error
        self.report.retrying = None
        for bucket in self.buckets:
            if bucket.state is JobState.RUNNING:
                bucket.state = state

    @property
    def is_complete(self) -> bool:
        """Whether every object of every bucket is here."""
        counts = self.report.sum()
        return self.state is JobState.FINISHED and not (counts.failed or counts.conflicts)

    @property
    def is_retryable(self) -> bool:
        """Whether the same import may copy more although the owner changes nothing."""
        return self.state is JobState.CANCELED or bool(self.report.retryable)
