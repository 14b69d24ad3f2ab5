"""Detects that a node starts with older metadata than it has run with before. The functions block.

A node keeps a high-water mark in `metadata_dir` and in each data directory:

    garage-lite-position = store id (16) | sequence (8) | has stopped (1) | CRC-32 (4) | copy (4)
                           | epoch (8) | CRC-32 of the first three fields and the epoch (4)

`copy` repeats the CRC. A mark that 0.2.0 wrote last has none that matches.

Only the mark in `metadata_dir` has an epoch. Its CRC fails if 0.3.0 or older wrote the mark last.
The node then chooses another, which ends the validity of the file indexes, because those releases
did not maintain them (core/table/file_index.py).

The mark is overwritten in place with a sequence number that is already durable, so a mark that is
ahead of the store proves that records are gone. A mark that is missing, torn or out of date proves
nothing, and is ignored.

A store that 0.1.0 used last has no marks, or outdated ones. Its files are examined instead: a
snapshot differs from a store that was in use, and packs that the index does not know were written
with newer metadata.
"""

from __future__ import annotations

import logging
import re
from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from struct import Struct
from typing import Final, NamedTuple
from zlib import crc32

from garage_lite.core.block.markers import POSITION_NAME
from garage_lite.core.block.pack_format import MAGIC, pack_path
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX, SPARE_PREFIX, parse_file_number
from garage_lite.core.disk.pack.blocking_io import list_packs
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.text.message import said

log = logging.getLogger(__name__)

_FIELDS: Final = Struct(">16sQ?")
_CRC_BYTES: Final = 4
EPOCH_BYTES: Final = 8
_PROBE_BYTES: Final = 32
_HASH_FOLDER: Final = re.compile("[0-9a-f]{2}/")

Position = tuple[bytes, int]
"""A store's id and the sequence number of its newest durable record."""


class Mark(NamedTuple):
    store: bytes
    sequence: int
    has_stopped: bool


def read_mark(files: Files, directory: str) -> Mark | None:
    try:
        content = read_whole(files, f"{directory}/{POSITION_NAME}", _FIELDS.size + _CRC_BYTES)
    except OSError as error:
        log.warning("%s/%s can't be read: %s", directory, POSITION_NAME, error)
        return None
    if content is None or content != _with_crc(content[: _FIELDS.size]):
        return None
    return Mark(*_FIELDS.unpack(content[: _FIELDS.size])) if len(content) > _FIELDS.size else None


def read_epoch(files: Files, directory: str) -> bytes:
    """Return the epoch, or nothing if the mark has no valid one. Raises OSError."""
    start = _FIELDS.size + 2 * _CRC_BYTES
    path, size = f"{directory}/{POSITION_NAME}", start + EPOCH_BYTES + _CRC_BYTES
    content = read_whole(files, path, size) or b""
    fields, epoch = content[: _FIELDS.size], content[start : start + EPOCH_BYTES]
    return epoch if _with_crc(fields + epoch) == fields + content[start:] else b""


def write_mark(
    files: Files, directory: str, mark: Mark, *, create: bool, sync: bool, epoch: bytes = b""
) -> None:
    """Overwrite a mark. Without `create`, nothing is written where a disk was unmounted.

    A failure is only logged, because the node works without marks.
    """
    path = f"{directory}/{POSITION_NAME}"
    try:
        is_new = create and not files.exists(path)
        with closing(files.open(path, OpenMode.CREATE if is_new else OpenMode.UPDATE)) as file:
            content = _with_crc(fields := _FIELDS.pack(*mark))
            more = _with_crc(fields + epoch)[len(fields) :] if epoch else b""
            file.write_at(0, [content + content[-_CRC_BYTES:] + more])
            if sync:
                file.sync()
        if is_new:
            files.sync_directory(directory)
    except OSError as error:
        log.debug("%s can't be written: %s", path, error)


def is_from_older_release(files: Files, directory: str) -> bool:
    """Return whether version 0.2.0 wrote the mark last. Raises OSError."""
    size = _FIELDS.size + _CRC_BYTES
    content = read_whole(files, f"{directory}/{POSITION_NAME}", size + _CRC_BYTES) or b""
    is_intact = content[:size] == _with_crc(content[: _FIELDS.size])
    return is_intact and content[size:] != content[_FIELDS.size : size]


