"""The Object Lock headers of requests."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Final

from garage_lite.core.model.object_lock.configuration import LockMode, is_lock_enabled
from garage_lite.core.model.object_lock.retention import NO_LOCK, Retention, VersionLock
from garage_lite.core.store.objects.lock.changes import require_future, require_lock
from garage_lite.web.s3.auth.actions import BYPASS
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.permissions import allowed_options
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import LOCK_HEADERS
from garage_lite.web.s3.protocol.request import S3Request

MODE, UNTIL, LEGAL_HOLD = LOCK_HEADERS
BUCKET_LOCK: Final = "x-amz-bucket-object-lock-enabled"
HOLD_STATES: Final = {"ON": True, "OFF": False}
_DATE: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d{1,9})?(Z|[+-]\d\d:?\d\d)", re.ASCII)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def parse_date(text: str) -> int | None:
    """Return an ISO 8601 time with a zone in milliseconds, or None if it is invalid."""
    if not _DATE.fullmatch(text):
        return None
    try:
        return (datetime.fromisoformat(text).astimezone(UTC) - _EPOCH) // timedelta(milliseconds=1)
    except (ValueError, OverflowError):
        return None


def requested_lock(
    context: S3Context, request: S3Request, headers: Mapping[str, str]
) -> VersionLock:
    """Return the lock that the headers or form fields of a write ask for.

    Raises InvalidArgument, or NotAllowedHere if the bucket has no Object Lock.
    """
    mode, until, hold = headers.get(MODE), headers.get(UNTIL), headers.get(LEGAL_HOLD)
    if mode is None and until is None and hold is None:
        return NO_LOCK
    if mode is None and until is None and hold == "OFF" and not is_lock_enabled(request.bucket):
        return NO_LOCK
    require_lock(request.bucket)
    retention = None
    if mode is not None or until is not None:
        if mode is None or until is None:
            missing = MODE if mode is None else UNTIL
            raise _invalid(f"{UNTIL} and {MODE} must both be supplied", missing, "")
        if mode not in LockMode.__members__:
            raise _invalid("Unknown wormMode directive.", MODE, mode)
        if (until_ms := parse_date(until)) is None:
            raise _invalid(
                "The retain until date must be provided in ISO 8601 format", UNTIL, until
            )
        retention = Retention(LockMode(mode), until_ms)
        require_future(retention, context.clock.now_us() // 1000)
    if hold is not None and hold not in HOLD_STATES:
        raise _invalid("Legal Hold must be either of 'ON' or 'OFF'", LEGAL_HOLD, hold)
    return VersionLock(retention, None if hold is None else HOLD_STATES[hold])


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
