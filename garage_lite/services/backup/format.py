"""The files of a backup folder. No I/O.

    garage-lite-backup         the index
    garage-lite-backup.copy    the same again, in case one is damaged
    blocks/ab/HASH             a piece that holds one block of object data
    metadata/HASH              a piece that holds up to 1 MiB of a metadata file or a block list
    damage-found               left by a verification; the next run reads every piece again

There are no links, and names are valid on FAT, exFAT and NTFS.

A piece is named by the BLAKE3 hash of its uncompressed content, so it never changes, and a run
writes only the pieces that the folder lacks.

    offset  bytes
    0       4      crc32 of the rest, little endian
    4       1      0 if the content is uncompressed, 1 if it is one zstd frame
    5       -      the content

The index is text. Its second line has this form in every version of the format.

    garage-lite backup
    format 1
    node 9a02...        the node's id
    store 6f1c...       the id of its metadata store, which changes if the metadata is lost
    checksum 41d8...    BLAKE3 of all other lines
    [{...}, ...]        the generations as JSON, newest first; see `Generation`

A generation is the node at one moment. The index has one, and also the last complete one while the
newest is incomplete. A generation's block list has a record of 36 bytes for each referenced block,
in hash order: the hash, and the size of its piece (little endian), or 0 if the node had lost it.

A run makes its pieces durable, then replaces the index, and only then removes the pieces that the
index no longer needs. A crash at any point therefore leaves the old or the new generation whole.
"""

from __future__ import annotations

import json
import re
import struct
from dataclasses import asdict, dataclass
from typing import Any, Final, NamedTuple
from zlib import crc32

from blake3 import blake3

from garage_lite.core.block.format import StoredBlock, plain_content
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Buffer
from garage_lite.services.backup.repository.backend import BackupFailed as BackupFailed

FORMAT: Final = 1
INDEX: Final = "garage-lite-backup"
INDEX_COPY: Final = f"{INDEX}.copy"
BLOCKS: Final = "blocks"
METADATA: Final = "metadata"
DAMAGE_FOUND: Final = "damage-found"
PIECE_BYTES: Final = MIB
PIECE_HEADER_BYTES: Final = 5
BLOCK_RECORD: Final = struct.Struct("<32sI")
LOST: Final = 0
"""The size in the record of a block that the node had lost."""
_VERSION: Final = re.compile(rb"garage-lite backup\nformat (\d{1,9})\n")
_HEADER: Final = re.compile(_VERSION.pattern + rb"node ([0-9a-f]{64})\nstore ([0-9a-f]{32})\n")
_METADATA_FILE: Final = re.compile(r"[a-z0-9][a-z0-9-]*")


class Owner(NamedTuple):
    """The node and the metadata store that a folder belongs to, as hex ids."""

    node: str
    store: str


@dataclass(frozen=True, slots=True)
class Summary:
    """The time and the totals of a generation."""

    made_ms: int
    hostname: str
    version: str
    buckets: int
    objects: int
    object_bytes: int
    blocks: int
    run: int = 0
    """The node's `BackupSchedule.run` in this generation."""


@dataclass(frozen=True, slots=True)
class Generation:
    summary: Summary
    settings: dict[str, Any]
    """The node's key, configuration and secrets; see `settings.py`."""
    metadata: dict[str, list[str]]
    """The hex hashes of the pieces of each file of the metadata store."""
    block_list: list[str]
    """The hex hashes of the pieces of the block list. Each piece holds whole records."""
    metadata_bytes: int
    block_bytes: int
    lost_blocks: int
    problems: list[str]
    """What the node had lost when the generation was made, for people to read."""

    @property
    def is_complete(self) -> bool:
        return not self.problems

    @property
    def size(self) -> int:
        """The approximate number of bytes that a restore writes."""
        return self.metadata_bytes + self.block_bytes

    def metadata_pieces(self) -> list[str]:
        return [piece for pieces in self.metadata.values() for piece in pieces] + self.block_list


class Index(NamedTuple):
    owner: Owner
    generations: tuple[Generation, ...] = ()

    @property
    def run(self) -> int | None:
        return self.generations[0].summary.run if self.generations else None

    def with_generation(self, new: Generation) -> Index:
        """Return the index after a run. An incomplete generation never replaces a complete one."""
        kept = [] if new.is_complete else [old for old in self.generations if old.is_complete]
        return Index(self.owner, (new, *kept))


def encode_index(index: Index) -> bytes:
    node, store = index.owner
    header = f"garage-lite backup\nformat {FORMAT}\nnode {node}\nstore {store}\n".encode()
    body = json.dumps([asdict(each) for each in index.generations]).encode() + b"\n"
    return header + _checksum_line(header, body) + body


def format_of(data: bytes) -> int | None:
    """Return the format version that an index states, or None if that can't be read."""
    match = _VERSION.match(data)
    return None if match is None else int(match[1])


def owner_of(data: bytes) -> Owner | None:
    """Return the owner that an index states, even if the rest of it is damaged."""
    match = _HEADER.match(data)
    return None if match is None else Owner(match[2].decode(), match[3].decode())


def decode_index(data: bytes) -> Index | None:
    """Return the index, or None if it is damaged."""
    match, owner = _HEADER.match(data), owner_of(data)
    if match is None or owner is None:
        return None
    checksum, newline, body = data[match.end() :].partition(b"\n")
    if checksum + newline != _checksum_line(match[0], body):
        return None
    try:
        generations = tuple(
            Generation(**{**each, "summary": Summary(**each["summary"])})
            for each in json.loads(body)
        )
    except (ValueError, TypeError, KeyError):
        return None
    names = (name for each in generations for name in each.metadata)
    return Index(owner, generations) if all(map(_METADATA_FILE.fullmatch, names)) else None


def _checksum_line(header: bytes, body: bytes) -> bytes:
    return f"checksum {blake3(header + body).hexdigest()}\n".encode()


def encode_piece(stored: StoredBlock) -> list[Buffer]:
    kind = bytes((stored.compressed,))
    checksum = crc32(kind)
    for buffer in stored.buffers:
        checksum = crc32(buffer, checksum)
    return [checksum.to_bytes(4, "little") + kind, *stored.buffers]


def decode_piece(name: BlockHash, data: bytes) -> tuple[StoredBlock, bytes]:
    """Return a piece's stored form and its verified content. Raises BlockCorrupt."""
    checksum = crc32(memoryview(data)[4:]).to_bytes(4, "little")
    if len(data) < PIECE_HEADER_BYTES or data[:4] != checksum:
        raise BlockCorrupt(f"piece {name.hex()} does not match its checksum")
    stored = StoredBlock(bool(data[4]), [data[PIECE_HEADER_BYTES:]])
    return stored, plain_content(name, stored)


def block_path(block: BlockHash) -> str:
    return f"{BLOCKS}/{block[0]:02x}/{block.hex()}"


def metadata_path(piece: str) -> str:
    return f"{METADATA}/{piece}"