def _with_crc(fields: bytes) -> bytes:
    return fields + crc32(fields).to_bytes(_CRC_BYTES, "big")


def older_metadata(
    files: Files, metadata_dir: str, data_dirs: Sequence[str], position: Position
) -> str | None:
    """Return why the marks show that a store at `position` is out of date, or None.

    `data_dirs` must not include read-only directories, whose marks are not updated.
    """
    store, sequence = position
    for directory in (metadata_dir, *data_dirs):
        mark = read_mark(files, directory)
        if mark is not None and mark.store != store:
            return said(t"{directory} was last used with other metadata")
        if mark is not None and mark.sequence > sequence:
            return said(
                t"the metadata ends at record {sequence}, but it had reached {mark.sequence}"
            )
    return None


def reached(
    files: Files, metadata_dir: str, data_dirs: Sequence[str], position: Position
) -> Position | None:
    """Return the furthest position that the marks show instead of `position`, or None."""
    marks = filter(None, (read_mark(files, each) for each in (metadata_dir, *data_dirs)))
    ahead = [one for one in marks if one.store != position[0] or one.sequence > position[1]]
    return max(((one.store, one.sequence) for one in ahead), key=lambda one: one[1], default=None)


def ran_last(files: Files, metadata_dir: str, position: Position) -> bool:
    """Return whether the last run kept the marks up to date, so that they are enough to judge."""
    mark = read_mark(files, metadata_dir)
    return mark is not None and (not mark.has_stopped or mark[:2] == position)


def is_snapshot(files: Files, directory: str, log_file_bytes: int) -> bool:
    """Return whether a store is a snapshot that has not been opened yet.

    A snapshot has no spare WAL file, and only the written part of its newest one.
    """
    try:
        names = files.names(directory)
        logs = [name for name in names if parse_file_number(name, LOG_PREFIX) is not None]
        if not logs or any(name.startswith(SPARE_PREFIX) for name in names):
            return False
        path = f"{directory}/{logs[-1]}"
        has_records = any(read_whole(files, path, _PROBE_BYTES) or b"")
        return has_records and files.file_size(path) < log_file_bytes
    except OSError:  # the store is new, or opening it reports the error
        return False


def unknown_packs(
    files: Files, data_dirs: Sequence[str], is_sealed: Mapping[bytes, bool]
) -> str | None:
    """Return why the packs show that an index with the packs `is_sealed` is out of date, or None.

    A crash can leave one new pack in each directory, but then some pack is not sealed.
    """
    allowed = 0 if all(is_sealed.values()) else 1
    for directory in data_dirs:
        try:
            unknown = [pack for pack in list_packs(files, directory) if pack not in is_sealed]
            count = sum(_has_content(files, pack_path(directory, pack)) for pack in unknown)
        except OSError:  # opening the directory reports it
            continue
        if count > allowed:
            return said(t"{directory} has blocks that were written with newer metadata")
    return None


def unknown_block_files(files: Files, data_dirs: Sequence[str]) -> str | None:
    """Return why new metadata is out of date, if a directory has blocks of format 1, or None."""
    for directory in data_dirs:
        with suppress(OSError):  # opening the directory reports it
            for folder in filter(_HASH_FOLDER.fullmatch, files.names(directory)):
                if any(map(_HASH_FOLDER.fullmatch, files.names(f"{directory}/{folder[:-1]}"))):
                    return said(t"{directory} was last used with other metadata")
    return None


def _has_content(files: Files, path: str) -> bool:
    return files.file_size(path) > len(MAGIC)


def forget_marks(files: Files, directories: Sequence[str]) -> None:
    """Remove the marks, before a backup is restored into these directories. Raises OSError."""
    for directory in directories:
        if files.exists(f"{directory}/{POSITION_NAME}"):
            files.remove(f"{directory}/{POSITION_NAME}")
            files.sync_directory(directory)
