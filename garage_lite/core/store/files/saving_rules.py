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
from garage_lite.core.model.system_files import is_lock_file, is_swap_file, is_temp_file
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.listing.pages import VersionEntry

EXAMINED_VERSIONS_MAX: Final = 100
"""Only this many versions of a file are listed to decide whether it is discarded."""
_SAVE_US: Final = 3_600_000_000
"""A rename that is older than this no longer counts as a sign of a save in progress."""


def _file_name(path: bytes) -> bytes:
    return path.removeprefix(parent_of(path))


def _extension(path: bytes) -> bytes:
    _, extension = splitext(path)
    return extension.lower()


# --- the renames of a save


def names_suggest_save(old: bytes, new: bytes, *, is_new_taken: bool, has_known_type: bool) -> bool:
    """Return whether a rename from `old` to `new` within one bucket may be a step of a save.

    `has_known_type` says whether the extension of `new` stands for a media type.
    """
    if is_temp_file(old):
        return True
    if parent_of(old) != parent_of(new):
        # A safety copy later returns to its document, whose folder may have other readers. So only
        # a free name in a temporary folder counts, such as those that macOS creates for a save.
        return bool(is_temp_file(parent_of(new))) and not is_new_taken
    if is_temp_file(new):
        return True
    # Programs invent extensions for their safety copies, such as `.dwg1` or `.$$$`.
    return _extension(old) != _extension(new) and not has_known_type


def gives_document_its_name(old: bytes, new: bytes) -> bool:
    """Return whether a step of a save is its last rename, as `new.tmp` or `a.doc.new` to `a.doc`.

    Any other step moves the old document aside.
    """
    # A document can itself have a temporary name. From `a.bak` to `a.bak~`, it is moved aside.
    gets_temporary_suffix = new.startswith(old) and is_temp_file(new)
    if is_temp_file(old) and not gets_temporary_suffix:
        return True
    return _file_name(new) in _file_name(old)


def is_safety_copy_name(path: bytes, *, document: bytes) -> bool:
    """Return whether a path looks like that of a safety copy of the document.

    It is a temporary name, or continues the document's extension, as `a.blend1` and `a.doc.old` do.
    """
    if is_temp_file(path):
        return True
    if not _extension(document):
        return False
    return parent_of(path) == parent_of(document) and path.startswith(document)


class MovedAside(NamedTuple):
    """A file that may be a safety copy, because a step of a save may have given it its name."""

    path: bytes
    document: bytes
    """The path that it had before."""
    age_us: int
    """The time since the rename. It can be negative if the clock has been set back."""


def as_moved_aside(path: bytes, version: ObjectVersion | None, now_us: int) -> MovedAside | None:
    """Return what a file's current version records about being moved aside, or None if nothing."""
    # A null version was written while the bucket kept no versions, so it joins no history.
    if version is None or version.null:
        return None
    rename = drive_rename(version.attributes)
    if rename is None or not rename.record.may_be_safety_copy:
        return None
    document = rename.record.old_name.encode()
    if document == path:  # It has been renamed back.
        return None
    return MovedAside(path, document, age_us=now_us - rename.date_us)


def is_safety_copy(file: MovedAside, *, document_exists: bool, replaced_by: bytes | None) -> bool:
    """Return whether a file that is being deleted or replaced is a safety copy of its document.

    `replaced_by` is the path of the file that is being renamed onto it, if any.
    """
    if replaced_by == file.document:  # The next save moves the document to the same name.
        return True
    # Two of three signs are needed: a temporary name, a recent rename, and a new document. No
    # single one is required, because some programs invent names, some keep their safety copy for
    # days, and some clients upload the new document only after they have deleted that copy.
    is_recent = abs(file.age_us) < _SAVE_US
    if is_temp_file(file.path):
        return is_recent or document_exists
    return is_recent and document_exists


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

    If a file is deleted while it is open, libfuse renames it to `.fuse_hidden...` in its folder.
    That rename does not count. A version that came to such a name from another folder, or from an
    unknown path, counts as written there.
    """
    renames = former_paths(attributes, key)
    is_hidden_by_libfuse = _file_name(key).startswith(b".fuse_hidden") and len(renames) == 1
    if is_hidden_by_libfuse:
        earlier = renames[0].path
        if earlier is not None and parent_of(earlier) == parent_of(key):
            return earlier
        return key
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
