"""Benchmark reporting: measurements of a server process, relative to the machine's speed.

CPU time is read from /proc before and after a fixed amount of work, so a slow client or a busy
machine barely affects it. A calibration in the same run records how fast the machine was at the
time.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from tests.bench.syncs import SyncCounts, disk_counts

GB = 1e9
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


# --- calibration


@dataclass(frozen=True)
class Calibration:
    """The current speed of this machine. Every reported ratio is relative to these values."""

    hash_seconds_per_gb: float
    """CPU time for MD5 and SHA-256 of the same bytes, the minimum work for a signed upload."""
    python_microseconds: float
    """CPU time for one iteration of a fixed Python loop of about a hundred steps."""
    disk_seconds_per_gb: float
    """CPU time to write and sync files of 1 MiB.

    If the host reclaims a virtual machine's unused memory, fresh pages for a file cost five times
    as much as reused ones. The cost of a large upload varies accordingly.
    """
    python_mib: float
    """Peak memory of an idle interpreter."""


def calibrate() -> Calibration:
    """Measure the speed of this machine. Takes about one second."""
    block = bytes(range(256)) * 4096
    before = time.process_time()
    for _ in range(128):
        hashlib.sha256(block)
        hashlib.md5(block, usedforsecurity=False)
    hashed = (time.process_time() - before) / (128 * len(block) / GB)
    turns = 20_000
    before = time.process_time()
    for turn in range(turns):
        _interpreted_work(turn)
    interpreted = (time.process_time() - before) / turns * 1e6
    return Calibration(hashed, interpreted, _disk_seconds_per_gb(block), _python_mib())


def _python_mib() -> float:
    show = "print(open('/proc/self/status').read())"
    status = subprocess.check_output([sys.executable, "-c", show], text=True)
    return _mib("VmHWM", status)


def _disk_seconds_per_gb(block: bytes) -> float:
    files = 64
    with tempfile.TemporaryDirectory() as directory:
        before = time.process_time()
        for number in range(files):
            with open(f"{directory}/{number}", "wb", buffering=0) as file:
                file.write(block)
                os.fdatasync(file)
        return (time.process_time() - before) / (files * len(block) / GB)


def _interpreted_work(turn: int) -> int:
    headers = {f"header-{n}": f"value {turn} {n}" for n in range(12)}
    joined = "".join(f"{name}:{value.strip()}\n" for name, value in sorted(headers.items()))
    return len(joined.encode().split(b"\n"))


# --- the server process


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


def _mib(name: str, status: str) -> float:
    """Return a field from the text of /proc/PID/status in MiB, or 0 if it is missing."""
    found = re.search(rf"{name}:\s+(\d+) kB", status)
    return int(found[1]) / 1024 if found else 0.0


def _stat(pid: int) -> list[str]:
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


# --- phases


@dataclass
class Result:
    """The result of one phase of one run. Zero means that the phase does not measure a value."""

    name: str
    wall_seconds: float = 0.0
    cpu_seconds: float = 0.0
    requests: int = 0
    """Number of requests, or of keys for a listing."""
    payload_bytes: int = 0
    latencies: list[float] = field(default_factory=list)
    """Latency of each request, in seconds."""
    machine: Calibration | None = None
    """The calibration in effect during the phase."""
    rss_peak_mib: float = 0.0
    anonymous_peak_mib: float = 0.0
    syncs: int | None = None
    flushes: int = 0

    @property
    def cost(self) -> float:
        """CPU seconds per byte, or per request if the phase does not count bytes."""
        return self.cpu_seconds / (self.payload_bytes or self.requests or 1)

    def percentile_ms(self, share: float) -> float:
        ordered = sorted(self.latencies)
        return ordered[min(int(len(ordered) * share), len(ordered) - 1)] * 1000 if ordered else 0.0


def line(result: Result, machine: Calibration) -> str:
    """Format throughput, CPU cost, latencies and memory, then their ratios to the calibration."""
    words = [f"{result.name:<22}{result.wall_seconds:8.2f} s"]
    if result.payload_bytes:
        gb = result.payload_bytes / GB
        cost = result.cpu_seconds / gb
        words.append(f"{gb * 1000 / result.wall_seconds:8.0f} MB/s  {cost:6.2f} CPU-s/GB")
    elif result.requests:
        cost = result.cpu_seconds / result.requests * 1e6
        words.append(f"{result.requests / result.wall_seconds:8.0f} /s    {cost:6.0f} CPU-us each")
    if result.latencies:
        p50, p99 = result.percentile_ms(0.5), result.percentile_ms(0.99)
        words.append(f"p50 {p50:7.2f} p99 {p99:7.2f} max {result.percentile_ms(1):7.2f} ms")
    words.append(f"peak {result.rss_peak_mib:4.0f} MiB, anon {result.anonymous_peak_mib:4.0f}")
    return "  ".join([*words, _flushes(result), _ratios(result, machine)])


def _flushes(result: Result) -> str:
    """Format the syncs and flushes per MiB, or per request if the phase does not count bytes."""
    units = result.payload_bytes / 2**20 or result.requests or 1
    syncs = "" if result.syncs is None else f"{result.syncs / units:.2f} syncs, "
    unit = "per MiB" if result.payload_bytes else "each" if result.requests else "in all"
    return f"{syncs}{result.flushes / units:.2f} flushes {unit}"


def _ratios(result: Result, machine: Calibration) -> str:
    """Format the measurements relative to the speed of this machine.

    The unit of time is the time to hash the same bytes, or one calibration loop iteration if the
    phase does not count bytes. Latencies are in loop iterations. Memory is in multiples of an idle
    interpreter.
    """
    turn = machine.python_microseconds / 1e6
    unit = machine.hash_seconds_per_gb / GB if result.payload_bytes else turn
    work = unit * (result.payload_bytes or result.requests)
    words = [f"speed {work / result.wall_seconds:.3f}"]
    if work:
        words.append(f"CPU {result.cpu_seconds / work:.2f}")
    if result.latencies:
        words += [f"p{n} {result.percentile_ms(n / 100) / 1000 / turn:.0f}" for n in (50, 99)]
    words.append(f"peak {result.rss_peak_mib / machine.python_mib:.1f}")
    return f"({' '.join(words)} x this machine)"


class Report:
    """Runs phases, prints each result when its phase ends, and can save the results as JSON."""

    def __init__(
        self, server: Processes, sync_counts: Callable[[], SyncCounts] = disk_counts
    ) -> None:
        self.server = server
        self.sync_counts = sync_counts
        self.results: list[Result] = []
        self.calibrate()

    def calibrate(self) -> None:
        """Calibrate again, for the phases that follow."""
        self.machine = calibrate()
        print(
            f"this machine: {self.machine.hash_seconds_per_gb:.2f} CPU-s/GB hashing, "
            f"{self.machine.python_microseconds:.1f} us a turn, "
            f"{self.machine.disk_seconds_per_gb:.2f} CPU-s/GB durable files"
        )

    @contextlib.contextmanager
    def phase(self, name: str) -> Iterator[Result]:
        """Measure the enclosed block. The caller fills in requests, bytes and latencies."""
        result = Result(name, machine=self.machine)
        self.server.forget_peak()
        peak = AnonymousPeak(self.server)
        peak.start()
        before = self.sync_counts()
        cpu, began = self.server.cpu_seconds(), time.perf_counter()
        yield result
        result.wall_seconds = time.perf_counter() - began
        result.cpu_seconds = self.server.cpu_seconds() - cpu
        after = self.sync_counts()
        result.flushes = after.flushes - before.flushes
        if after.syncs is not None and before.syncs is not None:
            result.syncs = after.syncs - before.syncs
        peak.done.set()
        peak.join()
        result.rss_peak_mib = self.server.memory_mib("VmHWM")
        result.anonymous_peak_mib = peak.mib
        self.results.append(result)
        print(line(result, self.machine), flush=True)

    def tell_least(self) -> None:
        """Print the cheapest run of each phase that ran more than once."""
        runs: dict[str, list[Result]] = {}
        for result in self.results:
            runs.setdefault(result.name, []).append(result)
        for same in runs.values():
            if len(same) > 1:
                least = min(same, key=lambda result: result.cost)
                print(f"least of {len(same)}: {line(least, least.machine or self.machine)}")

    def save(self, path: Path) -> None:
        phases = [asdict(result) | {"latencies": None} for result in self.results]
        for phase, result in zip(phases, self.results, strict=True):
            phase["percentiles_ms"] = {
                str(share): round(result.percentile_ms(share), 3) for share in (0.5, 0.9, 0.99, 1)
            }
            del phase["latencies"]
        document = {"machine": asdict(self.machine), "phases": phases}
        path.write_text(json.dumps(document, indent=1) + "\n")
