"""Uploads files, whole or in parts, and deletes them.

This module deletes or replaces only the current version of a key that its caller names, and only if
the principal may do the same in S3. With versioning, that version stays. Two further rules protect
a file that the person has not seen:

- An upload with `replaces` replaces only the files that are listed there.
- A job deletes only the files that were written before it was confirmed (`delete_older`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final, NamedTuple

from garage_lite.core.errors import CallerError, PreconditionFailed
from garage_lite.core.ids import VersionId
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.access.conditions import IF_MATCH, IF_NONE_MATCH
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.model.file_dates import FILE_DATE, Headers, date_text
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.uploads import UploadPart
from garage_lite.core.store.files.folder_names import spellings
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.store.files.watched import Watched
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest, CompleteResult
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.core.store.objects.delete import DeleteKey, DeleteResult
from garage_lite.core.store.objects.requests import ANY, Body, PutRequest, WriteCondition

_TOKEN: Final = "upload"
"""The attribute by which a sender who got no response recognizes its file."""

Replaces = Collection[str] | None
"""The `token_of` each file that an upload may replace. None allows any file."""


def token_of(version: ObjectVersion) -> str:
    """Return the token that the sender gave an upload, or else the id of its version."""
    return version.attributes.get(_TOKEN) or version.id.hex()


class Namesake(NamedTuple):
    """The file whose name looks like a wanted one, although its Unicode form may differ."""

    key: bytes
    version: ObjectVersion | None
    """None if there is no such file. `key` is then the wanted one."""

    def is_in_the_way(self, key: bytes, replaces: Collection[str]) -> bool:
        """Return whether an upload to `key` must be refused because of this file."""
        if self.version is None:
            return False
        if self.key != key:
            return True  # The folder would show two files with the same name.
        return token_of(self.version) not in replaces


class ReceivedPart(NamedTuple):
    """A part of an unfinished upload. The console's script gets the fields in this order."""

    etag: str
    size: int


class _CheckedBody:
    """A body that runs a check after its last byte."""

    def __init__(self, body: Body, check: Callable[[], Awaitable[object]]) -> None:
        self.size = body.size
        self.digests = body.digests
        self.finish = body.finish
        self._body = body
        self._check = check

    async def read(self) -> bytes:
        chunk = await self._body.read()
        if not chunk:
            await self._check()
        return chunk


