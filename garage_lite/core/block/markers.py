"""Identifies data directories by their marker files.

Each data directory contains a small text file with a random id, which the node also records. Before
any block is written or declared lost, the node can thus distinguish an empty directory from an
unmounted disk, a different disk, another node's data and a newer format.

    garage-lite data directory
    format 2           1 in a directory that has never been allowed pack files
    id 6f1c...            16 random bytes, hex
    node 9a02...          the owning node, for human readers

The operator creates an empty marker file to make the node accept a directory as it is. A directory
is recorded as *being created* before its marker is written, so the state after a crash between the
two steps is unambiguous.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Final, NamedTuple

from garage_lite.core.block.placement import ID_BYTES
from garage_lite.core.codec import decode, encode
from garage_lite.core.errors import DataDirError
from garage_lite.core.text.message import coded

TAG = 1
MARKER_NAME: Final = "garage-lite-marker"
POSITION_NAME: Final = "garage-lite-position"
"""The file beside the marker that `core/disk/high_water.py` describes."""
FILES_FORMAT: Final = 1
"""A directory with one file per block."""
FORMAT: Final = 2
"""A directory that may also have pack files."""
_TITLE: Final = "garage-lite data directory"


@dataclass(frozen=True, slots=True)
class DataDirectory:
    """One data directory as configured."""

    path: str
    capacity: int | None = None
    """In bytes, but only the proportions matter. May be None only if there is a single
    directory."""
    read_only: bool = False


class KnownDirectory(NamedTuple):
    """The node's stored record of one of its data directories."""

    path: str
    created: bool
    """False from the decision to create the directory until its marker is durable."""


@dataclass(frozen=True, slots=True)
class PathState:
    """The state found at a configured path."""

    exists: bool
    marker: str | None
    """Content of the marker file, or None if there is no such file."""
    failure: str | None = None
    """Why the path can't be read, as a message for the operator."""
    is_blank_disk: bool = False
    """Whether a file system without files is mounted there, which no empty mount point is."""


class IdentifiedDirectory(NamedTuple):
    """The identity of a configured directory. If `new` is set, its marker must be written or
    rewritten."""

    id: bytes
    directory: DataDirectory
    new: bool
    absence: str | None = None
    """Why the directory was not found. It is then identified by its path alone."""


REMOVED_DIRECTORIES_MAX: Final = 64
"""Maximum number of directories that stay known by id after their removal from the
configuration."""


def remember(
    decisions: Sequence[IdentifiedDirectory], before: Mapping[bytes, KnownDirectory]
) -> dict[bytes, KnownDirectory]:
    """Return the records to store before new markers are written. Call `mark_created` afterwards.

    A directory removed from the configuration stays known by its id but not by its path. The
    directory may return, and another disk may be mounted at its path.
    """
    now = {d.id: KnownDirectory(d.directory.path, not d.new) for d in decisions}
    gone = [id for id in before if id not in now]
    return {id: KnownDirectory("", True) for id in sorted(gone)[-REMOVED_DIRECTORIES_MAX:]} | now


def any_removed(
    decisions: Sequence[IdentifiedDirectory],
    before: Mapping[bytes, KnownDirectory],
    emptied: Collection[bytes] = (),
) -> bool:
    """Return whether a directory of the last run was replaced or removed from the configuration,
    apart from those that were emptied first."""
    used = {id for id, entry in before.items() if entry.path and entry.created} - set(emptied)
    return not used <= {decision.id for decision in decisions}


def still_emptied(decisions: Sequence[IdentifiedDirectory], emptied: Set[bytes]) -> Set[bytes]:
    """Return the ids of the emptied directories that stay out of use.

    If no other directory is configured to take data, those that are present are used again.
    """
    writable = [each for each in decisions if not each.directory.read_only]
    if any(each.id not in emptied for each in writable):
        return emptied
    return emptied - {each.id for each in writable if each.absence is None}


def check_any_present(
    decisions: Sequence[IdentifiedDirectory],
    emptied: Collection[bytes],
    hung_paths: Collection[str],
) -> None:
    """Raise DataDirError if all directories are absent, since the configuration may be wrong.

    A disk that hangs is not absent. If possible, the error names a directory that is not emptied.
    """
    for each in decisions:
        if each.absence is None or each.directory.path in hung_paths:
            return
    in_use = (each for each in decisions if each.id not in emptied)
    raise DataDirError(str(next(in_use, decisions[0]).absence))


