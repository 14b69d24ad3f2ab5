"""Keeps track of a mirror's multipart uploads, so that none stays unfinished on the server.

A key is saved before its upload is created. The uploads of a saved key are found by listing them,
which also covers a crash or a lost response before the id was known.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import Final

from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.engine.interfaces import FatalError
from garage_lite.services.transfer.mirror.record import MirrorRecord

UNFINISHED_MAX: Final = 100
ABORT_SECONDS: Final = 2.0
"""Time for an abort while the mirror stops. If it is too short, the next run aborts the upload."""


class Uploads:
    def __init__(
        self, client: S3Client, record: MirrorRecord, save: Callable[[], Awaitable[None]]
    ) -> None:
        self._client = client
        self._bucket = record.settings.remote_bucket
        self._unfinished = record.uploads
        self._save = save

    @asynccontextmanager
    async def upload(self, key: str, headers: Mapping[str, str]) -> AsyncIterator[str]:
        """Create an upload and yield its id. It is aborted unless the caller completes it."""
        if key in self._unfinished:
            await self._abort(key)
        if len(self._unfinished) >= UNFINISHED_MAX:
            raise FatalError("Too many unfinished uploads could not be aborted on the server.")
        self._unfinished[key] = ""
        seconds: float | None = None
        try:
            await self._save()
            self._unfinished[key] = await self._client.create_upload(self._bucket, key, headers)
            await self._save()
            yield self._unfinished[key]
            self._unfinished[key] = ""
        except asyncio.CancelledError:
            seconds = ABORT_SECONDS
            raise
        finally:
            # After a failure the key stays saved, and `abort_all` reports the error.
            with suppress(errors.RemoteError, TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._abort(key)

    async def abort_all(self) -> None:
        """Abort what earlier attempts left behind. No upload may be running. Raises RemoteError."""
        for key in list(self._unfinished):
            await self._abort(key)

    async def _abort(self, key: str) -> None:
        with suppress(errors.BucketMissing):
            if known := self._unfinished[key]:
                await self._client.abort_upload(self._bucket, key, known)
            for upload_id in await self._listed(key):
                await self._client.abort_upload(self._bucket, key, upload_id)
        del self._unfinished[key]
        await self._save()

    async def _listed(self, key: str) -> list[str]:
        found: list[str] = []
        with suppress(errors.Denied, errors.Unsupported, errors.RequestRejected, errors.Missing):
            async for each in self._client.list_uploads(self._bucket, key):
                if each.key == key and len(found) < UNFINISHED_MAX:
                    found.append(each.upload_id)
        return found
