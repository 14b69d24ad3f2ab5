"""Verification of AWS Signature Version 2, in the Authorization header or a presigned URL.

See "Signing and authenticating REST requests (AWS signature version 2)", Amazon S3 User Guide.
Version 2 signs neither the body nor most parameters, and clients differ in the subresources that
they sign. These rules keep a signature from being used for anything else:

- Every parameter that selects the operation or the version must be signed.
- A presigned URL for a bucket has no other parameters, since they would choose what it lists.
- A request that sets a policy or a lock must sign a digest of its body. A CRC counts, because
  current SDKs send nothing else, although it only detects changes that were not made to match it.
"""

from __future__ import annotations

import base64
import hmac
import re
from collections.abc import Mapping
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.web.s3.auth.mismatch import WRONG_SECRET, mismatch, public_headers
from garage_lite.web.s3.auth.sigv4 import (
    UNSIGNED_PAYLOAD,
    Verifier,
    check_skew,
    require_key,
    split_target,
    timestamp_of,
)
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.operations import SUB_RESOURCES, Scope
from garage_lite.web.s3.protocol.request import S3Request, decode_query_part
from garage_lite.web.s3.protocol.signature import VerifiedSignature

HEADER_PREFIX: Final = "AWS "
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
_SIGNED: Final = SUB_RESOURCES | _OVERRIDES | {"partNumber", "versionId"}
"""The parameters that the signature must cover."""
_SIGNED_IN_LOWER_CASE: Final = frozenset(name.lower() for name in _SIGNED)
_NEED_DIGEST: Final = frozenset(
    ["legal-hold", "object-lock", "policy", "publicAccessBlock", "retention"]
)
"""The subresources whose body must be covered by a signed digest."""
_DIGEST: Final = re.compile(r"content-md5|x-amz-checksum-(?:crc.*|md5|sha.*)").fullmatch
_HEADER: Final = re.compile(r"x-amz-[^\s:]+", re.IGNORECASE).fullmatch
_NOT_SIGNED: Final = frozenset(
    [_KEY, _SIGNATURE, _EXPIRES, "content-type", "content-md5"]
    + ["encoding-type", "list-type", "x-id"]
)
"""Unsigned parameters that any presigned URL may have, because they at most affect the format of a
listing. For content-type and content-md5, the headers apply and their copies in the query do
not."""


def is_presigned_v2(query: Mapping[str, str]) -> bool:
    return _KEY in query and _SIGNATURE in query


def require_v2(verifier: Verifier) -> None:
    """Raise InvalidRequest unless the endpoint accepts Version 2."""
    if not verifier.accepts_v2:
        raise _needs_v4("Signature Version 2 is turned off on this endpoint.")


def verify_header_v2(verifier: Verifier, request: S3Request, now_s: int) -> VerifiedSignature:
    """Verify a request whose Authorization header starts with `HEADER_PREFIX`. Raises S3Error."""
    require_v2(verifier)
    headers = request.headers
    key_id, _, signature = headers["authorization"][len(HEADER_PREFIX) :].strip().rpartition(":")
    if not key_id or not signature:
        raise S3Error(
            "InvalidArgument",
            "AWS authorization header is invalid.  Expected AwsAccessKeyId:signature",
        )
    date, amz_date = headers.get("date", ""), headers.get("x-amz-date")
    check_skew(timestamp_of(amz_date or date), now_s)
    # With x-amz-date, AWS leaves the line for Date empty and MinIO does not.
    dates = [""] if amz_date else []
    if not date.isdigit():  # a number there is the expiry time of a presigned URL
        dates.append(date)
    verified = _verify(verifier, request, key_id, signature, dates or [""])
    if request.method == "PUT" and not _NEED_DIGEST.isdisjoint(request.query):
        _require_digest(request, verified.payload)
    return verified