def mark_created(remembered: Mapping[bytes, KnownDirectory]) -> dict[bytes, KnownDirectory]:
    """Return the records to store once every marker is durable."""
    return {id: entry._replace(created=True) for id, entry in remembered.items()}


def encode_remembered(remembered: Mapping[bytes, KnownDirectory]) -> bytes:
    rows = [[id, entry.path, entry.created] for id, entry in sorted(remembered.items())]
    return encode(TAG, [rows])


def decode_remembered(data: bytes | None) -> dict[bytes, KnownDirectory]:
    if data is None:
        return {}
    (rows,) = decode(data, TAG)
    return {id: KnownDirectory(path, made) for id, path, made in rows}


def marker_text(id: bytes, node: str) -> str:
    return f"{_TITLE}\nformat {FORMAT}\nid {id.hex()}\nnode {node}\n"


def with_current_format(text: str) -> str:
    """Return a marker with the format that allows pack files."""
    return text.replace(f"\nformat {FILES_FORMAT}\n", f"\nformat {FORMAT}\n", 1)


def marker_node(text: str) -> str:
    """Return the owning node named in a marker, or "" if it names none."""
    fields = dict(line.split(" ", 1) for line in text.split("\n")[1:] if " " in line)
    return fields.get("node", "")


def marker_id(path: str, text: str) -> bytes:
    """Return the id in a marker. Raises DataDirError if the format is newer or the file is not a
    marker."""
    marker = f"{path}/{MARKER_NAME}"
    lines = text.split("\n")
    fields = dict(line.split(" ", 1) for line in lines[1:] if " " in line)
    format = fields.get("format", "")
    if lines[0] != _TITLE or not format.isdecimal():
        raise DataDirError(
            f"{marker} is not a Garage Lite marker file; if {path} is the right directory, "
            "restore that file or replace it with an empty one"
        )
    if int(format) > FORMAT:
        raise DataDirError(
            f"{path} was written by a newer version of Garage Lite (format {format}, this version "
            f"knows {FORMAT}); install the newer version. If no newer version has ever run here, "
            f"{marker} is damaged: replace it with an empty file"
        )
    try:
        id = bytes.fromhex(fields.get("id", ""))
    except ValueError:
        id = b""
    if len(id) != ID_BYTES:
        raise DataDirError(
            f"{marker} is damaged: its id can't be read; if {path} is the right directory, "
            "restore that file or replace it with an empty one"
        )
    return id


def readable_id(text: str | None) -> bytes | None:
    """Return the id in a marker, or None where `marker_id` raises an error."""
    try:
        return marker_id("", text or "")
    except DataDirError:
        return None


def identify_directories(
    wanted: Sequence[DataDirectory],
    found: Sequence[PathState],
    remembered: Mapping[bytes, KnownDirectory],
    new_id: Callable[[], bytes],
    emptied: Collection[bytes] = (),
) -> list[IdentifiedDirectory]:
    """Identify each configured path as a known, an absent or a new directory.

    Raises DataDirError, with a message for the operator, if a path is not clearly the expected
    directory.
    """
    _check_wanted(wanted)
    decisions: list[IdentifiedDirectory] = []
    for directory, here in zip(wanted, found, strict=True):
        decision = _absent(directory, here, remembered, emptied)
        if decision is None:
            id, new = _identity(directory, here, remembered, new_id)
            decision = IdentifiedDirectory(id, directory, new)
        duplicate = next((other for other in decisions if other.id == decision.id), None)
        if duplicate is not None:
            if absence := duplicate.absence or decision.absence:  # it was moved to the other path
                raise DataDirError(absence)
            raise DataDirError(
                f"{duplicate.directory.path} and {directory.path} are the same directory (they "
                "have the same marker); list each only once in data_dir"
            )
        decisions.append(decision)
    return decisions


def directory_at(path: str, remembered: Mapping[bytes, KnownDirectory]) -> bytes | None:
    """Return the id of the directory that the node last used at a path."""
    return next((id for id, (at, made) in remembered.items() if at == path and made), None)


