"""A model of a spinning disk below real ext4. It requires root.

An image file is served through FUSE to a loop device, and each request takes the time that the disk
would need. A request that does not continue the last one costs a seek, and so does the first one
after a flush. The disk has a write cache, and reads a little ahead.
"""

from __future__ import annotations

import contextlib
import json
import os
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

from tests.disks.table import fuse_image
from tests.support.tiers import ROOT

BYTES_PER_SECOND = 120e6
SEEK_SECONDS = 0.012
WRITE_CACHE_BYTES = 8e6
READ_AHEAD_BYTES = 2e6
KERNEL_READ_AHEAD_SECTORS = 256
"""The default for a USB disk. That of a loop device can be much larger."""


@dataclass
class Counts:
    seeks: int = 0
    flushes: int = 0
    written_bytes: int = 0
    busy_seconds: float = 0.0

    def since(self, earlier: Counts) -> Counts:
        return Counts(**{name: now - getattr(earlier, name) for name, now in asdict(self).items()})


class Head:
    """The position of the disk's head, and the time at which its queued work ends."""

    def __init__(self) -> None:
        self.counts = Counts()
        self._offset: int | None = None
        self._idle_at = 0.0

    def read(self, offset: int, length: int, now: float) -> float:
        """Each of these methods returns the time at which its request is answered."""
        self._transfer(offset, length, now, head_start=READ_AHEAD_BYTES / BYTES_PER_SECOND)
        return self._idle_at

    def write(self, offset: int, length: int, now: float) -> float:
        self._transfer(offset, length, now, head_start=0)
        self.counts.written_bytes += length
        return self._idle_at - WRITE_CACHE_BYTES / BYTES_PER_SECOND

    def flush(self) -> float:
        self.counts.flushes += 1
        self._offset = None
        return self._idle_at

    def _transfer(self, offset: int, length: int, now: float, head_start: float) -> None:
        passing_seconds = -1 if self._offset is None else (offset - self._offset) / BYTES_PER_SECOND
        if not 0 <= passing_seconds <= SEEK_SECONDS:
            passing_seconds, head_start = SEEK_SECONDS, 0
            self.counts.seeks += 1
        seconds = passing_seconds + length / BYTES_PER_SECOND
        self.counts.busy_seconds += seconds
        self._idle_at = max(self._idle_at, now - head_start) + seconds
        self._offset = offset + length


def serve(image_path: str, mount_point: str) -> None:
    """Serve the image until the input ends. Each line of input is answered with the counts."""
    image, device, head = os.open(image_path, os.O_RDWR), fuse_image.mount(mount_point), Head()

    def answer(operation: int, request: bytes) -> bytes:
        due = now = time.monotonic()
        if operation in (fuse_image.READ, fuse_image.WRITE):
            transfer = head.read if operation == fuse_image.READ else head.write
            due = transfer(*fuse_image.TRANSFER.unpack_from(request), now)
        elif operation == fuse_image.FSYNC:
            due = head.flush()
        body = fuse_image.answer(image, operation, request, {"is_failing": False, "bad_bytes": ()})
        if (seconds := due - time.monotonic()) > 0:
            time.sleep(seconds)
        return body

    while True:
        if sys.stdin not in select.select([sys.stdin, device], [], [])[0]:
            fuse_image.serve_one(device, answer)
        elif sys.stdin.readline():
            print(json.dumps(asdict(head.counts)), flush=True)
        else:
            return


class SpinningDisk:
    def __init__(self, path: Path, server: subprocess.Popen[str]) -> None:
        self.path, self._server = path, server

    def counts(self) -> Counts:
        print(file=self._server.stdin, flush=True)
        return Counts(**json.loads(self._server.stdout.readline()))

    def forget(self) -> None:
        """Write everything out, and drop the packs from the page cache."""
        _must("sync", "--file-system", self.path)
        for path in self.path.rglob("*.pack"):
            with path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def spinning_disk(path: Path) -> Iterator[SpinningDisk]:
    """Mount a new disk at `path`, within `own_mounts`."""
    image, served = path.with_suffix(".image"), path.with_suffix(".served")
    path.mkdir()
    served.touch()
    _must("truncate", "--size=16G", image)
    eager = "lazy_itable_init=0,lazy_journal_init=0"
    _must("mkfs.ext4", "-q", "-m0", "-N60000", "-Jsize=64", "-E", eager, image)
    command = [sys.executable, "-m", __spec__.name, image, served]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with contextlib.ExitStack() as undo:
        undo.callback(image.unlink)
        undo.callback(_must, "umount", "--lazy", served)
        disk = SpinningDisk(path, undo.enter_context(subprocess.Popen(command, cwd=ROOT, **pipes)))
        disk.counts()  # The image is being served once this returns.
        device = _must("losetup", "--find", "--show", served)
        undo.callback(_must, "losetup", "--detach", device)
        undo.callback(_must, "blockdev", "--setra", _must("blockdev", "--getra", device), device)
        _must("blockdev", "--setra", KERNEL_READ_AHEAD_SECTORS, device)
        # The journal's periodic commit would add flushes that depend on the machine's speed.
        _must("mount", "-o", "noatime,commit=600", device, path)
        undo.callback(_must, "umount", path)
        yield disk


def _must(*words: object) -> str:
    return subprocess.check_output([*map(str, words)], text=True, timeout=120).strip()


if __name__ == "__main__":
    serve(*sys.argv[1:])
