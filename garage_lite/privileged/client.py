"""The node's client for the privileged service, which may not be installed."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from garage_lite.core.text.message import said
from garage_lite.privileged.protocol import (
    CHECK_SECONDS_MAX,
    RESPONSE_BYTES_MAX,
    SOCKET,
    HostDisk,
    Refused,
    Volume,
    encode_line,
    read_response,
)

RESPONSE_SECONDS_MAX: Final = 900.0
"""Formatting a large, slow disk takes minutes."""


class PrivilegedClient:
    """Requests operations that need root. If the service is missing, every request is refused as
    `absent`."""

    def __init__(self, path: str = SOCKET) -> None:
        self.path = path

    async def call(self, operation: str, **arguments: object) -> Any:
        """Run an operation (see protocol.py) and return its result. Raises Refused."""
        try:
            reader, writer = await asyncio.open_unix_connection(self.path, limit=RESPONSE_BYTES_MAX)
        except OSError as error:
            raise Refused(
                "absent",
                said(
                    t"can't connect to the privileged service at {self.path}:"
                    t" {error.strerror:message}"
                ),
            ) from error
        extra_seconds = CHECK_SECONDS_MAX if operation == "check_file_system" else 0
        try:
            async with asyncio.timeout(RESPONSE_SECONDS_MAX + extra_seconds):
                writer.write(encode_line({"verb": operation, **arguments}))
                await writer.drain()
                return read_response(await reader.readline())
        except TimeoutError as error:
            raise Refused("failed", said(t"{operation} timed out")) from error
        except (OSError, ValueError) as error:  # ValueError: the line exceeds the limit
            raise Refused(
                "failed",
                said(t"the connection to the privileged service was lost: {error:message}"),
            ) from error
        finally:
            writer.close()

    async def disks(self) -> list[HostDisk]:
        """Return the machine's disks, or an empty list if the service is missing. Raises
        Refused."""
        return [HostDisk(**fields) for fields in await self._list("list_disks")]

    async def unused_disks(self) -> list[HostDisk]:
        """Like `disks`, for the disks that could take a backup. This wakes none of them."""
        return [HostDisk(**fields) for fields in await self._list("list_unused_disks")]

    async def volumes(self) -> list[Volume]:
        """Like `disks`, for the file systems that can hold a backup."""
        return [Volume(**fields) for fields in await self._list("list_volumes")]

    async def _list(self, operation: str) -> list[dict[str, Any]]:
        try:
            return list(await self.call(operation))
        except Refused as refused:
            if refused.code != "absent":
                raise
            return []
