"""The values of a request that the conditions of a bucket policy can test."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final
from urllib.parse import unquote_plus

from garage_lite.core.model.access import conditions
from garage_lite.core.model.access.actions import LISTINGS
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import Tags, from_attributes
from garage_lite.web.s3.auth.actions import ACTIONS
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.tags import parse_tagging_header

_HEADERS: Final = {"aws:referer": "referer", "aws:useragent": "user-agent"}
_CONTINUES_UPLOAD: Final = frozenset(["UploadPart", "UploadPartCopy", "CompleteMultipartUpload"])
"""The headers and tags of these operations' object were checked in CreateMultipartUpload."""


class RequestFacts:
    """The `Facts` of a request. A value is computed only when a condition asks for it."""

    __slots__ = ("_request", "overrides", "tags", "version")

    def __init__(self, request: S3Request) -> None:
        self._request = request
        self.version: ObjectVersion | None = None
        """The stored object, if the policy tests its tags."""
        self.tags: Tags | None = None
        """The tags in the request's body."""
        self.overrides: Mapping[str, str | None] | None = None
        """Values for a check of something other than what the request's URL names."""

    def get(self, key: str) -> Sequence[str] | None:
        request = self._request
        if key == conditions.SOURCE_IP:
            value = request.environment.origin(request.connection, request.header).address
        elif key == "aws:securetransport":
            secure = request.environment.origin(request.connection, request.header).secure
            value = "true" if secure else "false"
        elif key in _HEADERS:
            value = request.header(_HEADERS[key])
        elif self.overrides is not None and key in self.overrides:
            value = self.overrides[key]
        elif key.startswith("aws:"):
            value = self._global(key)
        elif key in conditions.LISTING_KEYS:
            lists = ACTIONS[request.operation.name] in LISTINGS
            value = request.query.get(key.removeprefix("s3:")) if lists else None
        elif key == "s3:versionid":
            value = request.query.get("versionId") or None
        elif key == conditions.COPY_SOURCE:
            copies = request.operation.name in ("CopyObject", "UploadPartCopy")
            source = request.header("x-amz-copy-source") if copies else None
            value = source and unquote_plus(source).lstrip("/")
        elif key.startswith(conditions.EXISTING_TAG):
            tags = from_attributes(self.version.attributes) if self.version else ()
            value = dict(tags).get(key.removeprefix(conditions.EXISTING_TAG))
        else:
            return self._of_new_object(key)
        return () if value is None else (value,)

    def _global(self, key: str) -> str | None:
        request = self._request
        if key == "aws:userid":
            return None if request.is_anonymous else request.verified.key.id
        return str(request.environment.clock.now_us() // 1_000_000)

    def _of_new_object(self, key: str) -> Sequence[str] | None:
        if self._request.operation.name in _CONTINUES_UPLOAD:
            return None
        if key == conditions.REQUEST_TAG_KEYS:
            return [tag.key for tag in self.request_tags()]
        if key in conditions.UPLOAD_HEADER_KEYS:
            value = self._request.object_headers.get(key.removeprefix("s3:"))
        else:
            value = dict(self.request_tags()).get(key.removeprefix(conditions.REQUEST_TAG))
        return () if value is None else (value,)

    def request_tags(self) -> Tags:
        """Return the tags that the request sets. Raises InvalidTag or S3Error."""
        request = self._request
        if self.tags is not None:
            return self.tags
        if request.form is not None:
            return request.form.tags
        replaces = request.header("x-amz-tagging-directive") == "REPLACE"
        if request.operation.name == "CopyObject" and not replaces:
            return ()
        return parse_tagging_header(request.header("x-amz-tagging"))
