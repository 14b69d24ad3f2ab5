"""Answers calls of other APIs that clients send to the S3 port: MinIO's admin API, STS and IAM.

Each is refused in the format that its clients can show. The one exception is the usage of buckets,
because `mc stat` hides that error and prints zeros.
"""

from __future__ import annotations

import json
import re
from contextlib import suppress
from typing import Final

from garage_lite.core.errors import AccessDenied, GarageLiteError, NoSuchBucket
from garage_lite.core.tasks import yielding
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.auth.denials import NOT_SIGNED
from garage_lite.web.s3.auth.sigv4 import Verifier
from garage_lite.web.s3.dispatch import authenticate, authorize
from garage_lite.web.s3.handlers.buckets import names_of
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.headers import iso_date
from garage_lite.web.s3.protocol.operations import Scope
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.unsupported import (
    NO_TIERS,
    USE_METRICS,
    USE_MIRROR,
    USE_WEBHOOK,
    not_implemented,
)
from garage_lite.web.s3.protocol.xml import DECLARATION, escape

_ADMIN_CALL: Final = re.compile(rb"(admin|kms)/v[0-9]+/.+").match
_SIGNED_SERVICE: Final = re.compile(r"/(iam|sns|sqs)/aws4_request").search
_AT_START: Final = " In place of an init container, set GARAGE_LITE_PROVISION_FILE."
_USE_KEYS: Final = (
    "Use `garage-lite key import` or `garage-lite key create` for an application, and"
    " `garage-lite account create` for a person." + _AT_START
)
_ADMIN_ADVICE: Final = {
    "kms/": "Use `garage-lite cluster-key list` and `garage-lite bucket encryption`.",
    "import-iam": "Use `garage-lite import URL --users FILE`.",
    "import-bucket": "Use `garage-lite import`.",
    "export-": "Use `garage-lite backup create`.",
    "ldap|openid|idp-config": "There is no LDAP or OpenID. Use `garage-lite account create`.",
    "polic": "Use `garage-lite bucket allow`, `garage-lite key policy` or"
    " `garage-lite account policy`." + _AT_START,
    "group": "There are no groups. Use `garage-lite account policy` for each account.",
    "list-(user|service|access)|user-info|info-(service|access)|accountinfo": (
        "Use `garage-lite key list` or `garage-lite account list`."
    ),
    "remove-user|delete-service|user-status": (
        "Use `garage-lite key delete`, `garage-lite account disable` or"
        " `garage-lite account enable`."
    ),
    "user|account|access-key": _USE_KEYS,
    "quota": "Use `garage-lite bucket set-quotas` and `garage-lite bucket info`.",
    "replication|remote-target|job": USE_MIRROR,
    "tier": NO_TIERS,
    "config": "Edit the configuration file, or use `garage-lite notification set-target` for a"
    " webhook.",
    "/info|storageinfo|health": "Use `garage-lite status` or `garage-lite health`.",
    "heal": "Use `garage-lite repair`.",
    "pools|rebalance": "Use `garage-lite layout show` and `garage-lite node remove`.",
    "metrics|usage": USE_METRICS,
    "trace|/log": "Read the node's log, or use `garage-lite events`.",
    "update": "Use `garage-lite update`.",
    "service": "Restart or stop the node's service or container.",
    "": "Use the console, or see `garage-lite --help`.",
}
"""By a pattern in the call's path. The first match applies."""
_SERVICE_ADVICE: Final = {
    "sts": "There are no temporary credentials. Use a presigned URL, or an access key from"
    " `garage-lite key create --expires-in`.",
    "iam": _USE_KEYS,
    "sns": USE_WEBHOOK,
    "sqs": USE_WEBHOOK,
}


async def respond(
    context: S3Context, verifier: Verifier, request: S3Request
) -> HttpResponse | None:
    """Return the response to a call of another API, or None if it addresses an object."""
    if request.scope is Scope.SERVICE:
        return _query_api_error(request)
    if not _is_admin_call(context, request):
        return None
    path = request.key.decode()
    if request.method == "GET" and path.endswith("/datausageinfo"):
        try:
            return await _usage(context, verifier, request)
        except (S3Error, GarageLiteError) as error:
            return _admin_error(as_s3_error(error), request)
    advice = next(text for pattern, text in _ADMIN_ADVICE.items() if re.search(pattern, path))
    return _admin_error(not_implemented("MinIO's admin API", advice), request)


def _is_admin_call(context: S3Context, request: S3Request) -> bool:
    """Those paths are also objects of a bucket named `minio`, which S3 clients can still reach."""
    if request.host_bucket is not None or not _ADMIN_CALL(request.key):
        return False
    return "madmin" in request.headers.get("user-agent", "") or not any(
        name.rpartition(":")[2] == "minio"
        for bucket in context.catalog.buckets()
        for name, _ in (*bucket.aliases.items(), *bucket.local_aliases.items())
    )


def _admin_error(error: S3Error, request: S3Request) -> HttpResponse:
    body = {"Code": error.code, "Message": error.message, "RequestId": request.request_id}
    return _json_response(error.status, body, error.code)


def _json_response(status: int, body: object, code: str = "") -> HttpResponse:
    headers = [("Content-Type", "application/json")]
    return HttpResponse(status, headers, json.dumps(body).encode(), error_code=code)


def _query_api_error(request: S3Request) -> HttpResponse:
    signed = _SIGNED_SERVICE(request.headers.get("authorization", ""))
    service = signed[1] if signed else "sts"  # Only STS has calls without a signature.
    if "x-amz-target" in request.headers:  # AWS's JSON protocol, as for SQS and KMS
        error = not_implemented("This AWS service", _SERVICE_ADVICE[service] if signed else "")
        return _json_response(501, {"__type": error.code, "message": error.message}, error.code)
    error = not_implemented(service.upper(), _SERVICE_ADVICE[service])
    body = (
        f'{DECLARATION}<ErrorResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><Error>'
        f"<Type>Sender</Type><Code>{error.code}</Code><Message>{escape(error.message)}</Message>"
        f"</Error><RequestId>{request.request_id}</RequestId></ErrorResponse>"
    )
    return HttpResponse(501, [("Content-Type", "text/xml")], body.encode(), error_code=error.code)


async def _usage(context: S3Context, verifier: Verifier, request: S3Request) -> HttpResponse:
    """Return the totals of each bucket that the key may list as a whole."""
    if "authorization" not in request.headers:
        raise AccessDenied(NOT_SIGNED)
    await context.catalog.fetch_latest()
    request.scope, request.key, request.query = Scope.BUCKET, b"", {}
    authenticate(context, verifier, request)
    request.normalize()
    identity, local, listed = request.identity, request.access_key.aliases_by_bucket(), {}
    async for bucket in yielding(context.catalog.buckets(), 20):
        for name in names_of(bucket, local):
            request.bucket_name, request.identity = name, identity
            with suppress(AccessDenied, NoSuchBucket):
                authorize(context, request)
                listed[name] = request.bucket.id
    counters = await context.buckets.counters_of(sorted(set(listed.values())))
    usage = {
        name: {"size": counters[each].total_bytes, "objectsCount": counters[each].objects}
        for name, each in listed.items()
    }
    now = iso_date(context.clock.now_ms())
    return _json_response(200, {"lastUpdate": now, "bucketsUsageInfo": usage})
