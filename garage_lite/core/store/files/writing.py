"""Uploads files, whole or in parts, and deletes them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final

from garage_lite.core.errors import CallerError, PreconditionFailed
from garage_lite.core.ids import VersionId
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.access.conditions import IF_MATCH, IF_NONE_MATCH
from garage_lite.core.model.buckets import Versioning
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
    return version.attributes.get(_TOKEN) or version.id.hex()


class _CheckedBody:
    """A body that runs a check after its last byte."""

    def __init__(self, body: Body, check: Callable[[], Awaitable[object]]) -> None:
        self.size, self.digests, self.finish = body.size, body.digests, body.finish
        self._body, self._check = body, check

    async def read(self) -> bytes:
        if not (chunk := await self._body.read()):
            await self._check()
        return chunk


class Writing(Scope):
    """Each method but `delete_older` raises AccessDenied before it changes anything."""

    async def existing(self, keys: Sequence[bytes]) -> list[ObjectVersion | None]:
        """Return for each key the version that an upload would replace."""
        if not all(self.rights.may_list(key) or self.rights.may(PUT_OBJECT, key) for key in keys):
            raise not_yours()
        return await self.store.objects.heads(self.bucket.id, keys)

    async def namesake(self, key: bytes) -> tuple[bytes, ObjectVersion | None]:
        """Return the key and version of the file that has this name in any Unicode form."""
        folder, slash, name = key.decode().rpartition("/")
        keys = [(folder + slash + each).encode() for each in spellings(name)]
        found = zip(keys, await self.existing(keys), strict=True)
        return next((each for each in found if each[1] is not None), (key, None))

    async def _guard(self, key: bytes, replaces: Replaces) -> WriteCondition | None:
        """Raise PreconditionFailed if a file is in the way. Return the condition that keeps this
        true until the commit, if the consistency mode allows one."""
        if replaces is None:
            return None
        found, current = await self.namesake(key)
        if current is not None and (found != key or token_of(current) not in replaces):
            raise PreconditionFailed("A file with this name already exists.")
        if not self.store.objects.storage.tables.linearizable:
            return None
        return WriteCondition(if_match=current.etag_text) if current else WriteCondition(ANY)

    async def require_write(self, key: bytes, condition: WriteCondition | None = None) -> None:
        """Raise AccessDenied as `write` would."""
        await self.authorize(self.rights.facts("PutObject", key, None, _options(condition)))

    async def write(
        self,
        key: bytes,
        body: Body,
        headers: Headers,
        replaces: Replaces = None,
        token: str = "",
        condition: WriteCondition | None = None,
    ) -> ObjectVersion:
        """Store a file. Raises PreconditionFailed if one is in the way. A client's own `condition`
        takes the place of `replaces`."""
        await self.require_write(key, condition)
        guard = condition or await self._guard(key, replaces)
        if replaces is not None and not (guard and key.isascii()):
            # No condition covers the name, or its other forms, while the body arrives.
            body = _CheckedBody(body, lambda: self._guard(key, replaces))
        request = PutRequest(self.bucket, key, body, headers, guard=guard, writer=self.writer)
        if token:
            request = request._replace(attributes=request.attributes.set(_TOKEN, token, 0))
        return await Watched.of(self).put(request)

    async def set_date(self, key: bytes, version: ObjectVersion, date_ms: int) -> None:
        """Change a file's own date. Every node must be able to read a version's attributes."""
        await self.require_write(key)
        place = self.bucket.id, key, version.version_id
        await self.store.objects.set_attribute(*place, FILE_DATE, date_text(date_ms))

    async def begin_upload(
        self, key: bytes, initiator: str, headers: Headers, replaces: Replaces = None
    ) -> VersionId:
        """Start an upload in parts, and return its id."""
        await self.authorize(self.rights.facts("CreateMultipartUpload", key))
        await self._guard(key, replaces)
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

    async def parts(self, key: bytes, upload: VersionId) -> dict[int, tuple[str, int]]:
        """Return the ETag and size of each part that has arrived, to whoever may add the others."""
        await self.authorize(self.rights.facts("UploadPart", key))
        found: dict[int, tuple[str, int]] = {}
        marker: int | None = 0
        while marker is not None:
            page = await self.store.uploads.list_parts(self.bucket.id, key, upload, marker)
            found |= {number: (part.etag_text, part.size) for number, part in page.parts}
            marker = page.next_marker
        return found

    async def complete_upload(
        self, key: bytes, upload: VersionId, etags: Sequence[str], size: int, replaces: Replaces
    ) -> CompleteResult:
        """`etags` are in order from part 1, and `size` must be the total size of those parts."""
        await self.authorize(self.rights.facts("CompleteMultipartUpload", key))
        claims = [CompletedPart(number, etag) for number, etag in enumerate(etags, 1)]
        # A repeated request finds its own file, and the store then repeats the result.
        guard = await self._guard(key, None if replaces is None else [*replaces, upload.hex()])
        request = CompleteRequest(
            self.bucket, key, upload, claims, size=size, guard=guard, writer=self.writer
        )
        return await Watched.of(self).complete(request)

    async def abort_upload(self, key: bytes, upload: VersionId) -> None:
        await self.authorize(self.rights.facts("AbortMultipartUpload", key))
        await self.store.uploads.abort(self.bucket.id, key, upload)

    async def require_delete(self, key: bytes, condition: WriteCondition | None = None) -> None:
        await self.authorize(self.rights.facts("DeleteObject", key, None, _options(condition)))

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
        """Delete the files that have not been written since a confirmation. Return what kept each
        one, which can be AccessDenied.

        The bin shows them as one deletion.
        """
        bucket, objects, time_ms = self.bucket, self.store.objects, confirmed.created_ms
        outcomes: dict[bytes, NotTransferred | CallerError] = {}
        wanted: list[DeleteKey] = []
        found = dict(zip(keys, await objects.heads(bucket.id, keys), strict=True))
        for key, version in found.items():
            if not self.rights.permits(self.rights.facts("DeleteObject", key).load(version)):
                outcomes[key] = not_yours()
            elif version is not None and confirmed.is_before(version, self.store.clock):
                outcomes[key] = NotTransferred(Reason.NEWER)
            elif version is not None:
                # With versioning, a write in this very moment can only end up in the bin.
                is_kept = bucket.versioning.value == Versioning.ENABLED
                condition = None if is_kept else WriteCondition(if_version=version)
                wanted.append(DeleteKey(key, None, condition, writer=self.writer, job_ms=time_ms))
        results = await Watched.of(self).delete_many(bucket, wanted, [found[e.key] for e in wanted])
        for each, result in zip(wanted, results, strict=True):
            if isinstance(result, CallerError):
                is_changed = isinstance(result, PreconditionFailed)
                outcomes[each.key] = NotTransferred(Reason.CHANGED) if is_changed else result
        return [outcomes.get(key) for key in keys]


def _options(condition: WriteCondition | None) -> dict[str, str | None]:
    if condition is None:
        return {}
    return {IF_MATCH: condition.if_match, IF_NONE_MATCH: condition.if_none_match}
