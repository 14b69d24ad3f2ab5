"""The Object Lock configuration of a bucket.

    Bucket.documents["object-lock"] = {}                            enabled
                                    | {"mode": M, "days": N}        with a default retention
                                    | {"mode": M, "years": N}

The document is never removed. Before it is written, the bucket's versioning is enabled with a
timestamp that no other change can exceed (`PERMANENT_VERSIONING`). A concurrent suspension thus
loses every merge, and replicas reject all writes that are based on an earlier state.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from enum import Enum
from typing import Any, Final

from garage_lite.core.crdt import Lww
from garage_lite.core.errors import InvalidRetentionPeriod
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.text.message import said

DOCUMENT: Final = "object-lock"
PERMANENT_VERSIONING: Final = Lww(1 << 62, int(Versioning.ENABLED))
YEARS_MAX: Final = 100
DAYS_MAX: Final = 36_500
_DAY_MS: Final = 86_400_000


class LockMode(Enum):
    GOVERNANCE = "GOVERNANCE"
    """A caller with the bypass permission may shorten the retention or delete the version."""
    COMPLIANCE = "COMPLIANCE"
    """Nobody may."""


@dataclass(frozen=True, slots=True)
class DefaultRetention:
    """The retention of new versions that specify none. Raises InvalidRetentionPeriod."""

    mode: LockMode
    days: int | None = None
    years: int | None = None

    def __post_init__(self) -> None:
        if (self.days is None) == (self.years is None):
            raise InvalidRetentionPeriod("A default retention needs either days or years.")
        if not 0 < (self.days or 0) <= DAYS_MAX and not 0 < (self.years or 0) <= YEARS_MAX:
            raise InvalidRetentionPeriod(
                said(
                    t"The default retention must be 1 to {DAYS_MAX} days or 1 to {YEARS_MAX} years."
                )
            )

    @property
    def period_ms(self) -> int:
        return (self.days or days_of_years(self.years or 0)) * _DAY_MS


def days_of_years(years: int) -> int:
    """Return 365.25 days for each year, rounded up."""
    return -(-years * 1461 // 4)


def is_lock_enabled(bucket: Bucket) -> bool:
    return bucket.documents.get(DOCUMENT) is not None


def may_hold_locks(bucket: Bucket) -> bool:
    """Return whether the lock is enabled or being enabled, so that removals must check for it."""
    return is_permanent(bucket.versioning)


def is_permanent(versioning: Lww[int]) -> bool:
    return versioning.timestamp_us >= PERMANENT_VERSIONING.timestamp_us


def default_retention(bucket: Bucket) -> DefaultRetention | None:
    return retention_in(bucket.documents.get(DOCUMENT))


def retention_in(document: dict[str, Any] | None) -> DefaultRetention | None:
    if not document:
        return None
    return DefaultRetention(LockMode(document["mode"]), document.get("days"), document.get("years"))


def lock_document(default: DefaultRetention | None) -> dict[str, Any]:
    if default is None:
        return {}
    period = {"days": default.days} if default.days else {"years": default.years}
    return dict(sorted({"mode": default.mode.value, **period}.items()))


def with_lock(bucket: Bucket, default: DefaultRetention | None, stamp: int) -> Bucket:
    """Return the bucket with the lock enabled and the given default retention."""
    return replace(
        bucket,
        versioning=bucket.versioning.merge(PERMANENT_VERSIONING),
        documents=bucket.documents.set(DOCUMENT, lock_document(default), stamp),
    )
