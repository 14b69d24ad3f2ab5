"""The machine's clock, sleep, randomness, cores and memory, and the end of this process. Nothing
else reads or sets them."""

from __future__ import annotations

import contextlib
import ctypes
import os
import resource
import time
from typing import TYPE_CHECKING, Final, NoReturn

if TYPE_CHECKING:
    from garage_lite.systemd import Supervisor

_STATM: Final = "/proc/self/statm"
"""proc(5): pages; the second field is what is resident, the third what of it are files'."""
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
_OPEN_FILES: Final = 65_536
_MALLOC_OPTIONS: Final = ((-8, 1), (-3, 4 * 2**20), (-1, 32 * 2**20))
"""malloc.h of glibc: M_ARENA_MAX, M_MMAP_THRESHOLD, M_TRIM_THRESHOLD."""


class SystemClock:
    """`Clock` on the operating system's wall clock and monotonic clock."""

    def now_us(self) -> int:
        return time.time_ns() // 1000

    def monotonic_us(self) -> int:
        # Also goes on while the machine sleeps: a lease must not outlive that.
        return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1000


class SystemEntropy:
    """`Entropy` on the operating system's generator."""

    def token(self, length: int) -> bytes:
        return os.urandom(length)


def minute_of_day(now_us: int) -> int:
    """The minute of the day, 0 to 1439, on the clocks of the place where the node is."""
    local = time.localtime(now_us // 1_000_000)
    return local.tm_hour * 60 + local.tm_min


def offset_ms(at_ms: int) -> int:
    """How far the clocks of the place are ahead of UTC at a time."""
    return time.localtime(at_ms // 1000).tm_gmtoff * 1000


def usable_cores() -> int:
    """How many of the machine's cores this process may use."""
    return len(os.sched_getaffinity(0))


def allow_open_files() -> None:
    """As many as a node may need, or the system lets it have; a shell gives 1,024 unless asked."""
    given, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if given < min(most, _OPEN_FILES):
        # Where that is forbidden, ports take fewer connections.
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(most, _OPEN_FILES), most))


def started_by() -> Supervisor:
    """Whoever started this process and wants to hear of it, if anybody."""
    from garage_lite.systemd import Supervisor  # commands of the CLI need none

    return Supervisor(os.environ, os.getpid(), lambda: time.monotonic_ns() // 1000)


def leave(status: int) -> NoReturn:
    """End this process at once, whatever its threads do. What is on the disk stays."""
    os._exit(status)


def pause(seconds: float) -> None:
    """Put the calling thread to sleep; never on the event loop."""
    time.sleep(seconds)


def share_one_heap() -> None:
    """Let all threads allocate from one heap and keep what they free, where the C library is
    glibc. To be called before the first thread starts.

    By default each thread gets its own heap: blocks pass from the loop to the hashing and writing
    threads, so that each heap grows to what all of them need. And memory of a block's size is
    given back to the system as soon as it is free, to be faulted in again page by page for the
    next block: a fifth of the cost of a big upload.
    """
    with contextlib.suppress(AttributeError, OSError):
        mallopt = ctypes.CDLL(None).mallopt
        for option, value in _MALLOC_OPTIONS:
            mallopt(option, value)


def give_back_free_memory() -> None:
    """Return to the system what the allocator keeps of freed memory, where the C library is glibc.
    Takes some milliseconds, in which nothing can be allocated.

    A heap that holds blocks beside small things comes to be full of holes: after hours of uploads
    it keeps twice of what is in use.
    """
    with contextlib.suppress(AttributeError, OSError):
        ctypes.CDLL(None).malloc_trim(0)


def anonymous_bytes() -> int:
    """Memory of this process that no file holds; 0 where the system does not tell."""
    try:
        with open(_STATM, "rb") as file:
            _, resident, shared = file.read().split()[:3]
    except OSError:
        return 0
    return (int(resident) - int(shared)) * _PAGE_BYTES
