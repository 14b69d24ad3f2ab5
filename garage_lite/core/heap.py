"""Controls how much freed memory the C library's allocator retains."""

from __future__ import annotations

from typing import Final

from garage_lite.core import optional

_M_ARENA_MAX: Final = -8
_M_MMAP_THRESHOLD: Final = -3
_M_TRIM_THRESHOLD: Final = -1
"""The options of mallopt, from glibc's malloc.h."""
_HEAP_BLOCK_BYTES_MAX: Final = 4 * 2**20
_SMALL_ALLOCATION_BYTES: Final = 64 * 2**10


def share_one_heap() -> None:
    """Make all threads share one heap that retains freed memory (glibc only).

    Call this before the first thread starts.

    By default each thread has its own heap. Blocks pass from the event loop to the hashing and
    writing threads, so every heap grows to the size that all threads need together. Also by
    default, block-sized allocations are returned to the system as soon as they are freed, and are
    faulted in again page by page for the next block. That accounts for a fifth of the cost of a
    large upload.
    """
    optional.set_malloc_option(_M_ARENA_MAX, 1)
    optional.set_malloc_option(_M_TRIM_THRESHOLD, 32 * 2**20)
    let_blocks_grow_heap(True)


def let_blocks_grow_heap(may_grow: bool) -> None:
    """Choose whether a block that fits no free part of the heap enlarges it, or is mapped alone.

    Mapping costs page faults. But transfers soon touch every free part of the heap again, however
    often it is trimmed, so the heap's size decides the peak.
    """
    limit = _HEAP_BLOCK_BYTES_MAX if may_grow else _SMALL_ALLOCATION_BYTES
    optional.set_malloc_option(_M_MMAP_THRESHOLD, limit)


def give_back_free_memory() -> None:
    """Return the allocator's free memory to the system (glibc only).

    This takes a few milliseconds, during which allocations block. A heap that mixes blocks with
    small objects becomes fragmented: after hours of uploads it holds twice the memory that is in
    use.
    """
    optional.trim_heap()
