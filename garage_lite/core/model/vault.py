"""The lock that a vault adds to every version, and the longest retention that keys may set.

A vault is a bucket whose default retention counts from the moment at which a version stops being
current. This lock is derived for each decision and never stored, so nothing has to renew it.

    Bucket.documents["vault"]         = true
    Bucket.documents["vault-former"]  = [[period (ms), end (ms)], ...], oldest first
    Bucket.documents["max-retention"] = days
    attributes["written"]             = ms, in versions and delete markers of locked buckets

The vault's lifecycle rule or key makes a bucket with a default retention a vault. The first
document records that, so that their removal changes nothing. A period in compliance mode that is
shortened, removed or changed to governance mode is kept as a former period. It locks the versions
as if they had all been deleted at its end.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final, NamedTuple

from garage_lite.core.errors import AccessDenied, InvalidRetentionPeriod
from garage_lite.core.model.access.grants import Access
from garage_lite.core.model.access.presets import grants_of
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import DAY_MS
from garage_lite.core.model.object_lock.configuration import (
    YEARS_MAX,
    DefaultRetention,
    LockMode,
    days_of_years,
    default_retention,
    is_lock_enabled,
    with_lock,
)
from garage_lite.core.model.object_lock.retention import Retention, check_change
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.text.message import said

VAULT_RULE: Final = "garage-lite-vault"
"""The id of a vault's lifecycle rule."""
MAX_RETENTION: Final = "max-retention"
CLIENT_SKEW_MS: Final = 15 * 60_000
"""Tolerance for a date that a client has computed from its own clock."""
IS_VAULT: Final = "vault"
FORMER_PERIODS: Final = "vault-former"
_FORMER_MAX: Final = 8
_WRITTEN: Final = "written"


class VaultLock(NamedTuple):
    mode: LockMode
    period_ms: int
    ended_ms: int | None = None
    """When the vault stopped having this period, or None if it still has it."""

    def start_ms(self, noncurrent_ms: int | None) -> int | None:
        """Return when the period starts for a version that has been noncurrent since the given
        time. None stands for a current version, and for a period that has not started."""
        return min((ms for ms in (noncurrent_ms, self.ended_ms) if ms is not None), default=None)


def is_vault(bucket: Bucket) -> bool:
    if default_retention(bucket) is None:
        return False
    rules = (bucket.lifecycle.value or {}).get("rules", ())
    return (
        bool(bucket.documents.get(IS_VAULT))
        or any(rule.get("id") == VAULT_RULE for rule in rules)
        or any(grant.access is Access.VAULT for grant in grants_of(bucket))
    )


def former_locks(bucket: Bucket) -> list[VaultLock]:
    return [
        VaultLock(LockMode.COMPLIANCE, *each) for each in bucket.documents.get(FORMER_PERIODS) or ()
    ]


def vault_locks(bucket: Bucket) -> list[VaultLock]:
    """Return the locks that apply to every version with data. An ordinary bucket has none."""
    locks, default = former_locks(bucket), default_retention(bucket)
    if default is not None and is_vault(bucket):
        locks.append(VaultLock(default.mode, default.period_ms))
    return locks


def with_vault_recorded(bucket: Bucket, stamp: int) -> Bucket:
    """Return the bucket with the record that it is a vault, if it is one."""
    if bucket.documents.get(IS_VAULT) or not is_vault(bucket):
        return bucket
    return replace(bucket, documents=bucket.documents.set(IS_VAULT, True, stamp))


def with_default_retention(
    bucket: Bucket, default: DefaultRetention | None, stamp: int, now_ms: int
) -> Bucket:
    """Return the bucket with Object Lock and this default retention. None ends a vault."""
    old, documents = default_retention(bucket), bucket.documents
    if is_lock_enabled(bucket) and default == old:
        return with_vault_recorded(bucket, stamp)  # Its timestamp tells when it last changed.
    promised_ms = _compliance_ms(old)
    if _compliance_ms(default) < promised_ms and is_vault(bucket):
        former = _with_former(documents.get(FORMER_PERIODS) or [], promised_ms, now_ms)
        documents = documents.set(FORMER_PERIODS, former, stamp)
    if default is None and documents.get(IS_VAULT):
        documents = documents.set(IS_VAULT, None, stamp)
    changed = with_lock(replace(bucket, documents=documents), default, stamp)
    return with_vault_recorded(changed, stamp)


