"""Two switches that make a bucket behave as it did on another server, where that differs from AWS.

Each is a bucket document whose value is True while it is on.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.text.message import coded

IGNORE_LEADING_SLASH: Final = "ignore-leading-slash"
"""S3 requests for `/a` mean `a`, as in MinIO and Garage."""
ANONYMOUS_POLICY: Final = "anonymous-policy"
"""The bucket policy applies only to anonymous requests, as in MinIO."""
HEADER: Final = "x-garage-lite-compatibility"
"""GetBucketLocation lists the switches that are on in this header, for an import."""


def check_switch(value: object) -> None:
    if value is not True:
        raise InvalidArgument(coded("compatibility.not_boolean", "Use true or false."))


def switched_on(bucket: Bucket) -> list[str]:
    return [name for name in (IGNORE_LEADING_SLASH, ANONYMOUS_POLICY) if bucket.documents.get(name)]


def stored_key(bucket: Bucket, key: bytes) -> bytes:
    """Return the key that a request means. Call this before the request is authorized.

    A key of nothing but slashes stays as it is, because an empty key would mean the bucket.
    """
    if key[:1] == b"/" and bucket.documents.get(IGNORE_LEADING_SLASH):
        return key.lstrip(b"/") or key
    return key


def check_addressable(bucket: Bucket, key: bytes) -> None:
    """Raise InvalidArgument if no S3 request could reach an object that is stored under `key`."""
    if stored_key(bucket, key) != key:
        raise InvalidArgument(
            "The name begins with a slash, which this bucket ignores. Use another name, or turn"
            " that off in the bucket's compatibility settings."
        )
