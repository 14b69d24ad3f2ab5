"""Splits a stream of chunks into blocks without copying them.

A block is a list of parts. The parts are the chunks as they arrived, sliced as memory views at
block boundaries. Small chunks are coalesced, so a client that sends single bytes does not cost one
Python object per byte. Coalescing also gives hash functions long inputs, since they do not release
the GIL below 2 KiB.

This module knows nothing about what happens to a block.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.ports import Buffer

SMALL_BYTES: Final = 64 * 1024
"""Chunks smaller than this are coalesced into parts of at least this size."""


class Chunker:
    """A splitter that turns chunks into blocks of `block_bytes`. `cut` ends a block early."""

    __slots__ = ("_block_bytes", "_gathered", "_parts", "held")

    def __init__(self, block_bytes: int) -> None:
        self._block_bytes = block_bytes
        self._parts: list[Buffer] = []
        self._gathered = bytearray()
        self.held = 0
        """Size of the unfinished block in bytes. It is less than `block_bytes` after each call."""

    def feed(self, chunk: Buffer) -> list[list[Buffer]]:
        """Add the next chunk and return the blocks that it completes, in order."""
        blocks: list[list[Buffer]] = []
        rest = chunk
        while self.held + len(rest) >= self._block_bytes:
            room = self._block_bytes - self.held
            whole = memoryview(rest)
            self._take(whole[:room] if room < len(rest) else rest)
            rest = whole[room:]
            blocks.append(self.cut())
        if len(rest):
            self._take(rest)
        return blocks

    def cut(self) -> list[Buffer]:
        """End the current block and return its parts. The list is empty if no bytes are
        buffered."""
        self._close_gathered()
        parts, self._parts, self.held = self._parts, [], 0
        return parts

    def _take(self, part: Buffer) -> None:
        self.held += len(part)
        if len(part) >= SMALL_BYTES:
            self._close_gathered()
            self._parts.append(part)
            return
        self._gathered += part
        if len(self._gathered) >= SMALL_BYTES:
            self._close_gathered()

    def _close_gathered(self) -> None:
        if self._gathered:
            self._parts.append(self._gathered)
            self._gathered = bytearray()
