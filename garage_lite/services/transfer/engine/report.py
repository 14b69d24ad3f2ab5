"""The progress and the outcome of a transfer, in bounded memory. Pure."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.core.records import stored
from garage_lite.core.text.message import shortened
lazy from garage_lite.web.admin.api.imports import TransferCounts

FAILURES_MAX: Final = 100
NOTES_MAX: Final = 100
_TEXT_CHARS_MAX: Final = 1024
_OBJECT_COST_BYTES: Final = 64 * 1024
"""For the estimate, the requests for one object take as long as this many bytes."""
_WINDOW_SAMPLES: Final = 60
_SAMPLE_MS: Final = 1000


@dataclass(slots=True)
class Counts:
    """The keys of one bucket by outcome. A key counts once, however many versions it has."""

    copied: int = 0
    copied_bytes: int = 0
    unchanged: int = 0
    conflicts: int = 0
    """Keys that were not copied because the destination's object must not be replaced."""
    failed: int = 0
    gone: int = 0
    """Keys that the source deleted after it had listed them."""
    deleted: int = 0
    done_bytes: int = 0
    """The size of the keys above, plus what has arrived of those in progress."""
    total: int | None = None
    """The keys in the source, or None until they have been counted."""
    total_bytes: int | None = None

    @property
    def done(self) -> int:
        return self.copied + self.unchanged + self.conflicts + self.failed + self.gone

    def progress_text(self) -> str:
        return f"{self.done}/{'?' if self.total is None else self.total}"

    def to_json(self) -> TransferCounts:
        return {
            "copied": self.copied,
            "copiedBytes": self.copied_bytes,
            "unchanged": self.unchanged,
            "conflicts": self.conflicts,
            "failed": self.failed,
            "gone": self.gone,
            "deleted": self.deleted,
            "done": self.done,
            "doneBytes": self.done_bytes,
            "total": self.total,
            "totalBytes": self.total_bytes,
        }


@dataclass(slots=True)
class KeyMessage:
    """A failure of one key, or a note with the first key that it applies to."""

    bucket: str
    key: str
    message: str
    count: int = 1


@stored("buckets failures notes transferred_bytes", transient="retrying")
@dataclass(slots=True)
class Report:
    buckets: dict[str, Counts] = field(default_factory=dict)
    failures: list[KeyMessage] = field(default_factory=list)
    """The first FAILURES_MAX failures and conflicts."""
    notes: list[KeyMessage] = field(default_factory=list)
    """The first NOTES_MAX different notes."""
    transferred_bytes: int = 0
    """Includes the attempts that failed."""
    retrying: str | None = None
    """The latest temporary error, until something succeeds."""
    retryable: list[str] = field(default_factory=list)
    """The buckets with a failure that may not happen again. "" stands for the whole transfer."""

    def counts(self, bucket: str) -> Counts:
        return self.buckets.setdefault(bucket, Counts())

    def add_failure(self, bucket: str, key: str, message: str) -> None:
        if len(self.failures) < FAILURES_MAX:
            self.failures.append(KeyMessage(bucket, report_text(key), report_text(message)))

    def add_note(self, bucket: str, key: str, message: str) -> None:
        message = report_text(message)
        same = [note for note in self.notes if note.message == message]
        known = next((note for note in same if note.bucket == bucket), None)
        if known is None and same and len(self.notes) >= NOTES_MAX // 2:
            known = same[-1]  # The remaining room is for messages that no bucket has had.
        if known is not None:
            known.count += 1
        elif len(self.notes) < NOTES_MAX:
            self.notes.append(KeyMessage(bucket, report_text(key), message))

    def mark_retryable(self, bucket: str = "") -> None:
        if bucket not in self.retryable:
            self.retryable.append(bucket)

    def start_over(self, bucket: str) -> None:
        """Forget what another pass over the bucket will find again. What was copied stays."""
        old = self.counts(bucket)
        self.buckets[bucket] = Counts(
            old.copied,
            old.copied_bytes,
            deleted=old.deleted,
            total=old.total,
            total_bytes=old.total_bytes,
        )
        self.failures = [each for each in self.failures if each.bucket != bucket]
        self.retryable = [each for each in self.retryable if each != bucket]

    def sum(self) -> Counts:
        """Return the counts of all buckets. The totals are None while any bucket's are."""
        summed: dict[str, Any] = {}
        for name in Counts.__slots__:
            values = [getattr(counts, name) for counts in self.buckets.values()]
            summed[name] = None if None in values else sum(values)
        return Counts(**summed)


def report_text(text: str) -> str:
    """Shorten a source's text, and replace what is not Unicode."""
    short = shortened(text, _TEXT_CHARS_MAX)
    return short if short.isprintable() else short.encode(errors="replace").decode()


class Estimate:
    """The speed and the time left, from the progress of the last minute."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, int, int]] = deque(maxlen=_WINDOW_SAMPLES)
        self.bytes_per_second: int | None = None
        self.seconds_left: int | None = None
        """None until the source has been counted, and while nothing advances."""

    def update(self, report: Report, now_ms: int) -> None:
        """Call this about once a second, with a monotonic time."""
        if self._samples and now_ms - self._samples[-1][0] < _SAMPLE_MS // 2:
            return
        counts = report.sum()
        # Unchanged keys cost no transfer, so their size must not count as speed.
        work = report.transferred_bytes + counts.done * _OBJECT_COST_BYTES
        self._samples.append((now_ms, report.transferred_bytes, work))
        then_ms, bytes_then, work_then = self._samples[0]
        if now_ms == then_ms:
            return
        self.bytes_per_second = (report.transferred_bytes - bytes_then) * 1000 // (now_ms - then_ms)
        self.seconds_left = None
        if counts.total is not None and counts.total_bytes is not None and work > work_then:
            left = max(0, counts.total_bytes - counts.done_bytes)
            left += max(0, counts.total - counts.done) * _OBJECT_COST_BYTES
            self.seconds_left = -(-left * (now_ms - then_ms) // ((work - work_then) * 1000))
