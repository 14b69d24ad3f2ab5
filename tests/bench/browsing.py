"""Measure what the file browser's first screens cost a node.

    python -m tests.bench.browsing DIRECTORY

`DIRECTORY` is a node that `tests.bench.household` has generated, and the benchmark runs on a copy
of it. Figures are CPU time of the node. With the generator's `--no-index`, they include the build
of the file index.
"""

from __future__ import annotations

import argparse
import itertools
import time
from collections.abc import Callable
from pathlib import Path

from tests.bench.household import (
    BUCKET,
    FLAT_FOLDER,
    Console,
    Household,
    files,
    is_idle,
    running_copy,
)
from tests.support.waiting import until

REPEATS = 3


def stretches(console: Console, path: str, **query: object) -> list[dict]:
    """Request what the page does, and return the responses."""
    found = [console.get(path, **query)]
    while found[-1]["next"]:
        found.append(console.get(path, **query, **{"from": found[-1]["next"]}))
    return found


def cpu_of(node: Household, work: Callable[[], object], repeats: int = REPEATS) -> float:
    before = node.cpu_seconds()
    for _ in range(repeats):
        work()
    return (node.cpu_seconds() - before) / repeats


def wait_until_idle(node: Household) -> None:
    while cpu_of(node, lambda: time.sleep(1), 1) > 0.03:
        pass


def sstable_bytes(node: Household) -> int:
    return sum(each.stat().st_size for each in node.directory.rglob("segment-*"))


def build_index(node: Household, console: Console) -> None:
    size, before = sstable_bytes(node), node.cpu_seconds()
    console.get(f"/api/objects/{node.bucket_id}/sorted", folder="")
    # A node that waits for its disk uses no CPU time either.
    until(lambda: is_idle(node, "File index builder"), 3600, pause=2)
    wait_until_idle(node)
    grown = (sstable_bytes(node) - size) / 1e6
    print(f"index of {BUCKET}: {node.cpu_seconds() - before:.1f} CPU-s, {grown:.1f} MB")


def screens(node: Household, console: Console) -> None:
    base = f"/api/objects/{node.bucket_id}"

    def show(name: str, route: str, **query: object) -> None:
        found: list[dict] = []
        query["screen"] = 1
        cpu = cpu_of(node, lambda: found.extend(stretches(console, base + route, **query)))
        read = sum(each["read"] for each in found) // REPEATS
        each = cpu / node.count * 1e6
        print(f"{name:<34}{cpu:7.3f} CPU-s {each:6.2f} µs a file {read:8} rows read", flush=True)

    def top_folder() -> None:
        for entry in stretches(console, f"{base}/sorted", folder="")[0]["entries"]:
            assert stretches(console, f"{base}/size", folder=entry["key"])[0]["isWhole"]

    show("bin", "/bin", folder="")
    for sort, descending in itertools.product(("name", "size", "modified"), ("", "1")):
        name = f"flat folder by {sort}{', reversed' if descending else ''}"
        show(name, "/sorted", folder=FLAT_FOLDER, sort=sort, descending=descending)
    last = max(each.key for each in files(node.count) if not each.is_deleted)
    show("search for the last name", "/sorted", folder="", search=last.rpartition("/")[2])
    show("search for a common word", "/sorted", folder="", search="jpg")
    print(f"{'top folder with sizes':<34}{cpu_of(node, top_folder):7.3f} CPU-s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("directory", type=Path)
    parser.add_argument("--first-port", type=int)
    options = parser.parse_args()
    with running_copy(options.directory, options.first_port) as node:
        console = node.console()
        wait_until_idle(node)
        if not node.has_index:
            build_index(node, console)
        screens(node, console)


if __name__ == "__main__":
    main()
