"""Getting and setting the retention and the legal hold of a version."""

from __future__ import annotations

from garage_lite.core.model.object_lock.retention import Retention, VersionLock, parse_date
from garage_lite.core.model.vault import (
    check_not_weaker,
    former_locks,
    is_vault,
)
from garage_lite.core.store.objects.lock.changes import require_lock
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.lock_headers import HOLD_STATES, check_limits, may_bypass
from garage_lite.web.s3.documents.object_lock import BYTES_MAX, read_mode
from garage_lite.web.s3.handlers.object_access import addressed_version, authorize_target
from garage_lite.web.s3.protocol.config_xml import (
    check_children,
    read_body,
    text,
    tree_xml,
)
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import malformed_xml, parse_body, xml_response


async def get_retention(context: S3Context, request: S3Request) -> HttpResponse:
    retention = (await _lock(context, request)).retention
    if retention is None:
        raise _not_set()
    tree = {"Mode": retention.mode.value, "RetainUntilDate": retention.until_text}
    return xml_response("Retention", tree_xml(tree))


async def put_retention(context: S3Context, request: S3Request) -> HttpResponse:
    """Set the retention of a version. An empty document removes it."""
    require_lock(request.bucket)
    root = parse_body(await read_body(request, BYTES_MAX), "Retention")
    check_children(root, ("Mode", "RetainUntilDate"))
    retention = None
    if root.children:
        until_ms = parse_date(text(root, "RetainUntilDate") or "")
        if until_ms is None:
            raise malformed_xml()
        retention = Retention(read_mode(root), until_ms)
    elif root.text.strip():
        raise malformed_xml()
    bypass = may_bypass(request, await _authorize(context, request, VersionLock(retention)))
    if is_vault(request.bucket) or former_locks(request.bucket):
        shown, now_ms = (await _lock(context, request)).retention, context.clock.now_ms()
        check_not_weaker(shown, retention, now_ms, bypass=bypass)
    with addressed_version(request) as version_id:
        await context.objects.set_retention(
            request.bucket, request.key, version_id, retention, bypass=bypass
        )
    return HttpResponse()


async def get_legal_hold(context: S3Context, request: S3Request) -> HttpResponse:
    hold = (await _lock(context, request)).legal_hold
    if hold is None:
        raise _not_set()
    return xml_response("LegalHold", tree_xml({"Status": "ON" if hold else "OFF"}))


async def put_legal_hold(context: S3Context, request: S3Request) -> HttpResponse:
    require_lock(request.bucket)
    root = parse_body(await read_body(request, BYTES_MAX), "LegalHold", "ObjectLockLegalHold")
    check_children(root, ("Status",))
    is_on = HOLD_STATES.get(text(root, "Status") or "")
    if is_on is None:
        raise malformed_xml()
    await _authorize(context, request, VersionLock(legal_hold=is_on))
    with addressed_version(request) as version_id:
        await context.objects.set_legal_hold(request.bucket, request.key, version_id, is_on)
    return HttpResponse()


async def _authorize(context: S3Context, request: S3Request, lock: VersionLock) -> RequestFacts:
    """Authorize the request again, now that the lock in its body is known."""
    facts = RequestFacts(request)
    facts.lock = lock
    await authorize_target(context, facts)
    check_limits(context, request, lock)
    return facts


async def _lock(context: S3Context, request: S3Request) -> VersionLock:
    with addressed_version(request) as version_id:
        version = await context.objects.head(request.bucket.id, request.key, version_id)
    require_lock(request.bucket)
    return await context.objects.effective_lock(
        request.bucket, request.key, version, is_current=version_id is None
    )


def _not_set() -> S3Error:
    return S3Error(
        "NoSuchObjectLockConfiguration",
        "The specified object does not have a ObjectLock configuration",
    )
