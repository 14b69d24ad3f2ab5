"""An installed program on a simulated disk."""

from __future__ import annotations

import hashlib

from garage_lite.core.ports import OpenMode
from garage_lite.updates.manifest import PROGRAM, Artifact
from tests.sim.harness.files import SimFiles

PATH = "/bin/garage-lite"
OLD, NEW = b"old" * 2000, b"new!" * 2000
PRODUCT = Artifact("given", "amd64", PROGRAM, len(NEW), hashlib.sha256(NEW).hexdigest())


def box(capacity: int = 1 << 40) -> SimFiles:
    """Return a file system that contains only the old program."""
    files = SimFiles(capacity=capacity)
    files.make_directory("/bin")
    file = files.open(PATH, OpenMode.CREATE)
    file.write_at(0, [OLD])
    file.sync()
    files.sync_directory("/bin")
    files.sync_directory("/")
    return SimFiles(files.disk, capacity)


def content(files: SimFiles, path: str = PATH) -> bytes:
    return bytes(files.disk.file(path).content)
