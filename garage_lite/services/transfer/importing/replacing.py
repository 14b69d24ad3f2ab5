"""Decides whether an import may replace what already has a name in this cluster. Pure.

An import marks each version that it writes with the id of its source. A client's write and a rename
don't carry that mark over. A version with the mark of this import's source is *imported*. Any other
is *foreign*, even if it was imported from another source.

An import replaces an imported version when the source has changed, because the owner has asked for
the source's present state. It replaces a foreign version only with `overwrite`.
"""

from __future__ import annotations

from enum import Enum, auto

from garage_lite.services.transfer.engine.interfaces import Entry, History
from garage_lite.services.transfer.importing.plan import has_same_content
from garage_lite.services.transfer.importing.record import ImportOptions

# --- an object of an S3 server


class ObjectAction(Enum):
    COPY = auto()
    KEEP_EQUAL = auto()
    KEEP_DIFFERENT = auto()
    KEEP_UNREADABLE = auto()


def action_for_foreign_object(
    options: ImportOptions, wanted: History, current: Entry, *, is_lost: bool
) -> ObjectAction:
    """Return what to do if a key lacks versions of the source, and its `current` one is foreign.

    `wanted` has the source's versions. `is_lost` says that the current version can't be read.
    """
    if options.overwrite:
        return ObjectAction.COPY
    if is_lost:  # Calling it equal would tell the owner that the source can be erased.
        return ObjectAction.KEEP_UNREADABLE
    lacks_older_versions = len(wanted) > 1
    if has_same_content(wanted[0], current) and not lacks_older_versions:
        return ObjectAction.KEEP_EQUAL
    return ObjectAction.KEEP_DIFFERENT


# --- a file of a folder or a disk


class Comparison(Enum):
    ASSUME_EQUAL = auto()
    ASSUME_DIFFERENT = auto()
    READ_BOTH = auto()


def comparison_for(
    options: ImportOptions, *, is_imported: bool, has_same_date: bool, was_copied: bool
) -> Comparison:
    """Return how to compare a file of the source with a readable one of the same name and size.

    `was_copied` says that this very import has copied the file, in an earlier pass.
    """
    if not is_imported:  # Only the content can tell a conflict from a file that is here already.
        return Comparison.READ_BOTH
    if not has_same_date:
        return Comparison.READ_BOTH if options.goes_by_content else Comparison.ASSUME_DIFFERENT
    if options.recheck:
        return Comparison.READ_BOTH
    if options.goes_by_content and not was_copied:
        return Comparison.READ_BOTH
    return Comparison.ASSUME_EQUAL


class Existing(Enum):
    """What this cluster has under the name of a file of the source."""

    NOTHING = auto()
    EQUAL = auto()
    LOST_COPY = auto()
    """An imported file of the same size and date that can no longer be read."""
    IMPORTED = auto()
    """Any other imported file."""
    FOREIGN = auto()
    """A foreign file that differs or can't be read."""


class FileAction(Enum):
    CREATE = auto()
    REPLACE = auto()
    ADD_NUMBERED = auto()
    REPORT_CONFLICT = auto()


def action_for_file(options: ImportOptions, existing: Existing) -> FileAction:
    """Return what to do with a file of the source of which this cluster has no equal copy."""
    if existing is Existing.NOTHING:
        return FileAction.CREATE
    if existing is Existing.LOST_COPY:  # This is a repair, so there is no second file to keep.
        return FileAction.REPLACE
    if options.keep_both:  # Even an imported file stays: a reused camera card repeats its names.
        return FileAction.ADD_NUMBERED
    if existing is Existing.IMPORTED or options.overwrite:
        return FileAction.REPLACE
    return FileAction.REPORT_CONFLICT
