"""The Object Lock headers of requests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.access.implied import BYPASS
from garage_lite.core.model.buckets import Permission
from garage_lite.core.model.object_lock.configuration import LockMode, is_lock_enabled
from garage_lite.core.model.object_lock.retention import NO_LOCK, Retention, VersionLock, parse_date
from garage_lite.core.model.vault import check_max_retention, max_retention_days
from garage_lite.core.store.objects.lock.changes import require_future, require_lock
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.permissions import allowed_options, permissions_of
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import LOCK_HEADERS
from garage_lite.web.s3.protocol.request import S3Request

MODE, UNTIL, LEGAL_HOLD = LOCK_HEADERS
BUCKET_LOCK: Final = "x-amz-bucket-object-lock-enabled"
HOLD_STATES: Final = {"ON": True, "OFF": False}


def requested_lock(
    context: S3Context, request: S3Request, headers: Mapping[str, str]
) -> VersionLock:
    """Return the lock that the headers or form fields of a write ask for.

    Raises InvalidArgument, AccessDenied, or NotAllowedHere if the bucket has no Object Lock.
    """
    mode = headers.get(MODE)
    until = headers.get(UNTIL)
    hold = headers.get(LEGAL_HOLD)
    sets_retention = mode is not None or until is not None
    if not sets_retention:
        if hold is None:
            return NO_LOCK
        if hold == "OFF" and not is_lock_enabled(request.bucket):
            return NO_LOCK  # This asks for no protection, so it doesn't need Object Lock.
    require_lock(request.bucket)
    retention = None
    if sets_retention:
        retention = _parse_retention(mode, until)
        require_future(retention, context.clock.now_ms())
    lock = VersionLock(retention, _parse_legal_hold(hold))
    check_limits(context, request, lock)
    return lock


def _parse_retention(mode: str | None, until: str | None) -> Retention:
    """Return the retention that the two headers describe. Raises InvalidArgument."""
    if mode is None or until is None:
        missing = MODE if mode is None else UNTIL
        raise _invalid(f"{UNTIL} and {MODE} must both be supplied", missing, "")
    if mode not in LockMode.__members__:
        raise _invalid("Unknown wormMode directive.", MODE, mode)
    until_ms = parse_date(until)
    if until_ms is None:
        raise _invalid("The retain until date must be provided in ISO 8601 format", UNTIL, until)
    return Retention(LockMode(mode), until_ms)


def _parse_legal_hold(hold: str | None) -> bool | None:
    """Return whether the hold is on, or None without the header. Raises InvalidArgument."""
    if hold is None:
        return None
    if hold not in HOLD_STATES:
        raise _invalid("Legal Hold must be either of 'ON' or 'OFF'", LEGAL_HOLD, hold)
    return HOLD_STATES[hold]


def check_limits(context: S3Context, request: S3Request, lock: VersionLock) -> None:
    """Raise AccessDenied if the lock could last longer than the bucket's maximum retention."""
    bucket = request.bucket
    if lock.retention is not None:
        check_max_retention(bucket, lock.retention.until_ms - context.clock.now_ms())
    # A legal hold has no end, so it would let any other key exceed the maximum.
    is_owner = permissions_of(request, bucket) & Permission.OWNER
    if lock.legal_hold and not is_owner and max_retention_days(bucket) is not None:
        raise AccessDenied(
            "Access Denied. In a bucket with a maximum retention, a legal hold needs the owner"
            " permission."
        )


def may_bypass(request: S3Request, facts: RequestFacts | None = None) -> bool:
    """Return whether the request asks to bypass governance mode, and may do so.

    `facts` name the target, if that is not the one in the URL.
    """
    asked = (request.header("x-amz-bypass-governance-retention") or "").lower() == "true"
    return asked and BYPASS in allowed_options(facts or RequestFacts(request))


def creates_with_lock(request: S3Request) -> bool:
    """Return whether a CreateBucket asks for Object Lock. Raises InvalidArgument."""
    value = request.header(BUCKET_LOCK) or "false"
    if value.lower() not in ("true", "false"):
        raise _invalid(f"{BUCKET_LOCK} must be true or false.", BUCKET_LOCK, value)
    return value.lower() == "true"


def _invalid(message: str, name: str, value: str) -> S3Error:
    return S3Error("InvalidArgument", message, ("ArgumentName", name), ("ArgumentValue", value))
