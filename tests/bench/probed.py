"""Measures the work of a program that has probe/engine_counts.py inside."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from tests.bench.household import PROBE
from tests.bench.usage import Processes
from tests.support.process import PROGRAM, NodeProcess
from tests.support.waiting import until

WAIT_SECONDS = 86_400
IDLE_WORK = {"rows": 10, "pages": 100, "cpu": 0.5}
"""The polls of an idle node take much longer than a wait for quiet to reach any of these."""


@dataclass
class Work:
    counts: Counter[str] = field(default_factory=Counter)
    peak_mib: float = 0.0
    seconds: float = 0.0

    @classmethod
    def decode(cls, text: str) -> Work:
        report = json.loads(text)
        return cls(Counter(report["counts"]), report["peak_mib"])

    def __add__(self, other: Work) -> Work:
        peak = max(self.peak_mib, other.peak_mib)
        return Work(self.counts + other.counts, peak, self.seconds + other.seconds)

    def parts(self, kind: str) -> dict[str, float]:
        """Return the counts of a kind by task or table, the largest first."""
        found = ((*name.split("/", 1), count) for name, count in self.counts.most_common())
        return {part: count for its_kind, part, count in found if its_kind == kind}

    def total(self, kind: str) -> float:
        return sum(self.parts(kind).values())


class Probe:
    """Install it before the node starts. Without `counts`, it measures only time and memory."""

    def __init__(self, node: NodeProcess, directory: Path, *, counts: bool = True) -> None:
        self.node, self._directory = node, directory
        node.environment |= {
            "PYTHONPATH": str(PROBE),
            "PROBE_DIRECTORY": str(directory),
            "PROBE_COUNTS": "1" if counts else "",
        }

    def _ask(self, *, is_cold: bool = False, advance_seconds: int = 0) -> Work:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(self._directory / "probe"))
            request = {"is_cold": is_cold, "advance_seconds": advance_seconds}
            connection.sendall(json.dumps(request).encode())
            with connection.makefile() as answer:
                return Work.decode(answer.read())

    def start(self) -> Work:
        began = time.monotonic()
        self.node.start()
        return self._ask() + Work(seconds=time.monotonic() - began)

    def run(self, *words: str) -> Work:
        """Run a command, which must succeed, while the node is stopped."""
        began, command = time.monotonic(), [*PROGRAM, "-c", self.node.config, *words]
        environment = os.environ | self.node.environment
        done = subprocess.run(command, env=environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        work = Work.decode((self._directory / "probe.json").read_text())
        return work + Work(seconds=time.monotonic() - began)

    def advance_clock(self, seconds: int) -> None:
        self._ask(advance_seconds=seconds)

    @contextlib.contextmanager
    def measuring(self, *, is_cold: bool = True) -> Iterator[Work]:
        """Yield a result that is filled in at the end. `is_cold` empties the model of the cache."""
        Processes([self.node.process.pid]).forget_peak()
        work, began, before = Work(), time.monotonic(), self._ask(is_cold=is_cold)
        yield work
        after = self._ask()
        work.counts, work.peak_mib = after.counts - before.counts, after.peak_mib
        work.seconds = time.monotonic() - began

    def until(self, condition: Callable[[], Any]) -> Any:
        """Poll less and less often, because the node's answers count as its work."""
        node, began = self.node, time.monotonic()

        def sleep(_: float) -> None:
            time.sleep(min(0.2 + (time.monotonic() - began) / 10, 5))

        return until(condition, WAIT_SECONDS, process=node.process, log=node.log_tail, sleep=sleep)

    def until_quiet(self, seconds: float) -> None:
        """Wait until the node has done next to nothing for so long."""
        last, since = self._ask(), time.monotonic()
        while time.monotonic() - since < seconds:
            time.sleep(seconds / 12)
            now = self._ask()
            if any(now.total(kind) - last.total(kind) > most for kind, most in IDLE_WORK.items()):
                last, since = now, time.monotonic()
