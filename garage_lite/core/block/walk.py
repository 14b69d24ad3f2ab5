"""The stored position of the walk that looks for every referenced block.

The row exists from the event that calls for a walk until the walk has ended. See
`core/workers/block/presence.py`.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import msgpack

from garage_lite.core.records import pack, unpack

WALK_STATE: Final = "blocks/walk"


class BlockWalk(NamedTuple):
    after: bytes = b""
    """The hash up to which all blocks were checked. Empty at the beginning."""
    is_thorough: bool = False
    """Whether the start of each record is read too."""

    def encode(self) -> bytes:
        packed: bytes = msgpack.packb(pack(self))
        return packed

    @classmethod
    def decode(cls, data: bytes | None) -> BlockWalk:
        return cls() if data is None else unpack(cls, msgpack.unpackb(data))
