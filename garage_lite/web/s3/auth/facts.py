"""The facts of an S3 request: its signature, headers, query and body."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from garage_lite.core.model.access import conditions
from garage_lite.core.model.access.facts import CREATES, OperationFacts
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import DAY_MS
from garage_lite.core.model.object_lock.retention import VersionLock, parse_date
from garage_lite.core.model.tags import Tags
from garage_lite.web.http.origin import tls_version
from garage_lite.web.s3.auth.sigv4 import ALGORITHM, seconds_of
from garage_lite.web.s3.protocol.headers import LOCK_HEADERS
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.tags import parse_tagging_header

_MODE, _UNTIL, _LEGAL_HOLD = LOCK_HEADERS
_HEADERS: Final = {"aws:referer": "referer", "aws:useragent": "user-agent"}
_HOLD_TEXTS: Final = {True: "ON", False: "OFF", None: None}
_LOCKS_IN_BODY: Final = frozenset(["PutObjectRetention", "PutObjectLegalHold"])
_LISTINGS: Final = frozenset(
    ["HeadBucket", "ListObjects", "ListObjectsV2", "ListObjectVersions", "ListMultipartUploads"]
)


class RequestFacts(OperationFacts):
    """The facts of a request about one target."""

    tags: Tags | None = None
    """The tags in the request's body."""
    lock: VersionLock | None = None
    """The lock in the request's body."""
    etag: str | None = None
    """The condition of one entry of DeleteObjects."""

    def __init__(
        self, request: S3Request, target: tuple[Bucket, bytes, str | None] | None = None
    ) -> None:
        """`target` is a bucket, a key and a version id. By default, they are those of the URL."""
        self.request = request
        self.operation = request.operation.name
        self.headers: Mapping[str, str] = request.object_headers
        self.bucket, self.key, self.version_id = target or (
            request.bucket,
            request.key,
            request.query.get("versionId") or None,
        )

    @classmethod
    def about_bucket(cls, request: S3Request, bucket: Bucket) -> RequestFacts:
        """Return the facts of the request as if its target were this bucket itself."""
        return cls(request, (bucket, b"", None))

    def sent(self, key: str) -> Sequence[str] | None:
        request = self.request
        if key == conditions.SOURCE_IP:
            value = request.environment.origin(request.connection, request.header).address
        elif key == "aws:securetransport":
            secure = request.environment.origin(request.connection, request.header).secure
            value = "true" if secure else "false"
        elif key in _HEADERS:
            value = request.header(_HEADERS[key])
        elif key in conditions.REQUEST_KEYS:
            value = self._of_request(key)
        elif key.startswith("aws:"):
            value = self._global(key)
        elif key in conditions.LISTING_KEYS:
            lists = request.operation.name in _LISTINGS
            value = request.query.get(key.removeprefix("s3:")) if lists else None
        elif key in conditions.LOCK_KEYS:
            return self._of_lock(key)
        else:
            value = self.headers.get(key.removeprefix("s3:"))
        return () if value is None else (value,)

    def _of_request(self, key: str) -> str | None:
        request, name = self.request, self.request.operation.name
        if key == conditions.TLS_VERSION:
            return tls_version(request.connection.transport)
        if key == conditions.OWNERSHIP:
            return request.header("x-amz-object-ownership") if name == "CreateBucket" else None
        if key in (conditions.IF_MATCH, conditions.IF_NONE_MATCH):
            if name == "DeleteObjects":
                return self.etag if key == conditions.IF_MATCH else None
            return self.headers.get(key.removeprefix("s3:"))
        if request.is_anonymous:
            return "Anonymous" if key == conditions.PRINCIPAL_TYPE else None
        return conditions.OF_USERS.get(key) or _of_signature(request, key)

    def _global(self, key: str) -> str | None:
        request = self.request
        if key == "aws:username" and request.identity is not None:
            return request.identity.name
        if key in ("aws:userid", "aws:username"):
            return None if request.is_anonymous else request.verified.key.id
        return str(request.environment.clock.now_us() // 1_000_000)

    def _of_lock(self, key: str) -> Sequence[str] | None:
        name = self.request.operation.name
        if name in CREATES:
            mode, until, hold = map(self.headers.get, LOCK_HEADERS)
            until_ms = parse_date(until or "")
        elif name not in _LOCKS_IN_BODY:
            return ()
        elif self.lock is None:
            return None
        else:
            retention, is_held = self.lock
            mode = retention.mode.value if retention else None
            until_ms = retention.until_ms if retention else None
            hold = _HOLD_TEXTS[is_held]
        values = {conditions.LOCK_MODE: mode, conditions.LOCK_HOLD: hold}
        if until_ms is not None:
            left_ms = until_ms - self.request.environment.clock.now_ms()
            values[conditions.LOCK_UNTIL] = str(until_ms / 1000)
            values[conditions.LOCK_DAYS] = str(-(-left_ms // DAY_MS))
        return () if (value := values.get(key)) is None else (value,)

    def sent_tags(self) -> Tags | None:
        """Raises InvalidTag or S3Error."""
        request = self.request
        if self.operation == "PutObjectTagging":
            return self.tags
        if request.form is not None:
            return request.form.tags
        return parse_tagging_header(request.header("x-amz-tagging"))

    def replaces_tags(self) -> bool:
        return self.request.header("x-amz-tagging-directive") == "REPLACE"

    def sends_acl(self) -> bool:
        return any(name.startswith(("x-amz-acl", "x-amz-grant-")) for name in self.headers)

    def sends_retention(self) -> bool:
        return _MODE in self.headers or _UNTIL in self.headers

    def sends_legal_hold(self) -> bool:
        return _LEGAL_HOLD in self.headers

    def local_names(self, bucket: Bucket) -> list[str]:
        local = self.request.access_key.local_aliases
        return [name for name, target in local.items() if target == bucket.id.hex()]


def _of_signature(request: S3Request, key: str) -> str | None:
    signed_at = seconds_of(request.verified.timestamp)  # Only Version 4 has one.
    if key == conditions.SIGNATURE_VERSION:
        return "AWS" if signed_at is None else ALGORITHM
    if key == conditions.PAYLOAD_HASH:
        return request.verified.payload
    in_header = (
        request.form is None
        and "X-Amz-Signature" not in request.query
        and request.headers.get("authorization", "").startswith("AWS")
    )
    if key == conditions.AUTH_TYPE:
        if in_header:
            return "REST-HEADER"
        return "POST" if request.form else "REST-QUERY-STRING"
    if in_header:
        return None
    if signed_at is None:
        return "inf"  # A signature of unknown age must not pass a limit.
    return str(max(0, request.environment.clock.now_ms() - signed_at * 1000))
