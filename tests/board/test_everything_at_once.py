"""Runs every activity at once for 20 minutes, within the limits of a small board.

    python3 packaging/bootstrap.py test --long small-board

It needs root. BOARD_MINUTES sets another duration. build/small-board.txt gets the figures.
"""

from __future__ import annotations

import contextlib
import os
import re
import statistics
import threading
import time
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait

import pytest

from garage_lite.core.limits import MEMORY_BYTES, MIB
from tests.bench.usage import Processes
from tests.board.activities import PAUSE_SECONDS
from tests.board.nodes import Board, Peer
from tests.support.process import NODE_ENVIRONMENT
from tests.support.thumbnail_service import SOCKET_VARIABLE, stand_in
from tests.support.tiers import ROOT

SECONDS = round(60 * float(os.environ.get("BOARD_MINUTES", "20")))
REPORT = ROOT / "build" / "small-board.txt"
WARM_UP_SECONDS = 300
"""Modules load, and caches and thread pools fill. Growth is judged only if this time fits in the
first quarter of the run."""
GROWTH_MAX = {"anonymous MiB": 6, "threads": 6, "open files": 6}
"""From the lowest value of the second quarter to that of the last. A leak raises the lowest value,
while the others depend on which jobs happen to overlap. One memtable has 6 MiB. The default
thread pool keeps each thread that a peak has needed, up to its bound. A thread that leaked with
each backup, or more often, would still show."""


@pytest.fixture
def nodes(tmp_path, monkeypatch):
    monkeypatch.delitem(NODE_ENVIRONMENT, "SSL_CERT_FILE")  # the authorities take memory
    with stand_in() as service, contextlib.ExitStack() as stack:
        monkeypatch.setitem(NODE_ENVIRONMENT, SOCKET_VARIABLE, service.path)
        pair = Board(tmp_path / "board", service), Peer(tmp_path / "peer")
        for node in pair:
            stack.callback(node.kill)
            node.set_up()
        yield pair


def sample(processes, pids):
    def count(folder):
        return sum(len(os.listdir(f"/proc/{pid}/{folder}")) for pid in pids)

    return {
        "anonymous MiB": processes.memory_mib("RssAnon", pids),
        "threads": count("task"),
        "open files": count("fd"),
    }


def repeat(rounds, pause, stopping):
    """Run an activity until `stopping` is set. Return each round's seconds and verified bytes."""
    results = []
    while not stopping.wait(pause if results else 0):
        started = time.monotonic()
        size = next(rounds)
        results.append((time.monotonic() - started, size))
    return results


def run_activities(board, peer, processes):
    """Return each activity's ended future, and a sample for each second. A failure stops all."""
    stopping, samples, pids = threading.Event(), [], processes.all()
    with contextlib.ExitStack() as stack:
        ready = {}
        for activity in PAUSE_SECONDS:
            ready[activity] = stack.enter_context(contextlib.closing(activity(board, peer)))
            next(ready[activity])
        pool = stack.enter_context(ThreadPoolExecutor(len(ready)))
        stack.callback(stopping.set)
        futures = {
            activity.__name__: pool.submit(repeat, rounds, PAUSE_SECONDS[activity], stopping)
            for activity, rounds in ready.items()
        }
        end = time.monotonic() + SECONDS
        while time.monotonic() < end and not wait(futures.values(), 1, FIRST_EXCEPTION).done:
            assert board.process.poll() is None, board.log_tail()
            samples.append(sample(processes, pids))
    return futures, samples


def lowest_by_quarter(samples, name):
    values, count = [each[name] for each in samples], len(samples)
    return [min(values[n * count // 4 : (n + 1) * count // 4]) for n in range(4)]


def report(results, samples, peak_mib, cores):
    lines = [f"{SECONDS} s, {cores:.2f} cores, at most {peak_mib:.1f} MiB resident"]
    for name in GROWTH_MAX:
        lowest = ", ".join(f"{each:.1f}" for each in lowest_by_quarter(samples, name))
        most = max(each[name] for each in samples)
        lines.append(f"{name}: at least {lowest} by quarter, at most {most:.1f}")
    for name, rounds in results.items():
        seconds, sizes = zip(*rounds, strict=True)
        lines.append(
            f"{name}: {len(rounds)} rounds of {statistics.median(seconds):.1f} s, at most"
            f" {max(seconds):.1f} s, {sum(sizes) / 1e6:.0f} MB verified"
        )
    REPORT.parent.mkdir(exist_ok=True)
    REPORT.write_text("\n".join(lines) + "\n")
    print(*lines, sep="\n")


@pytest.mark.timeout(SECONDS + 1200)
def test_everything_works_at_once(nodes):
    board, peer = nodes
    REPORT.unlink(missing_ok=True)
    processes = Processes([board.process.pid])
    started, cpu_before = time.monotonic(), processes.cpu_seconds()
    log_start = len(board.log.read_text())
    futures, samples = run_activities(board, peer, processes)
    complaints = re.findall(
        r"(?m)^(?:\S+ +(?:WARN|ERROR) |Traceback).*", board.log.read_text()[log_start:]
    )
    print(*complaints, sep="\n")
    results = {name: future.result() for name, future in futures.items()}
    peak_mib = processes.memory_mib("VmHWM")
    cores = (processes.cpu_seconds() - cpu_before) / (time.monotonic() - started)
    report(results, samples, peak_mib, cores)

    assert not complaints
    assert board.asked_itself("ListWorkers", {"errorOnly": True}) == []
    assert board.asked_itself("ListBlockErrors") == []
    assert peak_mib <= MEMORY_BYTES / MIB
    for name, rounds in results.items():
        assert len(rounds) >= max(1, SECONDS // 400), f"{name} made too little progress"
    if SECONDS >= 4 * WARM_UP_SECONDS:
        for name, most in GROWTH_MAX.items():
            _, early, _, late = lowest_by_quarter(samples, name)
            assert late - early <= most, f"{name} grew"
    board.stop()