def is_emptied(
    path: str,
    here: PathState,
    remembered: Mapping[bytes, KnownDirectory],
    emptied: Collection[bytes],
) -> bool:
    """Return whether a path stands for an emptied directory, whether or not that is there."""
    if (id := readable_id(here.marker)) in remembered:
        return id in emptied
    is_offered = here.marker is not None and not here.marker.strip()
    return not is_offered and directory_at(path, remembered) in emptied


def _absent(
    directory: DataDirectory,
    here: PathState,
    remembered: Mapping[bytes, KnownDirectory],
    emptied: Collection[bytes],
) -> IdentifiedDirectory | None:
    """Return the directory that was last at a path, if the path shows no other one."""
    path = directory.path
    known = directory_at(path, remembered)
    if known is None:
        if here.failure is not None:
            raise DataDirError(here.failure)
        return None
    if known in emptied and here.is_blank_disk and not directory.read_only:
        return None
    is_unknown = bool((here.marker or "").strip()) and readable_id(here.marker) not in remembered
    if here.marker is not None and not (known in emptied and is_unknown):
        return None
    absence = here.failure or (
        f"the data of {path} was not found: its marker {path}/{MARKER_NAME} is missing. "
        "Is its disk mounted? If the disk was replaced by an empty one, or only the "
        "marker is lost, create an empty file of that name and start again"
    )
    return IdentifiedDirectory(known, directory, False, absence)


def _check_wanted(wanted: Sequence[DataDirectory]) -> None:
    if not any(not directory.read_only for directory in wanted):
        raise DataDirError("data_dir has no writable directory")
    writable = [directory for directory in wanted if not directory.read_only]
    for directory in writable:
        if len(writable) > 1 and not directory.capacity:
            raise DataDirError(
                f'data_dir: {directory.path} needs a capacity (like capacity = "1T"), '
                f"because there are several directories to share the blocks between"
            )


_TAKEOVER_WARNING: Final = (
    "The node then eventually deletes every block there that its metadata does not refer to"
)


def missing_metadata(metadata_dir: str, path: str) -> DataDirError:
    """Return the error for a marked data directory of a node that has no metadata."""
    return DataDirError(
        coded(
            "path.no_metadata",
            t"{metadata_dir} holds no metadata, but {path} is the data directory of a node. Is the"
            t" disk of {metadata_dir} mounted, and are metadata_dir and data_dir right? If the"
            t" metadata is lost, restore a backup or a snapshot, as the manual's Recovery page"
            t" explains. To take the directory over instead, empty the file"
            t" {path + '/' + MARKER_NAME}. The node then eventually deletes every block there that"
            t" its metadata does not refer to",
            names="metadata path metadata marker",
        )
    )


def _identity(
    directory: DataDirectory,
    here: PathState,
    remembered: Mapping[bytes, KnownDirectory],
    new_id: Callable[[], bytes],
) -> tuple[bytes, bool]:
    """Return the id of the directory at a path, and whether its marker must be written."""
    path = directory.path
    known = next((id for id, entry in remembered.items() if entry.path == path), None)
    was_made = known is not None and remembered[known].created
    if not (here.marker or "").strip():
        if directory.read_only:
            raise DataDirError(
                f"{path} is configured read_only but this node never wrote there "
                f"(it has no {MARKER_NAME}); remove it from data_dir"
            )
        return known if known is not None and not was_made else new_id(), True
    id = marker_id(path, here.marker or "")
    if id in remembered:
        # The marker of an interrupted creation may be only in the page cache.
        return id, not (remembered[id].created or directory.read_only)
    if known is not None and was_made:
        raise DataDirError(
            f"the wrong disk is mounted at {path}: its marker says {id.hex()}, this node's data "
            f"there was {known.hex()}. Mount the right one, or empty the file "
            f"{path}/{MARKER_NAME} to use this one instead. {_TAKEOVER_WARNING}"
        )
    raise DataDirError(
        f"the metadata does not know the data directory {path}. Is the disk of metadata_dir "
        "mounted, and are metadata_dir and data_dir right? If so, it holds the data of another "
        "Garage Lite node, or of this one before its metadata was lost: restore a backup or a "
        "snapshot. To take the directory over instead, empty the file "
        f"{path}/{MARKER_NAME}. {_TAKEOVER_WARNING}"
    )
