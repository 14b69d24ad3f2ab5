"""Reads the backup folders of format 1, which version 0.1.0 wrote, and converts them in place.

    garage-lite-backup         the index, and the same again in garage-lite-backup.copy
    blocks/ab/HASH             a piece that holds one block of object data
    metadata/HASH              a piece that holds up to 1 MiB of a metadata file or a block list

A piece is named by the BLAKE3 hash of its uncompressed content.

    offset  bytes
    0       4      crc32 of the rest, little endian
    4       1      0 if the content is uncompressed, 1 if it is one zstd frame
    5       -      the content

The index is text.

    garage-lite backup
    format 1
    node 9a02...        the node's id
    store 6f1c...       the id of its metadata store
    checksum 41d8...    BLAKE3 of all other lines
    [{...}, ...]        the generations as JSON, newest first

A generation has the node's settings, the pieces of each file of its metadata store, and a block
list. That has a record of 36 bytes for each referenced block, in hash order: the hash, and the size
of its piece (little endian), or 0 if the node had lost it.

Converting moves the blocks into packs. The metadata pieces stay until their generation is dropped.
`readers/format1.py` reads a generation through this module.
"""

from __future__ import annotations

import contextlib
import json
import re
import struct
from collections import deque
from collections.abc import AsyncIterator, Collection, Sequence
from typing import Any, Final, NamedTuple, Protocol
from zlib import crc32

from garage_lite.core.block.format import StoredBlock, plain_content
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES_MAX
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.text.message import said
from garage_lite.services.backup.backends.folder import FolderBackend
from garage_lite.services.backup.host import InThread
from garage_lite.services.backup.repository.backend import Backend, BackupDamaged
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST
from garage_lite.services.backup.repository.root import (
    Generation,
    Owner,
    Root,
    Summary,
    checksum_line,
    is_valid_generation,
)

BLOCKS: Final = "blocks"
METADATA: Final = "metadata"
LOST: Final = 0
"""The size in the record of a block that the node had lost."""
_PIECE_HEADER_BYTES: Final = 5
_BLOCK_RECORD: Final = struct.Struct("<32sI")
_HEADER: Final = re.compile(
    rb"garage-lite backup\nformat 1\nnode ([0-9a-f]{64})\nstore ([0-9a-f]{32})\n"
)
_METADATA_FILE: Final = re.compile(r"[a-z0-9][a-z0-9-]*")
_HASH: Final = re.compile(r"[0-9a-f]{64}")
_PIECE_PATH: Final = re.compile(rf"(?:{BLOCKS}/[0-9a-f]{{2}}|{METADATA})/([0-9a-f]{{64}})(\.new)?")


class Repository(Protocol):
    """What this module needs of `opening.Repository`."""

    root: Root
    backend: Backend
    folder: FolderBackend | None
    blobs: Blobs
    run: InThread

    async def commit(self, root: Root) -> None: ...


class PieceDamaged(BackupDamaged):
    """A piece is missing or damaged."""


class Parts(NamedTuple):
    """The value of `Generation.format1`."""

    settings: dict[str, Any]
    metadata: dict[str, list[str]]
    """The hex hashes of the pieces of each file of the metadata store."""
    block_list: list[str]
    """The hex hashes of the pieces of the block list. Each piece holds whole records."""

    def pieces(self) -> list[str]:
        return [piece for pieces in self.metadata.values() for piece in pieces] + self.block_list


def parts_of(generation: Generation) -> Parts:
    """Raises BackupDamaged, also for a name that would lead out of its directory."""
    with contextlib.suppress(TypeError, AttributeError):
        parts = Parts(**generation.format1 or {})
        has_names = all(map(_METADATA_FILE.fullmatch, parts.metadata))
        if has_names and all(map(_HASH.fullmatch, parts.pieces())) and parts.settings.keys():
            return parts
    raise BackupDamaged("the list of a generation's contents is not valid")


def owner_of(data: bytes) -> Owner | None:
    """Return the owner that an index states, even if the rest of it is damaged."""
    match = _HEADER.match(data)
    return None if match is None else Owner(match[1].decode(), match[2].decode())


def decode_index(data: bytes) -> Root | None:
    """Return the index as a root whose sequence is 0, or None if it is damaged."""
    match, owner = _HEADER.match(data), owner_of(data)
    if match is None or owner is None:
        return None
    checksum, newline, body = data[match.end() :].partition(b"\n")
    if checksum + newline != checksum_line(match[0], body):
        return None
    try:
        generations = tuple(map(_generation, json.loads(body)))
    except ValueError, TypeError, KeyError, AttributeError, RecursionError, OverflowError:
        return None
    except BackupDamaged:
        return None
    is_valid = all(map(is_valid_generation, generations))
    return Root("", 0, owner, ONLY_THE_LAST, generations) if is_valid else None


def _generation(found: dict[str, Any]) -> Generation:
    generation = Generation(
        Summary(**found["summary"]),
        [],
        int(found["metadata_bytes"]),
        int(found["block_bytes"]),
        int(found["lost_blocks"]),
        list(found["problems"]),
        history=dict(found["settings"].get("history", {})),
        format1={name: found[name] for name in Parts._fields},
    )
    parts_of(generation)
    return generation


def block_path(block: bytes) -> str:
    return f"{BLOCKS}/{block[0]:02x}/{block.hex()}"


