"""Fetches the files of a release. Every node sends the same headers, with no version, id or cookie.

The address may be plain HTTP, because nothing is used before its signature has been verified.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Final
from urllib.parse import quote

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.limits import KIB
from garage_lite.core.text.message import said
from garage_lite.outgoing.client import REQUEST_SECONDS, STALL_SECONDS, new_session
from garage_lite.outgoing.failures import FAILURES, describe_failure, host_of, without_secrets
from garage_lite.updates.feed import FEED_BYTES_MAX
from garage_lite.updates.install import UpdateDownload
from garage_lite.updates.manifest import MANIFEST_NAME

DOWNLOAD_SECONDS_MAX: Final = 3600
"""A release has at most 30 MB. A server that trickles it must not block later updates."""
_HEADERS: Final = {"User-Agent": "garage-lite", "Accept-Encoding": "identity"}


async def fetch_header(folder: str) -> bytes:
    """Return the unverified header and the list that follows it. Raises UpdateRefused."""
    content = bytearray()
    async with contextlib.aclosing(_get(folder, MANIFEST_NAME, REQUEST_SECONDS)) as pieces:
        async for piece in pieces:
            content += piece
            if len(content) >= FEED_BYTES_MAX:
                break
    return bytes(content)


async def fetch_product(folder: str, name: str, download: UpdateDownload) -> str:
    """Download and verify a file, and return its path. Raises UpdateRefused or OSError."""
    try:
        async with contextlib.aclosing(_get(folder, name, DOWNLOAD_SECONDS_MAX)) as pieces:
            async for piece in pieces:
                await asyncio.to_thread(download.write, piece)
        return await asyncio.to_thread(download.finish)
    finally:
        await asyncio.to_thread(download.close)


async def _get(folder: str, name: str, seconds: float) -> AsyncGenerator[bytes]:
    url = f"{folder.rstrip('/')}/{quote(name)}"
    shown = without_secrets(url)
    try:
        async with (
            new_session(seconds, stall_s=STALL_SECONDS, auto_decompress=False) as session,
            session.get(url, headers=_HEADERS) as response,
        ):
            if response.status != 200:
                raise UpdateRefused(said(t"{shown} can't be downloaded: HTTP {response.status}"))
            while piece := await response.content.read(256 * KIB):
                yield piece
    except (*FAILURES, ValueError) as error:
        reason = describe_failure(host_of(url), error)
        raise UpdateRefused(said(t"{shown} can't be downloaded: {reason:message}")) from None
