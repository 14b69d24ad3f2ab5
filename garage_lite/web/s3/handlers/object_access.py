"""Completes the access checks that depend on a stored object: its tags, ACL and existence."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from garage_lite.core.errors import KeyIsDeleted, NoSuchKey, NoSuchVersion
from garage_lite.core.model.access.actions import GET_OBJECT, ON_EXISTING_OBJECTS
from garage_lite.core.model.access.authority import is_granted
from garage_lite.core.model.access.implied import versioned
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.web.s3.auth.actions import ACTIONS
from garage_lite.web.s3.auth.denials import denial
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.permissions import (
    action_of,
    bind_variables,
    may_list_key,
    may_read,
    policy_for,
    refusal,
    require,
)
from garage_lite.web.s3.handlers.get import marker_error
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.request import S3Request


async def authorize_target(context: S3Context, facts: RequestFacts) -> None:
    """Apply the operation's rules, and load the stored object if they ask about it.

    Raises AccessDenied, or the error for a missing object.
    """
    require(facts)
    if facts.needs_version:
        await check_object(context, facts)


async def check_object(context: S3Context, facts: RequestFacts) -> None:
    """Authorize a request against the version that it addresses, and set `checked_version`.

    Raises AccessDenied, or the error for a missing object if the operation needs one.
    """
    request = facts.request
    try:
        version = await context.objects.head(facts.bucket.id, facts.key, facts.version_id)
    except (NoSuchKey, NoSuchVersion) as error:
        refused = refusal(facts.load(None))
        if refused and not (action_of(request) == GET_OBJECT and may_list_key(facts)):
            raise refused from None
        if ACTIONS[request.operation.name] not in ON_EXISTING_OBJECTS:
            return
        if isinstance(error, KeyIsDeleted):
            raise marker_error(error, request, named=facts.version_id is not None) from None
        raise
    require(facts.load(version))
    request.checked_version = version


async def authorize_copy(
    context: S3Context, source: RequestFacts
) -> Callable[[ObjectVersion], None] | None:
    """Authorize a copy on its source and on its destination. Raises AccessDenied.

    Returns a check to repeat on the version that is copied, which may be a newer one.
    """
    request, action = source.request, versioned(GET_OBJECT, source.version_id)
    granted = is_granted(source.bucket, request.key_id, action)
    bind_variables(context.catalog, request, source.bucket)
    if granted and not (policy_for(request, source.bucket) or policy_for(request, request.bucket)):
        return None  # The read and write permissions include the actions on tags.
    target = RequestFacts(request)
    source.is_source, target.source = True, source
    await authorize_target(context, target)
    require(source)

    def check(version: ObjectVersion | None) -> None:
        require(source.load(version))
        require(target.load(target.version))

    try:
        check(await context.objects.head(source.bucket.id, source.key, source.version_id))
    except NoSuchKey, NoSuchVersion:
        require(source.load(None))
        if not granted and not may_list_key(source):
            raise denial(request, action, source.bucket) from None
    return check


async def is_visible_source(context: S3Context, source: RequestFacts) -> bool:
    """Return whether a copy's source exists, and the requester may read or list it.

    For anyone else, an object that exists must have the same effect as one that does not.
    """
    try:
        version = await context.objects.head(source.bucket.id, source.key, source.version_id)
    except NoSuchKey, NoSuchVersion:
        return False
    bind_variables(context.catalog, source.request, source.bucket)
    source.is_source = True
    return may_read(source.load(version)) or may_list_key(source)


@contextmanager
def addressed_version(request: S3Request) -> Iterator[str | None]:
    """Yield the requested version id, and turn a delete marker into its S3 error."""
    version_id = request.query.get("versionId") or None
    try:
        yield version_id
    except KeyIsDeleted as marker:
        raise marker_error(marker, request, named=version_id is not None) from None
