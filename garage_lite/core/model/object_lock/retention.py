"""The retention and the legal hold of a version, and the changes that they forbid.

    attributes["retention"]  = [1 governance | 2 compliance, retain until (ms)] | nil
    attributes["legal-hold"] = true | false
    attributes["released"]   = true, in the removal of a version whose lock was checked

Their timestamps count the changes, starting at 0, and only a compare-and-set raises them. A plain
write of the version, such as a change of its tags, carries an equal or lower count and therefore
changes neither. No clock takes part in that order.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import LwwMap
from garage_lite.core.errors import ObjectLocked
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.text.message import said

RETENTION: Final = "retention"
LEGAL_HOLD: Final = "legal-hold"
RELEASED: Final = "released"
_MODES: Final = {1: LockMode.GOVERNANCE, 2: LockMode.COMPLIANCE}
_CODES: Final = {mode: code for code, mode in _MODES.items()}
_DATE: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:?\d\d)", re.ASCII)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)

Attributes = LwwMap[Any]


class Retention(NamedTuple):
    mode: LockMode
    until_ms: int

    @property
    def until_text(self) -> str:
        """The date in ISO 8601, as S3 writes it."""
        moment = _EPOCH + timedelta(milliseconds=self.until_ms)
        return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


class VersionLock(NamedTuple):
    """The lock state of a version. None means that the setting was never made, or was removed."""

    retention: Retention | None = None
    legal_hold: bool | None = None


NO_LOCK: Final = VersionLock()


def parse_date(text: str) -> int | None:
    """Return an ISO 8601 time with a zone in milliseconds, or None if it is invalid."""
    if not _DATE.fullmatch(text):
        return None
    try:
        return (datetime.fromisoformat(text).astimezone(UTC) - _EPOCH) // timedelta(milliseconds=1)
    except ValueError, OverflowError:
        return None


def lock_of(attributes: Attributes) -> VersionLock:
    stored = attributes.get(RETENTION)
    retention = None if stored is None else Retention(_MODES[stored[0]], stored[1])
    return VersionLock(retention, attributes.get(LEGAL_HOLD))


def with_retention(attributes: Attributes, retention: Retention | None) -> Attributes:
    stored = None if retention is None else [_CODES[retention.mode], retention.until_ms]
    return attributes.set(RETENTION, stored, int(RETENTION not in attributes.entries))


def with_legal_hold(attributes: Attributes, is_on: bool) -> Attributes:
    return attributes.set(LEGAL_HOLD, is_on, int(LEGAL_HOLD not in attributes.entries))


def with_initial_lock(attributes: Attributes, lock: VersionLock) -> Attributes:
    """Return the attributes of a new version with the given lock. Any later change wins over it."""
    if lock.retention is not None:
        stored = [_CODES[lock.retention.mode], lock.retention.until_ms]
        attributes = attributes.set(RETENTION, stored, 0)
    if lock.legal_hold is not None:
        attributes = attributes.set(LEGAL_HOLD, lock.legal_hold, 0)
    return attributes


def with_default(attributes: Attributes, default: DefaultRetention, now_ms: int) -> Attributes:
    """Return the attributes of a new version with the default retention, unless it has its own."""
    if RETENTION in attributes.entries:
        return attributes
    retention = Retention(default.mode, now_ms + default.period_ms)
    return with_initial_lock(attributes, VersionLock(retention))


def as_released(attributes: Attributes) -> Attributes:
    """Return the attributes for a removal that was checked against the version's lock."""
    return attributes.set(RELEASED, True, 0)


def ignores_removal(attributes: Attributes) -> bool:
    """Return whether the version has ever had a lock, and no removal was checked against it.

    An unchecked removal can only be in rows that a release up to 0.4.0 stored: a failed one from
    before the lock, or one by a node without Object Lock.
    """
    names = attributes.entries
    return RELEASED not in names and (RETENTION in names or LEGAL_HOLD in names)


def check_removal(lock: VersionLock, now_ms: int, *, bypass: bool) -> None:
    """Raise ObjectLocked unless a version with this lock may be deleted permanently."""
    if lock.legal_hold:
        raise ObjectLocked("Access Denied because the version is under a legal hold.")
    check_change(lock.retention, None, now_ms, bypass=bypass)


def check_change(
    old: Retention | None, new: Retention | None, now_ms: int, *, bypass: bool
) -> None:
    """Raise ObjectLocked unless the retention `old` may be replaced by `new`.

    Until it expires, a retention can only be extended in the same mode. `bypass` lifts that rule
    for governance mode.
    """
    if old is None or old.until_ms <= now_ms or (bypass and old.mode is LockMode.GOVERNANCE):
        return
    if new is None or new.mode is not old.mode or new.until_ms < old.until_ms:
        raise ObjectLocked(
            said(
                t"Access Denied because the version is protected by Object Lock in"
                t" {old.mode.value.lower():message} mode until {old.until_text}."
            )
        )
