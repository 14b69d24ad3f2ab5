"""Decides which renames are steps of a save, and which versions an editor has left over. Pure.

saving.py reads the facts and acts on these decisions. A *safety copy* is the old document, which a
program has renamed in order to save a new one under its name. To *discard* a version is to remove
it permanently, without using the bin.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from itertools import takewhile
from posixpath import splitext
from typing import Any, Final, NamedTuple

from garage_lite.core.crdt import LwwMap
from garage_lite.core.limits import KIB
from garage_lite.core.model.authors import writer_of
from garage_lite.core.model.former_names import drive_rename, former_paths
from garage_lite.core.model.objects import RENAMED_FROM, ObjectVersion
from garage_lite.core.model.system_files import (
    is_backup_file,
    is_clearly_temporary,
    is_lock_file,
    is_swap_file,
    is_temp_file,
)
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.versions.rename_plan import RenameExtent

EXAMINED_VERSIONS_MAX: Final = 100
"""Only this many versions of a file are listed to decide whether it is discarded."""
_SAVE_US: Final = 3_600_000_000
"""A save ends within this time. It may have to upload a large document after its first rename."""


def _is_hidden_by_libfuse(path: bytes) -> bool:
    """libfuse gives an open file such a name in its folder when it is deleted or replaced, and
    deletes it after the close."""
    return path.removeprefix(parent_of(path)).startswith(b".fuse_hidden")


# --- the renames of a save


class SaveStep(Enum):
    """What a rename does in a save."""

    MOVES_ASIDE = auto()
    """It may make the old document a safety copy, as from `a.doc` to `old.tmp` or `a.bak`."""
    HIDES = auto()
    """A mount hides a file that is deleted or replaced while it is open."""
    GIVES_NAME = auto()
    """It gives an upload the document's name, as from `new.tmp` to `a.doc`."""


def step_of_save(old: bytes, new: bytes, *, is_new_taken: bool) -> SaveStep | None:
    """Return which step of a save a rename within one bucket is, or None for an ordinary one."""
    is_same_folder = parent_of(old) == parent_of(new)
    if is_same_folder:
        is_safety_copy = bool(is_clearly_temporary(new))
    else:
        # A safety copy later returns to its document, whose folder may have other readers. So only
        # a free name in a temporary folder counts, such as those that macOS creates for a save.
        is_safety_copy = bool(is_clearly_temporary(parent_of(new))) and not is_new_taken
    # A document can itself have a temporary name. From `a.tmp` to `a.tmp~`, it is moved aside.
    gets_temporary_suffix = is_safety_copy and new.startswith(old)
    if is_temp_file(old) and not gets_temporary_suffix:
        return SaveStep.GIVES_NAME
    if is_same_folder and _is_hidden_by_libfuse(new):
        return SaveStep.HIDES
    if is_safety_copy or (is_same_folder and resembles_safety_copy(new, document=old)):
        return SaveStep.MOVES_ASIDE
    return None


def resembles_safety_copy(path: bytes, *, document: bytes) -> bool:
    """Return whether some program might keep a document's previous content under this path.

    Names such as `a.bak`, `a.blend1` and `a.doc.old` count, although people choose them too. So
    this may be a reason to keep or restore a file, but never to keep it out of the bin.
    """
    if is_temp_file(path) or is_backup_file(path):
        return True
    _, extension = splitext(document)
    if not extension:
        return False
    return parent_of(path) == parent_of(document) and path.startswith(document)


class MovedAside(NamedTuple):
    """A file to which a drive has given a clearly temporary name."""

    document: bytes
    """The path that it had before."""
    age_us: int
    """The time since the rename. It can be negative if the clock has been set back."""
    renamed_by: str | None
    """The access key, or None if the bucket did not record it."""


def as_moved_aside(path: bytes, version: ObjectVersion | None, now_us: int) -> MovedAside | None:
    """Return what a file's current version records about being moved aside, or None if nothing."""
    # A null version was written while the bucket kept no versions, so it joins no history.
    if version is None or version.null:
        return None
    rename = drive_rename(version.attributes)
    if rename is None or not rename.record.may_be_safety_copy:
        return None
    if not is_clearly_temporary(path) and not _is_hidden_by_libfuse(path):
        return None
    document = rename.record.old_name.encode()
    if document == path:  # It has been renamed back.
        return None
    return MovedAside(document, now_us - rename.date_us, rename.record.author)


