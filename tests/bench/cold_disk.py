"""Measure a start, and how long listings hold up other requests while the metadata is not cached.

    python -m tests.bench.cold_disk DIRECTORY

`tests.bench.household` makes the directory. The node's SSTables are on a simulated disk, which
needs 10 ms for each 64 KiB that have not been read before. During each listing, another client
keeps reading a cached file.
"""

from __future__ import annotations

import argparse
import os
import runpy
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from garage_lite.core.disk.fs.files import LocalFile
from tests.bench.household import BUCKET, FLAT_FOLDER, Household, files, stopped_copy
from tests.waiting import until

SEEK_SECONDS = 0.01
CHUNK_BYTES = 64 * 1024
HOLD_LOOP = ("MainThread", "metadata-read_0")
SEEKS_FILE = "seeks"
"""The node appends one byte to this file in its directory for each seek: "!" if the event loop
waited for it, and otherwise a dot."""


def serve_on_cold_disk(directory: Path) -> None:
    """Run the program with the arguments of this process."""
    read_at, read_cached = LocalFile.read_at, LocalFile.read_cached
    cached, arm = set[tuple[str, int]](), threading.Lock()
    seeks = os.open(directory / SEEKS_FILE, os.O_WRONLY | os.O_CREAT | os.O_APPEND)

    def uncached(file: LocalFile, offset: int, length: int) -> set[tuple[str, int]]:
        path = os.readlink(f"/proc/self/fd/{file._descriptor}")
        chunks = range(offset // CHUNK_BYTES, (offset + length - 1) // CHUNK_BYTES + 1)
        return {(path, chunk) for chunk in chunks if "/segment-" in path} - cached

    def slow_read(file: LocalFile, offset: int, length: int) -> bytes:
        if chunks := uncached(file, offset, length):
            with arm:
                time.sleep(SEEK_SECONDS)
                os.write(seeks, b"!" if threading.current_thread().name in HOLD_LOOP else b".")
                cached.update(chunks)
        return read_at(file, offset, length)

    LocalFile.read_at = slow_read
    LocalFile.read_cached = lambda *place: None if uncached(*place) else read_cached(*place)
    runpy.run_module("garage_lite", run_name="__main__")


def seeks(node: Household) -> str:
    return (node.directory / SEEKS_FILE).read_text()


def measure_start(node: Household) -> None:
    def check() -> dict:
        (workers,) = node.asked("ListWorkers?node=self", {})["success"].values()
        return next(each for each in workers if each["name"] == "Block presence check")

    node.start()
    print(f"start: {node.cpu_seconds():.2f} CPU-s and {len(seeks(node))} seeks", flush=True)
    until(lambda: check()["state"] == "done", 3600, pause=2)
    print(f"then {check()['freeform'][0]}: {node.cpu_seconds():.2f} CPU-s in all", flush=True)


def measure_listing(node: Household, name: str, listing) -> None:
    key = next(file.key for file in files(node.count) if not file.is_deleted)
    with node.s3() as other, ThreadPoolExecutor(1) as pool:
        other.call("GET", BUCKET, key)
        before, longest, running = len(seeks(node)), 0.0, pool.submit(listing)
        while not running.done():
            begun = time.perf_counter()
            assert other.call("GET", BUCKET, key).status == 200
            longest = max(longest, time.perf_counter() - begun)
        running.result()
    made = seeks(node)[before:]
    print(
        f"{name}: {len(made)} seeks, of which {made.count('!')} held the event loop;"
        f" the slowest other GET took {longest:.3f} s"
    )


def measure(node: Household) -> None:
    def list_by_s3(query: str) -> None:
        with node.s3() as s3:
            assert s3.call("GET", BUCKET, query=query).status == 200

    def build_index() -> None:
        until(lambda: console.get(f"{folder}/size", folder="none/")["isWhole"], 3600, pause=1)

    command = [sys.executable, "-m", __spec__.name, "--serve", str(node.directory)]
    node._command = lambda: [*command, "-c", str(node.config)]
    measure_start(node)
    console, folder = node.console(), f"/api/objects/{node.bucket_id}"
    for name, listing in {
        "the top folder in the console": lambda: console.get(folder),
        "the flat folder in the console": lambda: console.get(folder, prefix=FLAT_FOLDER),
        "a year's folders by S3": lambda: list_by_s3("delimiter=%2F&prefix=Photos%2F2020%2F"),
        "the years by S3": lambda: list_by_s3("delimiter=%2F&list-type=2&prefix=Work%2F"),
        "versions by S3": lambda: list_by_s3("delimiter=%2F&prefix=Music%2F&versions="),
        "building the file index": build_index,
        "the flat folder by size": lambda: console.get(
            f"{folder}/sorted", folder=FLAT_FOLDER, sort="size", screen=1
        ),
        "a search": lambda: console.get(f"{folder}/sorted", search="invoice", screen=1),
        "the bin": lambda: console.get(f"{folder}/bin"),
    }.items():
        measure_listing(node, name, listing)


def main() -> None:
    if sys.argv[1:2] == ["--serve"]:
        directory, sys.argv[1:] = sys.argv[2], sys.argv[3:]
        return serve_on_cold_disk(Path(directory))
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("directory", type=Path)
    parser.add_argument("--port", type=int, help="the first of three ports")
    options = parser.parse_args()
    with stopped_copy(options.directory, options.port) as node:
        measure(node)


if __name__ == "__main__":
    main()
