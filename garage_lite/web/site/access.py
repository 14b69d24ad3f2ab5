"""Decides which objects a website may serve.

A website needs no Allow statement, because switching it on makes the bucket's objects public. Deny
statements, the ACL `private` and RestrictPublicBuckets take that away again.
"""

from __future__ import annotations

from collections.abc import Callable

from garage_lite.core.model.access.actions import GET_OBJECT
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, PRIVATE, Block, blocks, permits
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.web.http.origin import Environment
from garage_lite.web.http.request import HttpExchange
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.protocol.operations import OPERATIONS
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.signature import ANONYMOUS

ReadCheck = Callable[[bytes, ObjectVersion], bool]
"""Returns whether the visitor may read a version of a key."""


def read_check(
    bucket: Bucket, exchange: HttpExchange, environment: Environment
) -> ReadCheck | None:
    """Return the check for a visitor's request, or None if the bucket restricts nothing."""
    if bucket.policy.value is None and not bucket.documents.entries:
        return None
    request = S3Request("GET", "/", exchange.headers, None)
    request.verified, request.operation = ANONYMOUS, OPERATIONS["GetObject"]
    request.connection, request.environment = exchange.protocol, environment
    facts = RequestFacts(request)

    def may_read(key: bytes, version: ObjectVersion) -> bool:
        facts.version = version
        granted = version.attributes.get(ACL_ATTRIBUTE) != PRIVATE
        granted = granted and not blocks(bucket, Block.POLICY)
        return permits(bucket, GET_OBJECT, request.key_id, key.decode(), facts.get, granted=granted)

    return may_read
