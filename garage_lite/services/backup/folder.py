"""Reads and writes the files of a backup folder. Every function blocks.

A disk can be unplugged at any moment, which leaves an empty mount point on another disk. Nothing is
therefore created in the folder without first checking that its index is still there.
"""

from __future__ import annotations

import contextlib
import errno
import heapq
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import zstandard
from blake3 import blake3

from garage_lite.core.block.format import StoredBlock, compressed, parse_name
from garage_lite.core.disk.block.directories import NO_SPACE_ERRNOS
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.errors import BlockCorrupt
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import BLOCK_BYTES_MAX, MIB
from garage_lite.core.ports import Files, OpenMode
from garage_lite.services.backup.format import (
    BLOCK_RECORD,
    BLOCKS,
    DAMAGE_FOUND,
    FORMAT,
    INDEX,
    INDEX_COPY,
    METADATA,
    PIECE_HEADER_BYTES,
    BackupFailed,
    Generation,
    Index,
    Owner,
    Summary,
    block_path,
    decode_index,
    decode_piece,
    encode_index,
    encode_piece,
    format_of,
    metadata_path,
    owner_of,
)
from garage_lite.services.backup.host import Host, is_within, nearest_existing, parent_of

_INDEX_BYTES_MAX: Final = 64 * MIB
_TEMPORARY: Final = ".new"
_IGNORED: Final = (
    *("lost+found/", "System Volume Information/", "$RECYCLE.BIN/", ".DS_Store", ".Trash"),
    *(".fseventsd/", ".Spotlight-V100/", ".TemporaryItems/", ".DocumentRevisions-V100/", "._"),
    *(".VolumeIcon.icns", "desktop.ini", "Thumbs.db", "LOST.DIR/", "@eaDir/", "#recycle/"),
    f"{INDEX_COPY}{_TEMPORARY}",
)
"""The beginnings of the names that an empty folder may have: those that operating systems create,
and an unfinished first index."""
_OWN_NAMES: Final = (INDEX, INDEX_COPY, DAMAGE_FOUND, METADATA, BLOCKS)
_HOLDS_MOUNTS: Final = re.compile(r"/(mnt|srv|Volumes|run|(run/)?media(/[^/]+)?)?")
"""A missing directory directly below one of these is probably a disk that is not mounted."""
_UNREADABLE: Final = frozenset({errno.EIO, errno.EUCLEAN, errno.EBADMSG, errno.EISDIR})


class PieceDamaged(BackupFailed):
    """A file of the backup is missing or damaged."""


@dataclass(frozen=True, slots=True)
class Description:
    """What a backup folder holds, without its secrets."""

    node: str
    summary: Summary
    size: int
    problems: Sequence[str]
    """What the node had lost when the backup was made."""
    damage_found: bool
    """Whether a verification has found damage that no run has repaired yet."""


def describe(files: Files, path: str) -> Description:
    """Describe the newest backup in a folder by reading only its index. Raises BackupFailed."""
    folder = Folder(files, path)
    with folder.explaining_errors():
        index = folder.finished_index()
        newest = index.generations[0]
        return Description(
            index.owner.node, newest.summary, newest.size, newest.problems, folder.damage_found
        )


