"""Access to the machine's clocks, sleep, randomness and memory, and to process exit.

No other module reads or changes these directly.
"""

from __future__ import annotations

import contextlib
import os
import re
import resource
import select
import time
from collections.abc import Mapping
from typing import Final, NoReturn
lazy import calendar
lazy from datetime import UTC, datetime, timedelta

from garage_lite.core import optional
from garage_lite.core.ports import Clock
lazy from garage_lite.systemd import SystemdNotifier

_STATM: Final = "/proc/self/statm"
"""Memory usage in pages. The second field is the resident set, and the third is its file-backed
part. See proc(5)."""
_SMAPS: Final = "/proc/self/smaps"
_READ_ONLY_MAPPING: Final = rb"(?ms)^(\w+)-(\w+) r-.p [^\n]* /.*?^Anonymous: +(\d+)"
"""A private mapping of a file, with the size of its pages that differ from the file."""
_PAGE_BYTES: Final = os.sysconf("SC_PAGE_SIZE")
CA_BUNDLES: Final = (
    "/usr/lib/ssl/cert.pem",  # where Debian's OpenSSL looks by itself
    "/etc/ssl/certs/ca-certificates.crt",  # Arch, Gentoo, NixOS
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  # Fedora, RHEL
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",  # openSUSE
    "/etc/ssl/certs/ca-bundle.crt",
    "/etc/ssl/cert.pem",
)
_CALENDAR_CYCLE_SECONDS: Final = 146_097 * 86_400
"""The Gregorian calendar repeats every 400 years."""
_OPEN_FILES: Final = 65_536
_ID_BYTES: Final = 16
"""The length of a version id."""
_IDS_PER_DRAW: Final = 64


class SystemClock(Clock):
    """A `Clock` backed by the operating system's wall clock and monotonic clock."""

    def now_us(self) -> int:
        return time.time_ns() // 1000

    def monotonic_us(self) -> int:
        # It also advances while the machine is suspended, so leases still expire on time.
        return optional.boot_clock()() // 1000


class SystemEntropy:
    """An `Entropy` source backed by the operating system's random number generator.

    Ids are drawn many at a time, because every PUT needs one and the system call releases the GIL.
    An instance may be shared by threads, but not across a fork.
    """

    def __init__(self) -> None:
        self._ids: list[bytes] = []

    def token(self, length: int) -> bytes:
        if length != _ID_BYTES:
            return os.urandom(length)
        try:
            return self._ids.pop()
        except IndexError:
            block = os.urandom(_IDS_PER_DRAW * length)
            self._ids = [block[at : at + length] for at in range(length, len(block), length)]
            return block[:length]


def minute_of_day(now_us: int) -> int:
    """Return the minute of the day, 0 to 1439, in the local time zone."""
    local = time.localtime(now_us // 1_000_000)
    return local.tm_hour * 60 + local.tm_min


def offset_ms(at_ms: int) -> int:
    """Return the local time zone's offset from UTC at the given time."""
    try:
        return time.localtime(at_ms // 1000).tm_gmtoff * 1000
    except OverflowError:  # time_t has 32 bits in the armhf build
        return time.localtime(_before_2038(at_ms // 1000)).tm_gmtoff * 1000


def _before_2038(seconds: int) -> int:
    """Return the same date and time in the last year before 2038 that has the same calendar."""
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds % _CALENDAR_CYCLE_SECONDS)
    february = calendar.monthrange(moment.year, 2)  # its first weekday and its length
    year = max(each for each in range(2010, 2038) if calendar.monthrange(each, 2) == february)
    return int(moment.replace(year=year).timestamp())


def find_certificate_authorities() -> None:
    """Point OpenSSL, and the programs that this process starts, to the system's CA bundle.

    The single file contains Debian's OpenSSL, which looks only in /usr/lib/ssl.
    """
    if "SSL_CERT_FILE" in os.environ or "SSL_CERT_DIR" in os.environ:
        return
    bundle = next(filter(os.path.isfile, CA_BUNDLES), None)
    if bundle is not None and bundle != CA_BUNDLES[0]:
        os.environ["SSL_CERT_FILE"] = bundle


def raise_open_files_limit() -> None:
    """Raise the limit on open files to what a node may need, or to the hard limit if that is lower.
    A shell's default is 1,024."""
    given, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if given < min(most, _OPEN_FILES):
        # If the limit cannot be raised, the listeners accept fewer connections.
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (min(most, _OPEN_FILES), most))


def systemd_notifier() -> SystemdNotifier:
    """Return a notifier for the service manager that started this process, if there is one."""
    return SystemdNotifier(os.environ, os.getpid(), lambda: time.monotonic_ns() // 1000)


def environment() -> Mapping[str, str]:
    return os.environ


def user_id() -> int:
    return os.geteuid()


def is_journal(environ: Mapping[str, str], descriptor: int = 2) -> bool:
    """Return whether journald reads a descriptor. A child with another stderr also inherits the
    variable, so that alone proves nothing."""
    with contextlib.suppress(OSError):
        status = os.fstat(descriptor)
        return environ.get("JOURNAL_STREAM") == f"{status.st_dev}:{status.st_ino}"
    return False


def exit_now(status: int) -> NoReturn:
    """Exit immediately, without waiting for other threads. Data already on disk is unaffected."""
    os._exit(status)


def pause(seconds: float) -> None:
    """Put the calling thread to sleep. Never call this on the event loop."""
    # time.sleep fails with EINVAL under libfaketime 0.9.10, with which people test wrong clocks.
    select.select([], [], [], seconds)


def release_program_pages() -> None:
    """Unmap the pages of the program and its libraries. Those that are used again come back from
    the page cache, and the kernel can then tell them from those that only the start needed."""
    with contextlib.suppress(OSError), open(_SMAPS, "rb") as file:
        for start, end, changed in re.findall(_READ_ONLY_MAPPING, file.read()):
            if not int(changed):
                optional.unmap_pages(int(start, 16), int(end, 16) - int(start, 16))


def anonymous_bytes() -> int:
    """Return this process's resident memory that is not file-backed, or 0 if that is unknown."""
    try:
        with open(_STATM, "rb") as file:
            _, resident, shared = file.read().split()[:3]
    except OSError:
        return 0
    return (int(resident) - int(shared)) * _PAGE_BYTES
