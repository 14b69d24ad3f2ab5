"""Fetches the files of a release. Every node sends the same headers, with no version, id or cookie.

The address may be plain HTTP, because nothing is used before its signature has been verified.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final
from urllib.parse import quote

import aiohttp

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.outgoing.client import REQUEST_SECONDS, STALL_SECONDS, new_session
from garage_lite.outgoing.failures import describe_failure, host_of, without_secrets
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import HEADER_BYTES_MAX, MANIFEST_NAME, is_header_complete

DOWNLOAD_SECONDS_MAX: Final = 3600
"""A release has at most 30 MB. A server that trickles it must not block later updates."""
_HEADERS: Final = {"User-Agent": "garage-lite", "Accept-Encoding": "identity"}


async def fetch_header(folder: str) -> bytes:
    """Return the unverified beginning of the release's update file. Raises UpdateRefused."""
    beginning = b""
    async with _get(folder, MANIFEST_NAME, REQUEST_SECONDS) as body:
        while not is_header_complete(beginning) and (more := await body.read(HEADER_BYTES_MAX)):
            beginning += more
    return beginning


async def fetch_product(folder: str, name: str, download: UpdateDownload) -> str:
    """Download and verify a file, and return its path. Raises UpdateRefused or OSError."""
    try:
        async with _get(folder, name, DOWNLOAD_SECONDS_MAX) as body:
            while data := await body.read(256 * KIB):
                await asyncio.to_thread(download.write, data)
        return await asyncio.to_thread(download.finish)
    finally:
        await asyncio.to_thread(download.close)


@contextlib.asynccontextmanager
async def _get(folder: str, name: str, seconds: float) -> AsyncIterator[aiohttp.StreamReader]:
    url = f"{folder.rstrip('/')}/{quote(name)}"
    shown = without_secrets(url)
    try:
        async with (
            new_session(seconds, stall_s=STALL_SECONDS, auto_decompress=False) as session,
            session.get(url, headers=_HEADERS) as response,
        ):
            if response.status != 200:
                raise UpdateRefused(f"{shown} can't be downloaded: HTTP {response.status}")
            yield response.content
    except (aiohttp.ClientError, TimeoutError) as error:
        reason = describe_failure(host_of(url), error)
        raise UpdateRefused(f"{shown} can't be downloaded: {reason}") from None