def _compliance_ms(default: DefaultRetention | None) -> int:
    return default.period_ms if default and default.mode is LockMode.COMPLIANCE else 0


def _with_former(former: list[list[int]], period_ms: int, now_ms: int) -> list[list[int]]:
    """Add a period. Those that it covers are dropped, and a full list only gets stricter."""
    kept = [each for each in former if each[0] > period_ms or each[1] > now_ms]
    if len(kept) >= _FORMER_MAX:
        kept[:2] = [[max(pair) for pair in zip(*kept[:2], strict=True)]]
    return [*kept, [period_ms, now_ms]]


def with_written(version: ObjectVersion, now_ms: int) -> ObjectVersion:
    """Return a new version with the time from which older versions count as noncurrent. Its
    `mtime_ms` can't serve, because an import or a wrong clock may put that in the past."""
    return version._replace(attributes=version.attributes.set(_WRITTEN, now_ms, 0))


def written_ms(version: ObjectVersion) -> int:
    return int(version.attributes.get(_WRITTEN) or version.mtime_ms)


def noncurrent_since_ms(version: ObjectVersion, successor: ObjectVersion) -> int:
    """Return when a version was replaced. That was not before it was written, whatever the clock
    showed that wrote its successor."""
    return max(written_ms(successor), int(version.attributes.get(_WRITTEN) or 0))


def strongest(retentions: list[Retention], now_ms: int) -> Retention | None:
    """Return the retention to report: the longest in compliance mode that is still in force, or
    else the longest."""

    def strength(one: Retention) -> tuple[bool, int]:
        return one.mode is LockMode.COMPLIANCE and one.until_ms > now_ms, one.until_ms

    return max(retentions, key=strength, default=None)


def check_not_weaker(
    shown: Retention | None, new: Retention | None, now_ms: int, *, bypass: bool
) -> None:
    """Raise ObjectLocked if `new` asks to weaken the retention that a vault reports. That would
    have no effect, and so must not seem to succeed."""
    tolerant = new and new._replace(until_ms=new.until_ms + CLIENT_SKEW_MS)
    check_change(shown, tolerant, now_ms, bypass=bypass)


def max_retention_days(bucket: Bucket) -> int | None:
    """Return for how long an access key may lock a version. A vault's days are its default."""
    days: int | None = bucket.documents.get(MAX_RETENTION)
    if days is None and (default := default_retention(bucket)) is not None and is_vault(bucket):
        return default.period_ms // DAY_MS
    return days


def check_max_days(days: int) -> None:
    if not 0 < days <= days_of_years(YEARS_MAX):
        raise InvalidRetentionPeriod(
            said(t"The maximum retention must be between 1 day and {YEARS_MAX} years.")
        )


def check_default(bucket: Bucket, default: DefaultRetention | None) -> None:
    """Raise InvalidRetentionPeriod if a default retention exceeds the owner's maximum."""
    days = bucket.documents.get(MAX_RETENTION)
    if default is not None and days is not None and default.period_ms > days * DAY_MS:
        raise InvalidRetentionPeriod(
            said(
                t"The default retention can't be longer than the maximum retention. In days, they"
                t" would be {default.period_ms // DAY_MS} and {days}."
            )
        )


def check_default_by_key(bucket: Bucket, default: DefaultRetention | None) -> None:
    """Raise AccessDenied if an access key may not set this default retention.

    A vault's days are also its maximum retention, and its mode decides whether the administrator
    can remove what a key wrote.
    """
    if is_vault(bucket) and default != default_retention(bucket):
        raise AccessDenied(
            "Access Denied. An access key can't change the days or the mode of a vault, or end it."
            " See `garage-lite bucket object-lock`."
        )
    if default is not None:
        check_max_retention(bucket, default.period_ms)


def check_max_retention(bucket: Bucket, period_ms: int) -> None:
    """Raise AccessDenied if a key may not lock a version for this long."""
    days = max_retention_days(bucket)
    if days is not None and period_ms > days * DAY_MS + CLIENT_SKEW_MS:
        raise AccessDenied(
            said(
                t"Access Denied. The bucket's owner has limited the days of a retention to {days}."
                t" See `garage-lite bucket max-retention`."
            )
        )