class Folder:
    """A backup folder. Methods raise BackupFailed or OSError; see `explaining_errors`."""

    def __init__(self, files: Files, path: str) -> None:
        self.path = path
        self._files = files
        self._was_there = False
        self.damaged_indexes: list[str] = []
        """The copies of the index that the last read found damaged or missing."""

    @contextlib.contextmanager
    def explaining_errors(self) -> Iterator[None]:
        """Convert an OSError into a BackupFailed that names the cause."""
        try:
            yield
        except OSError as error:
            if error.errno in NO_SPACE_ERRNOS:
                raise BackupFailed(
                    f"The disk of {self.path} is full. Free some space there or use a larger disk."
                ) from error
            if self._was_there:
                self.check_present()
            where = error.filename or self.path
            raise BackupFailed(f"Can't use {where}: {error.strerror or error}.") from error

    def check_present(self) -> None:
        if not any(self._files.exists(f"{self.path}/{name}") for name in (INDEX, INDEX_COPY)):
            raise BackupFailed(f"The backup in {self.path} is gone. Was its disk unplugged?")

    # --- the index

    def read_index(self) -> Index | None:
        """Return the index, or None if the folder has none.

        If both copies are damaged but one still names its owner, the index has no generations.
        """
        copies = {name: self._read(name, _INDEX_BYTES_MAX) for name in (INDEX, INDEX_COPY)}
        found = [data for data in copies.values() if data is not None]
        if not found:
            return None
        self._was_there = True
        newest = max(format_of(data) or 0 for data in found)
        if newest > FORMAT:
            raise BackupFailed(
                f"{self.path} was written by a newer version of Garage Lite (backup format"
                f" {newest}; this version reads up to {FORMAT}). Install the newer version."
            )
        decoded = {name: decode_index(data or b"") for name, data in copies.items()}
        self.damaged_indexes = [name for name, index in decoded.items() if index is None]
        for index in decoded.values():
            if index is not None:
                return index
        for owner in filter(None, map(owner_of, found)):
            return Index(owner)
        raise self._index_damaged()

    def _index_damaged(self) -> BackupFailed:
        return BackupFailed(
            f"The backup in {self.path} can't be used: both copies of its index, {INDEX} and"
            f" {INDEX_COPY}, are damaged or missing."
        )

    def finished_index(self) -> Index:
        """Return an index that has at least one generation."""
        index = self.read_index()
        if index is None:
            if not self._files.exists(self.path):
                raise BackupFailed(f"{self.path} does not exist. Is its disk mounted?")
            raise BackupFailed(f"{self.path} is not a Garage Lite backup: it has no file {INDEX}.")
        if len(self.damaged_indexes) == 2:
            raise self._index_damaged()
        if not index.generations:
            raise BackupFailed(f"The first backup into {self.path} has not finished.")
        return index

    def write_index(self, index: Index, *, first: bool = False) -> None:
        data = encode_index(index)
        for name in (INDEX_COPY, INDEX):
            if not first:
                self.check_present()
            replace_whole(self._files, self.path, name, data)

    @property
    def damage_found(self) -> bool:
        return self._files.exists(f"{self.path}/{DAMAGE_FOUND}")

    def set_damage_found(self, found: bool) -> None:
        if found == self.damage_found:
            return
        self.check_present()
        if found:
            self._files.open(f"{self.path}/{DAMAGE_FOUND}", OpenMode.CREATE).close()
        else:
            self._files.remove(f"{self.path}/{DAMAGE_FOUND}")
        self.sync("")

    # --- pieces

    def _read(self, name: str, size_max: int) -> bytes | None:
        """Return a file's content, None if it is missing, or nothing if the disk can't read it."""
        path = f"{self.path}/{name}"
        try:
            return read_whole(self._files, path, min(self._files.file_size(path), size_max))
        except (FileNotFoundError, NotADirectoryError):
            return None
        except OSError as error:
            if error.errno in _UNREADABLE:
                return b""
            raise

    def _read_piece(self, name: str, piece: BlockHash) -> tuple[StoredBlock, bytes]:
        data = self._read(name, BLOCK_BYTES_MAX + PIECE_HEADER_BYTES)
        try:
            return decode_piece(piece, data or b"")
        except BlockCorrupt:
            self.check_present()
            raise PieceDamaged(f"{name} is {'missing' if data is None else 'damaged'}") from None

    def _write_piece(self, name: str, stored: StoredBlock) -> int:
        """Write and sync a piece, and return its size. The caller must sync its directory."""
        files, path = self._files, f"{self.path}/{name}"
        temporary = path + _TEMPORARY
        if not files.exists(parent_of(path)):
            self.check_present()
            files.make_directory(parent_of(path))
        if files.exists(temporary):
            files.remove(temporary)
        try:
            with contextlib.closing(files.open(temporary, OpenMode.CREATE)) as file:
                file.write_at(0, encode_piece(stored))
                file.sync()
        except OSError:
            with contextlib.suppress(OSError):  # the first error is the one to report
                files.remove(temporary)
            raise
        files.rename(temporary, path)
        files.uncache(path)
        return PIECE_HEADER_BYTES + stored.size

    def sync(self, name: str) -> None:
        """Make the entries of a subdirectory durable, if it exists."""
        path = f"{self.path}/{name}".rstrip("/")
        if self._files.exists(path):
            self._files.sync_directory(path)

    def read_block(self, block: BlockHash) -> StoredBlock:
        """Return a verified block. Raises PieceDamaged."""
        return self._read_piece(block_path(block), block)[0]

    def write_block(self, block: BlockHash, stored: StoredBlock) -> int:
        return self._write_piece(block_path(block), stored)

    def good_block_size(self, block: BlockHash, trusted_size: int | None) -> int | None:
        """Return the size of the block's piece, or None if the folder has no good copy.

        The piece is read and verified unless it has `trusted_size`.
        """
        try:
            size = self._files.file_size(f"{self.path}/{block_path(block)}")
            if size != trusted_size:
                self.read_block(block)
        except (FileNotFoundError, PieceDamaged):
            return None
        return size

    def read_metadata(self, piece: str) -> bytes:
        """Return the verified content of a metadata piece. Raises PieceDamaged."""
        return self._read_piece(metadata_path(piece), BlockHash(bytes.fromhex(piece)))[1]

    def extract(self, pieces: Sequence[str], path: str) -> None:
        """Join metadata pieces into a new, synced file. Raises PieceDamaged."""
        with contextlib.closing(self._files.open(path, OpenMode.CREATE)) as file:
            offset = 0
            for piece in pieces:
                content = self.read_metadata(piece)
                file.write_at(offset, [content])
                offset += len(content)
            file.sync()

    def store_metadata(self, content: bytes) -> tuple[str, int]:
        """Store a piece unless there is a good copy. Return its name and the bytes written."""
        piece = blake3(content).hexdigest()
        with contextlib.suppress(PieceDamaged):
            self.read_metadata(piece)
            return piece, 0
        frame = compressed([content], len(content), zstandard.ZstdCompressor(level=1))
        stored = StoredBlock(frame is not None, frame or [content])
        return piece, self._write_piece(metadata_path(piece), stored)

    def block_records(self, generation: Generation) -> Iterator[tuple[BlockHash, int]]:
        """Yield each block of a generation with its piece's size. Raises PieceDamaged."""
        for piece in generation.block_list:
            yield from BLOCK_RECORD.iter_unpack(self.read_metadata(piece))

    # --- cleanup

    def remove_unneeded(self, index: Index) -> Iterator[None]:
        """Remove the pieces that no generation needs, yielding after each directory.

        Files that this program did not name are left alone.
        """
        needed = {piece for each in index.generations for piece in each.metadata_pieces()}
        for name in self._piece_names(METADATA):
            if name not in needed:
                self._files.remove(f"{self.path}/{METADATA}/{name}")
        records = heapq.merge(*map(self.block_records, index.generations))
        blocks = (block.hex() for block, _ in records)
        block = next(blocks, None)
        for first_byte in range(256):
            directory = f"{BLOCKS}/{first_byte:02x}"
            for name in self._piece_names(directory):
                if not name.startswith(f"{first_byte:02x}"):
                    continue
                while block is not None and block < name.removesuffix(_TEMPORARY):
                    block = next(blocks, None)
                if name != block:
                    self._files.remove(f"{self.path}/{directory}/{name}")
            yield

    def _piece_names(self, directory: str) -> list[str]:
        path = f"{self.path}/{directory}"
        names = self._files.names(path) if self._files.exists(path) else []
        return [name for name in names if parse_name(name.removesuffix(_TEMPORARY))]


