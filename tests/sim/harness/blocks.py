"""Finds, damages and checks the blocks on a simulated machine, in packs and in single files.

The functions read the index rows and the simulated disk themselves. They make no calls that a fault
could hit, and do not depend on the lookups of the block store.
"""

from __future__ import annotations

import random
from collections import Counter
from itertools import pairwise
from typing import Final, NamedTuple

from garage_lite.core.block.pack_format import (
    HEADER_BYTES,
    PackRecord,
    encode_header,
    pack_path,
    parse_pack_name,
)
from garage_lite.core.block.pack_index import decode_location, decode_record
from garage_lite.core.model.rowkeys import Table, rest_of
from tests.sim.harness.disk import PAGE_BYTES, Inode

DATA: Final = "/node/data"
PADDING_BYTES: Final = 4 * PAGE_BYTES
"""The waste that compaction leaves in any pack. It is negligible beside a real pack, but not beside
the tiny packs of the simulation."""


class Extent(NamedTuple):
    """Where the stored form of a block is."""

    path: str
    start: int
    length: int


def _rows(metadata, table: Table) -> list[tuple[bytes, bytes]]:
    pages = metadata.scan(bytes((table,)), bytes((table + 1,)))
    return [row for keys, values in pages for row in zip(keys, values, strict=True)]


def locations(metadata) -> list[PackRecord]:
    rows = _rows(metadata, Table.BLOCK_LOCATION)
    return [PackRecord(rest_of(key), decode_location(value)) for key, value in rows]


def packs(files) -> dict[str, Inode]:
    """Return the pack files of all data directories, by path."""
    paths = files.disk.paths().items()
    return {path: inode for path, inode in paths if parse_pack_name(path.rsplit("/", 1)[1])}


def single_files(files) -> dict[str, Extent]:
    """Return the blocks that have a file each, by hexadecimal hash."""
    return {
        name: Extent(path, 0, len(inode.content))
        for path, inode in sorted(files.disk.paths().items())
        if path.startswith(DATA)
        and inode.content
        and len(name := path.rsplit("/", 1)[1].split(".")[0]) >= 64
    }


def stored_blocks(node) -> dict[str, Extent]:
    """Return the blocks of a running node, including quarantined ones, by hexadecimal hash."""
    found, on_disk = single_files(node.files), packs(node.files)
    for block, at in locations(node.running.metadata):
        path = pack_path(DATA, at.pack)
        if path in on_disk and len(on_disk[path].content) >= at.end:
            found[block.hex()] = Extent(path, at.start, at.length)
    return found


def block_bytes(node) -> int:
    """Return the space that blocks take on a machine's disk, including the garbage in packs."""
    in_files = sum(extent.length for extent in single_files(node.files).values())
    return in_files + sum(inode.allocated for inode in packs(node.files).values())


def sequential_share(files) -> float:
    """Return the share of the recorded reads of packs that begin where the previous one ended,
    apart from a header and the padding of a sync."""
    reads = [read for read in files.reads if read[0].endswith(".pack")]
    return sum(
        path == next_path and 0 <= next_offset - offset - length <= PAGE_BYTES + HEADER_BYTES
        for (path, offset, length), (next_path, next_offset, _) in pairwise(reads)
    ) / (len(reads) - 1)


def rot(node, extent: Extent, chance: random.Random) -> None:
    """Flip one bit of a block."""
    node.files.rot(extent.path, extent.start + chance.randrange(extent.length))


def fail_packs(node, failing, error):
    node.files.fail_if(lambda call, path: error if call == failing and ".pack" in path else 0)


def index_errors(metadata, files) -> list[str]:
    """Check that the two index tables agree, and that each row names a record on the disk."""
    by_block = {
        PackRecord(block, at._replace(quarantined=False)) for block, at in locations(metadata)
    }
    by_pack = {decode_record(*row) for row in _rows(metadata, Table.PACK_RECORD)}
    wrong = [f"only one index table has {record}" for record in sorted(by_block ^ by_pack)]
    contents = {path.rsplit("/", 1)[1]: inode.content for path, inode in packs(files).items()}
    for record in sorted(by_block):
        at = record.location
        content = contents.get(f"{at.pack.hex()}.pack", b"")
        if len(content) < at.end or content[at.offset : at.start] != encode_header(record):
            wrong.append(f"no pack has {record}")
    return wrong


def wasted_space(metadata, files, pack_bytes: int, padding: int = PADDING_BYTES) -> list[str]:
    """Check that packs take at most 1.25 times their live data, plus one pack."""
    live: Counter[bytes] = Counter()
    for _, at in locations(metadata):
        live[at.pack] += at.end - at.offset
    taken = sum(inode.allocated for inode in packs(files).values())
    if taken <= 1.25 * live.total() + pack_bytes + padding * len(live):
        return []
    return [f"{len(packs(files))} packs take {taken} bytes for {live.total()} bytes of records"]
