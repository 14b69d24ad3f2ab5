"""The door from a node to the caretaker, where there is one."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from garage_lite.privileged.protocol import (
    ANSWER_BYTES_MAX,
    SOCKET,
    Disk,
    Refused,
    read_answer,
    written,
)

ANSWER_SECONDS_MAX: Final = 900.0
"""A file system on a big, slow disk takes minutes."""


class Caretaker:
    """Does for a node what needs the superuser. Without one, all is refused as `absent`."""

    def __init__(self, path: str = SOCKET) -> None:
        self.path = path

    async def ask(self, verb: str, **arguments: object) -> Any:
        """What the verb gives; see protocol.py. Raises Refused."""
        try:
            reader, writer = await asyncio.open_unix_connection(self.path, limit=ANSWER_BYTES_MAX)
        except OSError as error:
            raise Refused("absent", f"no caretaker at {self.path}: {error.strerror}") from error
        try:
            async with asyncio.timeout(ANSWER_SECONDS_MAX):
                writer.write(written({"verb": verb, **arguments}))
                await writer.drain()
                return read_answer(await reader.readline())
        except TimeoutError as error:
            raise Refused("failed", f"{verb} takes too long") from error
        except (OSError, ValueError) as error:  # ValueError: a line beyond the limit
            raise Refused("failed", f"the caretaker went away: {error}") from error
        finally:
            writer.close()

    async def disks(self) -> list[Disk]:
        """All of this box; none where there is no caretaker. Raises Refused."""
        try:
            return [Disk(**told) for told in await self.ask("list_disks")]
        except Refused as refused:
            if refused.code != "absent":
                raise
            return []