def _decode_piece(name: bytes, data: bytes) -> tuple[StoredBlock, bytes]:
    checksum = crc32(memoryview(data)[4:]).to_bytes(4, "little")
    if len(data) < _PIECE_HEADER_BYTES or data[:4] != checksum:
        raise BlockCorrupt(said(t"piece {name.hex()} does not match its checksum"))
    stored = StoredBlock(bool(data[4]), [data[_PIECE_HEADER_BYTES:]])
    return stored, plain_content(BlockHash(name), stored)


async def _read_piece(repository: Repository, path: str, name: bytes) -> tuple[StoredBlock, bytes]:
    data = await repository.backend.read(path, 0, BLOCK_BYTES_MAX + _PIECE_HEADER_BYTES)
    try:
        return await repository.run(_decode_piece, name, data or b"")
    except BlockCorrupt:
        raise PieceDamaged(f"{path} is {'missing' if data is None else 'damaged'}") from None


async def read_block(repository: Repository, block: bytes) -> StoredBlock:
    """Return a verified block that has not been moved into a pack. Raises BackupDamaged."""
    return (await _read_piece(repository, block_path(block), block))[0]


async def unconverted_block(repository: Repository, block: bytes) -> StoredBlock | None:
    """Return a verified block from outside the packs, or None if there is no good one."""
    if not any(each.format1 for each in repository.root.generations):
        return None
    try:
        return await read_block(repository, block)
    except BackupDamaged:
        return None


async def read_metadata(repository: Repository, piece: str) -> bytes:
    """Return the verified content of a metadata piece. Raises BackupDamaged."""
    return (await _read_piece(repository, f"{METADATA}/{piece}", bytes.fromhex(piece)))[1]


async def extract_metadata(
    repository: Repository, generation: Generation, files: Files, directory: str
) -> None:
    """Write the files of the metadata store into a directory, durably.

    Raises BackupDamaged, and OSError for the directory.
    """
    run = repository.run
    for name, pieces in parts_of(generation).metadata.items():
        path, offset = f"{directory}/{name}", 0
        await run(lambda path=path: files.open(path, OpenMode.CREATE).close())
        for piece in pieces:
            content = await read_metadata(repository, piece)
            await run(_write_at, files, path, offset, content)
            offset += len(content)
        await run(_sync, files, path)
    await run(files.sync_directory, directory)


def _write_at(files: Files, path: str, offset: int, content: bytes) -> None:
    with contextlib.closing(files.open(path, OpenMode.UPDATE)) as file:
        file.write_at(offset, [content])


def _sync(files: Files, path: str) -> None:
    with contextlib.closing(files.open(path, OpenMode.UPDATE)) as file:
        file.sync()


async def listed_blocks(repository: Repository, piece: str) -> list[BlockHash]:
    """Return the blocks in a piece of a block list that the node had. Raises BackupDamaged."""
    records = await read_metadata(repository, piece)
    if len(records) % _BLOCK_RECORD.size:
        raise BackupDamaged(said(t"{METADATA}/{piece} is not a list of blocks"))
    return [block for block, size in _BLOCK_RECORD.iter_unpack(records) if size != LOST]


async def _pieces(repository: Repository, top: str) -> AsyncIterator[tuple[str, bytes | None]]:
    """Yield the path and hash of each piece, and no hash for an unfinished one.

    Files that this program did not name are left out.
    """
    async for batch in repository.backend.files(top):
        for path, _ in batch:
            match = _PIECE_PATH.fullmatch(path)
            if match and (top == METADATA or path.startswith(block_path(bytes.fromhex(match[1])))):
                yield path, None if match[2] else bytes.fromhex(match[1])


async def convert(repository: Repository, writer: BlobWriter) -> None:
    """Move the blocks of a folder of format 1 into packs. It does nothing for any other backup.

    The root is replaced first, so that no index of format 1 names a file that has moved. A block's
    file is removed once its pack is durable, so this needs room for only a few packs, and it can
    be interrupted at any point. A damaged file stays, because a later read may succeed.
    """
    if not repository.root.sequence:
        await repository.commit(repository.root)
    if repository.folder is None:
        return
    backend = repository.backend
    moved: deque[bytes] = deque()
    async for path, block in _pieces(repository, BLOCKS):
        if block is None or (await repository.blobs.find(block)).stored is not None:
            await backend.remove(path)
            continue
        try:
            stored = await read_block(repository, block)
        except BackupDamaged:
            continue
        await writer.add(Kind.DATA, block, stored)
        await writer.commit_staged()
        moved.append(block)
        while not writer.is_pending(moved[0]):
            await backend.remove(block_path(moved.popleft()))
    if moved:
        await writer.flush()
    for block in moved:
        await backend.remove(block_path(block))
    await repository.folder.remove_empty_directories(BLOCKS)


async def remove_unneeded(repository: Repository, generations: Sequence[Generation]) -> None:
    """Remove all pieces but these generations' metadata, and needed blocks that no pack has."""
    if repository.folder is None:
        return
    old = [each for each in generations if each.format1 is not None]
    metadata: Collection[str] = {piece for each in old for piece in parts_of(each).pieces()}
    async for path, name in _pieces(repository, METADATA):
        if name is None or name.hex() not in metadata:
            await repository.backend.remove(path)
    blobs, is_needed = repository.blobs, "SELECT 1 FROM needed WHERE blob = ?"
    async for path, name in _pieces(repository, BLOCKS):
        is_kept = name is not None and await blobs.scratch.query(is_needed, name)
        if name is None or not is_kept or (await blobs.find(name)).stored is not None:
            await repository.backend.remove(path)
    for top in (METADATA, BLOCKS):
        await repository.folder.remove_empty_directories(top)
