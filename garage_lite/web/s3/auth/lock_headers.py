"""The Object Lock headers of requests and responses, and the permissions that they need."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.object_lock.configuration import LockMode, is_lock_enabled
from garage_lite.core.model.object_lock.retention import NO_LOCK, Retention, VersionLock, lock_of
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.lock.changes import require_future, require_lock
from garage_lite.web.s3.auth.permissions import is_allowed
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

    Raises InvalidArgument, NotAllowedHere if the bucket has no Object Lock, or AccessDenied.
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
        require_action(request, "s3:PutObjectRetention")
    if hold is not None:
        if hold not in HOLD_STATES:
            raise _invalid("Legal Hold must be either of 'ON' or 'OFF'", LEGAL_HOLD, hold)
        require_action(request, "s3:PutObjectLegalHold")
    return VersionLock(retention, None if hold is None else HOLD_STATES[hold])


def require_action(request: S3Request, action: str) -> None:
    if not is_allowed(request, action, request.key):
        raise AccessDenied(f"Access Denied. This request needs the permission {action}.")


def may_bypass(request: S3Request, key: bytes) -> bool:
    """Return whether the request asks to bypass governance mode, and may do so for this key."""
    asked = (request.header("x-amz-bypass-governance-retention") or "").lower() == "true"
    return asked and is_allowed(request, "s3:BypassGovernanceRetention", key)


def creates_with_lock(request: S3Request) -> bool:
    """Return whether a CreateBucket asks for Object Lock. Raises InvalidArgument."""
    value = request.header(BUCKET_LOCK) or "false"
    if value.lower() not in ("true", "false"):
        raise _invalid(f"{BUCKET_LOCK} must be true or false.", BUCKET_LOCK, value)
    return value.lower() == "true"


def lock_headers(request: S3Request, version: ObjectVersion) -> list[tuple[str, str]]:
    """Return the response headers for the parts of a version's lock that the requester may read."""
    retention, hold = lock_of(version.attributes)
    headers = []
    if retention is not None and is_allowed(request, "s3:GetObjectRetention", request.key):
        headers += [(MODE, retention.mode.value), (UNTIL, retention.until_text)]
    if hold is not None and is_allowed(request, "s3:GetObjectLegalHold", request.key):
        headers.append((LEGAL_HOLD, "ON" if hold else "OFF"))
    return headers


def _invalid(message: str, name: str, value: str) -> S3Error:
    return S3Error("InvalidArgument", message, ("ArgumentName", name), ("ArgumentValue", value))
