"""Controls how much freed memory the C library's allocator retains."""

from __future__ import annotations

from typing import Final

from garage_lite.core import optional

_MALLOC_OPTIONS: Final = ((-8, 1), (-3, 4 * 2**20), (-1, 32 * 2**20))
"""M_ARENA_MAX, M_MMAP_THRESHOLD and M_TRIM_THRESHOLD from glibc's malloc.h, with their values."""


def share_one_heap() -> None:
    """Make all threads share one heap that retains freed memory (glibc only).

    Call this before the first thread starts.

    By default each thread has its own heap. Blocks pass from the event loop to the hashing and
    writing threads, so every heap grows to the size that all threads need together. Also by
    default, block-sized allocations are returned to the system as soon as they are freed, and are
    faulted in again page by page for the next block. That accounts for a fifth of the cost of a
    large upload.
    """
    for option, value in _MALLOC_OPTIONS:
        optional.set_malloc_option(option, value)


def give_back_free_memory() -> None:
    """Return the allocator's free memory to the system (glibc only).

    This takes a few milliseconds, during which allocations block. A heap that mixes blocks with
    small objects becomes fragmented: after hours of uploads it holds twice the memory that is in
    use.
    """
    optional.trim_heap()
