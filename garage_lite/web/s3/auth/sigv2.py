"""URLs presigned with AWS Signature Version 2, which is boto3's default for older AWS regions.

See "Signing and authenticating REST requests (AWS signature version 2)", Amazon S3 User Guide.
Version 2 leaves some parameters unsigned. A URL with such a parameter is rejected, so that a link
to one resource cannot be turned into a link to another.
"""

from __future__ import annotations

import base64
import hmac
import re
from collections.abc import Mapping
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.limits import PRESIGN_SECONDS_MAX
from garage_lite.web.s3.auth.sigv4 import (
    S3,
    UNSIGNED_PAYLOAD,
    Verifier,
    require_signer,
    split_target,
)
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.operations import Scope
from garage_lite.web.s3.protocol.request import S3Request, decode_query_part
from garage_lite.web.s3.protocol.signature import VerifiedSignature

_KEY, _SIGNATURE, _EXPIRES = "AWSAccessKeyId", "Signature", "Expires"
_OVERRIDES: Final = frozenset(
    f"response-{name}"
    for name in (
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "content-type",
        "expires",
    )
)
_SUB_RESOURCES: Final = frozenset(
    ["acl", "cors", "delete", "lifecycle", "location", "notification", "partNumber", "policy"]
    + ["tagging", "uploadId", "uploads", "versionId", "versioning", "versions", "website"]
)
_SIGNED: Final = _SUB_RESOURCES | _OVERRIDES
"""The parameters that the signature covers."""
_HEADER: Final = re.compile(r"x-amz-[^\s:]+", re.IGNORECASE).fullmatch
_NOT_SIGNED: Final = frozenset(
    [_KEY, _SIGNATURE, _EXPIRES, "content-type", "content-md5"]
    + ["encoding-type", "list-type", "x-id"]
)
"""Unsigned parameters that are allowed because they do not select the resource, and at most affect
the format of a listing. For content-type and content-md5, the headers apply and their copies in the
query do not."""


def is_presigned_v2(query: Mapping[str, str]) -> bool:
    return _KEY in query and _SIGNATURE in query


def verify_presigned_v2(verifier: Verifier, request: S3Request, now_s: int) -> VerifiedSignature:
    """Verify a presigned request, and treat its x-amz-* parameters as headers.

    Raises AccessDenied or S3Error.
    """
    request.hoist()  # first, so that the verified headers are the ones that take effect
    query = request.query
    payload = request.headers.get("x-amz-content-sha256", UNSIGNED_PAYLOAD)
    streams = payload.startswith("STREAMING-")
    if (
        verifier.service != S3
        or streams
        or not all(map(_is_safe_parameter, query.keys(), query.values()))
    ):
        raise S3Error(
            "InvalidRequest",
            "The authorization mechanism you have provided is not supported for this request."
            " Please use AWS4-HMAC-SHA256.",
        )
    _check_expiry(query.get(_EXPIRES, ""), now_s)
    key, secret = verifier.secret_of(query[_KEY])
    text = string_to_sign(request).encode("utf-8", "surrogateescape")
    expected = base64.b64encode(hmac.digest(secret.encode(), text, "sha1"))
    valid = hmac.compare_digest(expected, query[_SIGNATURE].encode())
    return VerifiedSignature(require_signer(valid, key, query[_KEY]), payload)


def _is_safe_parameter(name: str, value: str) -> bool:
    """Return whether a parameter is covered by the signature and keeps the signed text unambiguous.

    Ambiguity is possible because the signed text concatenates the decoded values.
    """
    if name in _SIGNED:
        return not any(part.partition("=")[0] in _SIGNED for part in value.split("&")[1:])
    return name in _NOT_SIGNED or (_HEADER(name) is not None and "\n" not in value)


def _check_expiry(text: str, now_s: int) -> None:
    """Check the expiry time, which is subject to the same maximum lifetime as in Version 4."""
    if not (text.isascii() and text.isdigit() and len(text) <= 12):
        raise AccessDenied("Invalid date (should be seconds since epoch)")
    if not now_s < int(text) <= now_s + PRESIGN_SECONDS_MAX:
        raise AccessDenied("Request has expired, or would in more than a week")


def string_to_sign(request: S3Request) -> str:
    """Return the text that the signature covers."""
    query, headers = request.query, request.headers
    path, raw_query = split_target(request.target)
    if request.scope is Scope.BUCKET and not path.endswith("/"):
        path += "/"  # a bucket path is always signed with a trailing slash
    signed = []
    for item in raw_query.split("&"):
        raw_name, mark, _ = item.partition("=")
        name = decode_query_part(raw_name).decode()
        if name in _SIGNED:
            signed.append(f"{name}{mark}{query[name]}")
    signed.sort()
    return "".join(
        [
            f"{request.method}\n{headers.get('content-md5', '')}\n",
            f"{headers.get('content-type', '')}\n{query.get(_EXPIRES, '')}\n",
            *[
                f"{name}:{headers[name].strip()}\n"
                for name in sorted(headers)
                if name[:6] == "x-amz-"
            ],
            f"/{request.host_bucket}" if request.host_bucket else "",
            path,
            f"?{'&'.join(signed)}" if signed else "",
        ]
    )