@dataclass(frozen=True, slots=True)
class Claimant:
    """The node that is about to use a folder."""

    owner: Owner
    directories: Sequence[str]
    """The node's metadata and data directories."""
    mounts: Mapping[str, str]
    """The mount point that each folder was under when the node last used it."""


def claim(
    host: Host, folder: Folder, claimant: Claimant, locks: contextlib.ExitStack, force: bool
) -> Index:
    """Lock a folder for writing and return its index. A new or empty folder gets an empty index.

    `force` accepts an empty folder that was on another disk before. Raises BackupFailed, OSError.
    """
    files, path = host.files, folder.path
    for directory in claimant.directories:
        if is_within(host.resolve(path), host.resolve(directory)):
            raise BackupFailed(
                f"{path} is inside the node's directory {directory}. Choose another."
            )
    if not files.exists(path):
        _check_mounted(host, path, claimant, force)
        if not files.exists(parent_of(path)):
            above = nearest_existing(files, path)
            is_system = _HOLDS_MOUNTS.fullmatch(above) and host.mount_point(above) in ("/", "/run")
            if not force and (is_system or path in claimant.mounts):
                raise BackupFailed(
                    f"{parent_of(path)} does not exist. Mount its disk, or create the folder first."
                )
            make_directory_durably(files, parent_of(path))
        files.make_directory(path)
    locks.enter_context(host.lock_folder(path, to_write=True))
    if not host.may_write(path):
        raise PermissionError(
            errno.EACCES, "it is read-only, or this user may not write to it", path
        )
    index = folder.read_index()
    if index is None:
        foreign = [name for name in files.names(path) if not name.startswith(_IGNORED)]
        if foreign:
            raise BackupFailed(
                f"{path} is not a Garage Lite backup and is not empty (it holds {foreign[0]})."
                " Choose a new or empty folder."
            )
        _check_mounted(host, path, claimant, force)
        index = Index(claimant.owner)
        with contextlib.suppress(PermissionError):  # then this user did not create the folder
            files.sync_directory(parent_of(path))
        folder.write_index(index, first=True)
    elif index.owner.store == claimant.owner.store and index.owner != claimant.owner:
        raise BackupFailed(
            f"{path} holds a backup of this node's data under its earlier id"
            f" ({index.owner.node[:16]}; it is now {claimant.owner.node[:16]}), because its file"
            " node_key was lost or replaced. To keep the new id, choose a new or empty folder. To"
            " get the old one back, restore this backup with --into DIR, stop the node, and copy"
            " node_key and node_key.pub from DIR/meta to its metadata directory."
        )
    elif index.owner.node != claimant.owner.node:
        raise BackupFailed(
            f"{path} holds the backup of another node ({index.owner.node[:16]}; this is"
            f" {claimant.owner.node[:16]}). Choose a new or empty folder."
        )
    elif index.owner != claimant.owner:
        raise BackupFailed(
            f"{path} holds a backup from before this node lost its metadata, and a new backup would"
            " replace it. Restore it, or choose a new or empty folder."
        )
    elif files.exists(f"{path}/{INDEX}"):
        # Root may be updating the folder of the node's schedule.
        locks.enter_context(host.keeping_owner(path, _OWN_NAMES))
    return index


def _check_mounted(host: Host, path: str, claimant: Claimant, force: bool) -> None:
    before = claimant.mounts.get(path)
    if not force and before is not None and not is_within(host.mount_point(path), before):
        raise BackupFailed(
            f"The disk that held {path} is not mounted at {before}. Connect and mount it, or pass"
            " --force to start a new backup in this place."
        )
