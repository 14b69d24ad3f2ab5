"""Reads the CPU time and memory of processes, and the flushes of disks, from the kernel."""

from __future__ import annotations

import contextlib
import os
import re
import threading
from collections.abc import Sequence
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
_FLUSHES_FIELD = 15
"""Position of the completed flushes in /sys/block/DISK/stat."""


class Processes:
    """A server's processes, given by their ids. Their descendants are included."""

    def __init__(self, pids: Sequence[int]) -> None:
        self.roots = list(pids)

    def all(self) -> list[int]:
        children: dict[int, list[int]] = {}
        for name in os.listdir("/proc"):
            if name.isdigit():
                with contextlib.suppress(OSError):
                    parent = int(_stat(int(name))[1])
                    children.setdefault(parent, []).append(int(name))
        found = list(self.roots)
        for pid in found:
            found += children.get(pid, [])
        return found

    def cpu_seconds(self) -> float:
        """Return the total user and system CPU time so far."""
        ticks = 0
        for pid in self.all():
            with contextlib.suppress(OSError):
                fields = _stat(pid)
                ticks += int(fields[11]) + int(fields[12])
        return ticks / TICKS_PER_SECOND

    def memory_mib(self, name: str, pids: Sequence[int] | None = None) -> float:
        """Return the sum of a /proc/PID/status field (VmHWM, VmRSS, RssAnon), in MiB."""
        total = 0.0
        for pid in pids or self.all():
            with contextlib.suppress(OSError):
                total += _mib(name, Path(f"/proc/{pid}/status").read_text())
        return total

    def forget_peak(self) -> None:
        """Reset VmHWM. Requires the same user or root."""
        for pid in self.all():
            with contextlib.suppress(OSError):
                Path(f"/proc/{pid}/clear_refs").write_text("5")


def main_thread_seconds(pid: int) -> float:
    """Return the CPU time of a process's first thread, which runs a node's event loop."""
    return sum(map(int, _stat(f"{pid}/task/{pid}")[11:13])) / TICKS_PER_SECOND


def _mib(name: str, status: str) -> float:
    """Return a field from the text of /proc/PID/status in MiB, or 0 if it is missing."""
    found = re.search(rf"{name}:\s+(\d+) kB", status)
    return int(found[1]) / 1024 if found else 0.0


def _stat(pid: int | str) -> list[str]:
    """Return the fields of /proc/PID/stat, starting with the state."""
    return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()


class AnonymousPeak(threading.Thread):
    """A thread that samples anonymous (non-evictable) memory 20 times per second."""

    def __init__(self, server: Processes) -> None:
        super().__init__(daemon=True)
        self.server, self.pids, self.done = server, server.all(), threading.Event()
        self.mib = 0.0

    def run(self) -> None:
        while True:
            self.mib = max(self.mib, self.server.memory_mib("RssAnon", self.pids))
            if self.done.wait(0.05):
                return


def disk_flushes() -> int:
    """Return the flushes of all disks so far, which include those of other processes.

    A device without hardware, such as an encrypted volume, would count its disk's flushes again.
    """
    devices = Path("/sys/block").glob("*/device")
    disks = [path.with_name("stat").read_text().split() for path in devices]
    return sum(int(fields[_FLUSHES_FIELD]) for fields in disks if len(fields) > _FLUSHES_FIELD)