def verify_presigned_v2(verifier: Verifier, request: S3Request, now_s: int) -> VerifiedSignature:
    """Verify a presigned request, and treat its x-amz-* parameters as headers.

    Raises AccessDenied or S3Error.
    """
    require_v2(verifier)
    request.hoist()  # first, so that the verified headers are the ones that take effect
    query = request.query
    for name, value in query.items():
        if name.lower().startswith("x-amz-"):
            is_allowed = _HEADER(name) is not None and "\n" not in value
        else:
            is_allowed = request.scope is Scope.OBJECT or name in _SIGNED or name in _NOT_SIGNED
        if not is_allowed:
            raise _needs_v4(f"Signature Version 2 does not protect the parameter '{name}'.")
    expires = query.get(_EXPIRES, "")
    if not (expires.isascii() and expires.isdigit() and len(expires) <= 19):
        raise AccessDenied("Invalid date (should be seconds since epoch)")
    if now_s >= int(expires):
        raise AccessDenied("Request has expired")
    verified = _verify(verifier, request, query[_KEY], query[_SIGNATURE], [expires])
    # A URL that was presigned for setting a policy is meant to accept any policy.
    if request.method == "PUT" and not (_NEED_DIGEST - {"policy"}).isdisjoint(query):
        _require_digest(request, verified.payload)
    return verified


def signature_v2(secret: str, text: str) -> bytes:
    """Return the signature of `text` in base64."""
    digest = hmac.digest(secret.encode(), text.encode("utf-8", "surrogateescape"), "sha1")
    return base64.b64encode(digest)


def _verify(
    verifier: Verifier, request: S3Request, key_id: str, signature: str, dates: list[str]
) -> VerifiedSignature:
    """Verify the signature. `dates` are the values that the client may have signed as the date."""
    payload = request.header("x-amz-content-sha256") or UNSIGNED_PAYLOAD
    if payload.startswith("STREAMING-AWS4-"):
        raise _needs_v4("Signature Version 2 cannot sign chunks.")
    resources = _resources(request)
    key, secret = verifier.secret_of(key_id)
    claimed = signature.encode("utf-8", "surrogateescape")
    valid = any(
        hmac.compare_digest(signature_v2(secret, start + resource), claimed)
        for start in [_start(request.method, request.headers, date) for date in dates]
        for resource in resources
    )
    signer = require_key(key, key_id)
    if valid:
        return VerifiedSignature(signer, payload)
    cause = WRONG_SECRET
    if names := sorted(SUB_RESOURCES.intersection(request.query)):
        cause += f" If the client does not sign the parameter '{names[0]}', use Signature V4."
    shown = _start(request.method, public_headers(request.headers), dates[0]) + resources[0]
    raise mismatch(key_id, cause, ("StringToSign", shown))


def _start(method: str, headers: Mapping[str, str], date: str) -> str:
    """Return the string to sign, up to the resource."""
    lines = [method, headers.get("content-md5", ""), headers.get("content-type", ""), date]
    lines += [f"{name}:{headers[name].strip()}" for name in sorted(headers) if name[:6] == "x-amz-"]
    return "\n".join(lines) + "\n"


def _resources(request: S3Request) -> list[str]:
    """Return the spellings of the canonical resource that clients sign. Raises InvalidRequest."""
    path, raw_query = split_target(request.target)
    paths = [f"/{request.host_bucket}{path}" if request.host_bucket else path]
    if request.scope is Scope.BUCKET and not path.endswith("/"):
        paths.insert(0, f"{paths[0]}/")
    signed = []
    for item in raw_query.split("&"):
        raw_name, mark, _ = item.partition("=")
        name = decode_query_part(raw_name).decode()
        if name.lower() in _SIGNED_IN_LOWER_CASE:
            value = request.query.get(name, "")
            # The decoded values are concatenated, so one must not look like several parameters.
            if any(part.partition("=")[0] in _SIGNED for part in value.split("&")[1:]):
                raise _needs_v4(f"Signature Version 2 cannot sign this value of '{name}'.")
            signed.append((name, mark, value))
    if not signed:
        return paths
    signed.sort()
    as_sent = "&".join(map("".join, signed))
    shortest = "&".join(f"{name}={value}" if value else name for name, _, value in signed)
    return [f"{path}?{query}" for path in paths for query in dict.fromkeys([as_sent, shortest])]


def _require_digest(request: S3Request, payload: str) -> None:
    has_hash = len(payload) == 64
    if not has_hash and not any(_DIGEST(name) and value for name, value in request.headers.items()):
        raise _needs_v4("With Signature Version 2, this request needs a Content-MD5 header.")


def _needs_v4(reason: str) -> S3Error:
    return S3Error(
        "InvalidRequest",
        "The authorization mechanism you have provided is not supported."
        f" Please use AWS4-HMAC-SHA256. {reason}",
    )
