"""Uploads files, whole or in parts, and deletes them."""

from __future__ import annotations

from collections.abc import Sequence

from garage_lite.core.errors import CallerError
from garage_lite.core.ids import VersionId
from garage_lite.core.model.access.actions import PUT_OBJECT
from garage_lite.core.model.file_dates import Headers
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.uploads import UploadPart
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.files.scope import Scope
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest, CompleteResult
from garage_lite.core.store.multipart.service import CreateUploadRequest, PartRequest
from garage_lite.core.store.objects.delete import DeleteKey, DeleteResult
from garage_lite.core.store.objects.requests import ANY, Body, PutRequest, WriteCondition


class Writing(Scope):
    """Each method raises AccessDenied before it changes anything."""

    async def existing(self, keys: Sequence[bytes]) -> list[bool]:
        """Return for each key whether an upload would replace a file."""
        rights = self.rights
        if not all(rights.may_list(key) or rights.may(PUT_OBJECT, key) for key in keys):
            raise not_yours()
        return [each is not None for each in await self.store.objects.heads(self.bucket.id, keys)]

    async def require_write(self, key: bytes) -> None:
        """Raise AccessDenied as `write` would."""
        await self.authorize(self.rights.facts("PutObject", key))

    async def write(
        self, key: bytes, body: Body, headers: Headers, *, replace: bool = True
    ) -> ObjectVersion:
        """Store a file. Without `replace`, raises PreconditionFailed if one exists."""
        await self.require_write(key)
        guard = None if replace else WriteCondition(if_none_match=ANY)
        request = PutRequest(self.bucket, key, body, headers, guard=guard)
        return await self.store.objects.put(request)

    async def begin_upload(self, key: bytes, initiator: str, headers: Headers) -> VersionId:
        """Start an upload in parts, and return its id."""
        await self.authorize(self.rights.facts("CreateMultipartUpload", key))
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
        self, key: bytes, upload: VersionId, etags: Sequence[str], size: int
    ) -> CompleteResult:
        """`etags` are in order from part 1, and `size` must be the total size of those parts."""
        await self.authorize(self.rights.facts("CompleteMultipartUpload", key))
        claims = [CompletedPart(number, etag) for number, etag in enumerate(etags, 1)]
        request = CompleteRequest(self.bucket, key, upload, claims, size=size)
        return await self.store.uploads.complete(request)

    async def abort_upload(self, key: bytes, upload: VersionId) -> None:
        await self.authorize(self.rights.facts("AbortMultipartUpload", key))
        await self.store.uploads.abort(self.bucket.id, key, upload)

    async def delete(self, keys: Sequence[bytes]) -> list[DeleteResult | CallerError]:
        """Delete the current version of each key, and return each result in order."""
        for key in keys:
            await self.authorize(self.rights.facts("DeleteObject", key))
        return await self.store.objects.delete_many(self.bucket, [DeleteKey(key) for key in keys])
