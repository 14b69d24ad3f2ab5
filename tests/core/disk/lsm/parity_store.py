"""A metadata store with parity files, and ways to damage it."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import replace

from garage_lite.core.limits import KIB, MIB
from tests.core.disk.lsm.examination import copied
from tests.core.disk.lsm.metadata_world import DIRECTORY, SMALL, Model, open_store
from tests.sim.harness.files import PAGE_BYTES, SimFiles
from tests.sim.harness.loop import run

OPTIONS = replace(
    SMALL, memtable_bytes=MIB, log_file_bytes=128 * KIB, sstable_rows_max=10**6, fan_in=4
)
MODEL: Model = {b"\x20\x00%05d" % n: random.Random(n).randbytes(8) for n in range(2500)}


def content(files: SimFiles, path: str) -> bytes:
    return bytes(files.disk.file(path).content)


def overwrite(files: SimFiles, path: str, data: bytes) -> None:
    if not files.exists(path):
        files.do("create", path)
    inode = files.disk.file(path)
    inode.content, inode.durable = bytearray(data), bytearray(data)
    inode.pending.clear()


def named(files: SimFiles, prefix: str, directory: str = DIRECTORY) -> list[str]:
    return [path for path in files.paths() if path.startswith(f"{directory}/{prefix}")]


def _original() -> SimFiles:
    async def write() -> None:
        store = await open_store(files, OPTIONS)
        await store.commit(list(MODEL.items()))
        await store.flush()
        await store.commit([next(iter(MODEL.items()))])
        await store.close()

    files = SimFiles()
    run(write())
    return files


ORIGINAL = _original()


def a_store() -> tuple[SimFiles, str, bytes]:
    """Return a closed store, and the path and content of its only SSTable."""
    files = copied(ORIGINAL)
    (path,) = named(files, "segment-")
    return files, path, content(files, path)


def replace_page(files: SimFiles, path: str, at: int, make: Callable[[int], bytes]) -> None:
    data = content(files, path)
    length = len(data[at : at + PAGE_BYTES])
    overwrite(files, path, data[:at] + make(length) + data[at + length :])


DAMAGE: dict[str, Callable[[SimFiles, str, int], None]] = {
    "bit": lambda files, path, at: files.rot(path, min(at + 77, files.file_size(path) - 1)),
    "zeros": lambda files, path, at: replace_page(files, path, at, bytes),
    "garbage": lambda files, path, at: replace_page(files, path, at, random.Random(at).randbytes),
    "bad sector": lambda files, path, at: files.spoil(path, at),
}