def is_part_of_save(file: MovedAside, *, writer: str | None, is_replaced: bool) -> bool:
    """Return whether a program deletes or replaces this file in order to save its document.

    `writer` is the access key that does so. The file `is_replaced` by another safety copy, or else
    deleted.
    """
    if is_replaced:  # Some programs keep their safety copy for days, until the next save.
        return True
    # The new document need not exist yet, because some mounts upload it only after this deletion.
    return file.renamed_by == writer and abs(file.age_us) < _SAVE_US


def returning_extent(path: bytes, older: Sequence[VersionEntry]) -> RenameExtent:
    """Return which versions of a safety copy return. `older` has its next older entry, if any."""
    if _is_hidden_by_libfuse(path):  # It has taken the document's history along.
        return "all"
    if older and not older[0].is_marker:  # It has replaced another file, which goes to the bin.
        return "current"
    return "undeleted"  # Deleted files of this name stay where they are.


def name_before_hiding(key: bytes, attributes: LwwMap[Any]) -> bytes | None:
    """Return the name that a file had before libfuse hid it, or None for any other file."""
    renames = former_paths(attributes, key)
    if not renames or not _is_hidden_by_libfuse(key):
        return None
    earlier = renames[-1].path
    if earlier is None or parent_of(earlier) != parent_of(key):
        return None
    return earlier


# --- the versions that skip the bin


class Occasion(Enum):
    """The request during which versions may be discarded."""

    DELETION = auto()
    """The client deletes the file."""
    PLACEHOLDER_MOVED = auto()
    """The client moves the empty file that its LOCK has created onto a document."""
    UPLOAD_RENAMED = auto()
    """The client gives an upload the document's name. The current version stays."""


def written_name(key: bytes, attributes: LwwMap[Any]) -> bytes | None:
    """Return the name under which a version was written, or None if a program has renamed it.

    The rename by which libfuse hides an open file does not count. A version that came to such a
    name from another folder, or from an unknown path, counts as written there.
    """
    if _is_hidden_by_libfuse(key) and len(former_paths(attributes, key)) == 1:
        return name_before_hiding(key, attributes) or key
    if RENAMED_FROM in attributes.entries:
        return None
    return key


def discardable_name(key: bytes, current: ObjectVersion | None, occasion: Occasion) -> bytes | None:
    """Return the name under which versions must have been written to be discarded from this key.

    Return None if nothing may be discarded, so that the versions need not be listed. `current` is
    None for an empty folder.
    """
    if occasion is Occasion.UPLOAD_RENAMED:
        return key
    name = key if current is None else written_name(key, current.attributes)
    if name is None:  # A document must not be destroyed by giving it a temporary name.
        return None
    if occasion is Occasion.PLACEHOLDER_MOVED:  # It is temporary, whatever its name.
        return name
    if is_lock_file(name) or is_swap_file(name) or is_temp_file(name):
        return name
    return None


def discardable_versions(
    newest: Sequence[VersionEntry], name: bytes, writer: str, occasion: Occasion
) -> list[VersionEntry]:
    """Return the versions to discard, provided that their content is empty or an editor's own.

    `newest` has up to `EXAMINED_VERSIONS_MAX` entries of one key, newest first. Those below a
    delete marker are in the bin already, and stay. The others are discarded all or none: each must
    have been written by the access key `writer` under `name`, with a size that fits that name.
    """
    versions = list(takewhile(lambda entry: not entry.is_marker, newest))
    if len(versions) >= EXAMINED_VERSIONS_MAX:  # There may be more, which nobody has examined.
        return []
    if occasion is Occasion.UPLOAD_RENAMED:
        versions = versions[1:]
    for version in versions:
        if writer_of(version.attributes) != writer:
            return []
        if written_name(version.key, version.attributes) != name:
            return []
        if not _is_discardable_size(name, version.size):
            return []
    return versions


def _is_discardable_size(name: bytes, size: int) -> bool:
    """Return whether a file with this name and size can be one that holds nobody's work."""
    if is_lock_file(name):
        return size <= KIB
    if is_swap_file(name):  # It grows with its document. Its header tells of unsaved changes.
        return True
    return size == 0