class Writing(Scope):
    """Each method but `delete_older` raises AccessDenied before it changes anything."""

    async def existing(self, keys: Sequence[bytes]) -> list[ObjectVersion | None]:
        """Return for each key the version that an upload would replace.

        The principal must be allowed to list each key, or to upload to it.
        """
        for key in keys:
            may_know = self.rights.may_list(key) or self.rights.may(PUT_OBJECT, key)
            if not may_know:
                raise not_yours()
        return await self.store.objects.heads(self.bucket.id, keys)

    async def namesake(self, key: bytes) -> Namesake:
        """Return the file that has this name in any Unicode form."""
        folder, slash, name = key.decode().rpartition("/")
        keys = [(folder + slash + spelling).encode() for spelling in spellings(name)]
        for other_key, version in zip(keys, await self.existing(keys), strict=True):
            if version is not None:
                return Namesake(other_key, version)
        return Namesake(key, version=None)

    async def _check_replacement(self, key: bytes, replaces: Replaces) -> WriteCondition | None:
        """Raise PreconditionFailed if a file is in the way of an upload.

        Otherwise return the condition that protects a file which arrives before the commit. There
        is none if any file may be replaced, or if the consistency mode has no conditional writes.
        """
        if replaces is None:
            return None
        namesake = await self.namesake(key)
        if namesake.is_in_the_way(key, replaces):
            raise PreconditionFailed("A file with this name already exists.")
        if not self.store.objects.storage.tables.linearizable:
            return None
        if namesake.version is None:
            return WriteCondition(if_none_match=ANY)
        return WriteCondition(if_match=namesake.version.etag_text)

    async def require_write(self, key: bytes, condition: WriteCondition | None = None) -> None:
        """Raise AccessDenied as `write` would."""
        await self.authorize(self.rights.facts("PutObject", key, options=_as_headers(condition)))

    async def write(
        self,
        key: bytes,
        body: Body,
        headers: Headers,
        replaces: Replaces = None,
        token: str = "",
        condition: WriteCondition | None = None,
    ) -> ObjectVersion:
        """Store a file. Raises PreconditionFailed if another is in the way.

        A client that sends a `condition` does so instead of `replaces`.
        """
        await self.require_write(key, condition)
        guard = condition or await self._check_replacement(key, replaces)
        # A file may get the name while the body arrives. A condition notices that only for this
        # very key, and a name that is not ASCII may have other Unicode forms.
        is_name_guarded = guard is not None and key.isascii()
        if replaces is not None and not is_name_guarded:
            body = _CheckedBody(body, lambda: self._check_replacement(key, replaces))
        request = PutRequest(self.bucket, key, body, headers, guard=guard, writer=self.writer)
        if token:
            request = request._replace(attributes=request.attributes.set(_TOKEN, token, 0))
        return await Watched.of(self).put(request)

    async def set_date(self, key: bytes, version: ObjectVersion, date_ms: int) -> None:
        """Change the date that a file shows.

        The caller has checked that all nodes are new enough to read a version's attributes.
        """
        await self.require_write(key)
        await self.store.objects.set_attribute(
            self.bucket.id, key, version.version_id, FILE_DATE, date_text(date_ms)
        )

    async def begin_upload(
        self, key: bytes, initiator: str, headers: Headers, replaces: Replaces = None
    ) -> VersionId:
        """Start an upload in parts, and return its id."""
        await self.authorize(self.rights.facts("CreateMultipartUpload", key))
        await self._check_replacement(key, replaces)
        request = CreateUploadRequest(self.bucket, key, initiator, headers)
        upload, _ = await self.store.uploads.create(request)
        return upload

    async def write_part(
        self, key: bytes, upload: VersionId, number: int, body: Body
    ) -> UploadPart:
        await self.authorize(self.rights.facts("UploadPart", key))
        return await self.store.uploads.put_part(
            PartRequest(self.bucket, key, upload, number, body)
        )

    async def parts(self, key: bytes, upload: VersionId) -> dict[int, ReceivedPart]:
        """Return the ETag and size of each part that has arrived, to whoever may add the others."""
        await self.authorize(self.rights.facts("UploadPart", key))
        parts: dict[int, ReceivedPart] = {}
        marker: int | None = 0
        while marker is not None:
            page = await self.store.uploads.list_parts(self.bucket.id, key, upload, marker)
            for number, part in page.parts:
                parts[number] = ReceivedPart(part.etag_text, part.size)
            marker = page.next_marker
        return parts

    async def complete_upload(
        self, key: bytes, upload: VersionId, etags: Sequence[str], size: int, replaces: Replaces
    ) -> CompleteResult:
        """Join the parts into a file. Raises PreconditionFailed if another is in the way.

        `etags` are in order from part 1, and `size` must be the total size of those parts.
        """
        await self.authorize(self.rights.facts("CompleteMultipartUpload", key))
        claims = [CompletedPart(number, etag) for number, etag in enumerate(etags, 1)]
        if replaces is not None:
            # A repeated request finds the file of this upload. The store then repeats the result.
            replaces = [*replaces, upload.hex()]
        guard = await self._check_replacement(key, replaces)
        request = CompleteRequest(
            self.bucket, key, upload, claims, size=size, guard=guard, writer=self.writer
        )
        return await Watched.of(self).complete(request)

    async def abort_upload(self, key: bytes, upload: VersionId) -> None:
        await self.authorize(self.rights.facts("AbortMultipartUpload", key))
        await self.store.uploads.abort(self.bucket.id, key, upload)

    async def require_delete(self, key: bytes, condition: WriteCondition | None = None) -> None:
        """Raise AccessDenied as `delete` would."""
        await self.authorize(self.rights.facts("DeleteObject", key, options=_as_headers(condition)))

    async def delete(
        self, keys: Sequence[bytes], condition: WriteCondition | None = None
    ) -> list[DeleteResult | CallerError]:
        """Delete the current version of each key, and return each result in order."""
        for key in keys:
            await self.require_delete(key, condition)
        wanted = [DeleteKey(key, condition=condition, writer=self.writer) for key in keys]
        return await Watched.of(self).delete_many(self.bucket, wanted)

    async def delete_older(
        self, keys: Sequence[bytes], confirmed: Confirmation
    ) -> list[NotTransferred | CallerError | None]:
        """Delete the files that have not been written since a job was confirmed.

        Return for each key why its file stays, which can be AccessDenied, or None if it is gone.
        The bin shows the files as one deletion.
        """
        bucket = self.bucket
        current = dict(zip(keys, await self.store.objects.heads(bucket.id, keys), strict=True))
        errors: dict[bytes, NotTransferred | CallerError] = {}
        requests: list[DeleteKey] = []
        for key, version in current.items():
            if error := self._reason_to_keep(key, version, confirmed):
                errors[key] = error
            elif version is not None:
                condition = _condition_of_deletion(bucket, version)
                request = DeleteKey(
                    key, condition=condition, writer=self.writer, job_ms=confirmed.created_ms
                )
                requests.append(request)

        versions = [current[request.key] for request in requests]
        results = await Watched.of(self).delete_many(bucket, requests, versions)
        for request, result in zip(requests, results, strict=True):
            if isinstance(result, PreconditionFailed):
                errors[request.key] = NotTransferred(Reason.CHANGED)
            elif isinstance(result, CallerError):
                errors[request.key] = result
        return [errors.get(key) for key in keys]

    def _reason_to_keep(
        self, key: bytes, version: ObjectVersion | None, confirmed: Confirmation
    ) -> NotTransferred | CallerError | None:
        """Return why a job must not delete a key with this current version, or None if it may."""
        if not self.rights.permits(self.rights.facts("DeleteObject", key).load(version)):
            return not_yours()
        if version is not None and confirmed.is_before(version, self.store.clock):
            return NotTransferred(Reason.NEWER)
        return None


def _condition_of_deletion(bucket: Bucket, checked: ObjectVersion) -> WriteCondition | None:
    """Return the condition that protects a file written between a job's check and its deletion."""
    if bucket.versioning.value == Versioning.ENABLED:
        return None  # At worst, that file ends up in the bin.
    return WriteCondition(if_version=checked)


def _as_headers(condition: WriteCondition | None) -> dict[str, str | None]:
    """Return a condition as the request headers that a policy can test."""
    if condition is None:
        return {}
    return {IF_MATCH: condition.if_match, IF_NONE_MATCH: condition.if_none_match}
