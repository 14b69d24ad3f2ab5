"""Finds the old versions that hold a file's last content, which freeing space must keep. Pure.

A program may save in several steps: it empties the document or moves it aside, and then uploads the
new content. If a full quota or disk refuses that upload, the document is empty or missing, although
nobody has deleted it. Its last content is then an old version, or a safety copy in the bin. The
owner is advised to free space at this very moment.

So the newest content of a file stays while that file is empty, or while a save has moved it aside
and written nothing in its place. A file that was emptied on purpose keeps one version too.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from garage_lite.core.model.former_names import former_paths, moved_version
from garage_lite.core.model.system_files import is_clearly_temporary
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.text.coded import coded

LAST_CONTENT: Final = coded(
    "bin.last_content",
    "This may be the last content of a file that is now empty, or whose save did not finish."
    " Restore it, or delete it permanently in its version history.",
)
Histories = Sequence[Sequence[VersionEntry]]
"""For each key, its current entry and then older ones. Some between them may be left out."""


def histories_of(listed: Iterable[VersionEntry]) -> Histories:
    """Group a listing by key. A key whose current entry is not listed is left out."""
    histories = [list(entries) for _, entries in groupby(listed, attrgetter("key"))]
    return [history for history in histories if history[0].is_latest]


def _document_of(version: VersionEntry) -> bytes | None:
    """Return the document whose safety copy a version may be, or None if there is none.

    The copy either has its own name still, or has since returned to the document's history.
    """
    renames = former_paths(version.attributes, version.key)
    if renames and renames[-1].to_safety_copy:
        return renames[-1].path
    has_returned = len(renames) > 1 and renames[-2].path == version.key
    if has_returned and renames[-2].to_safety_copy:
        return version.key
    return None


class _SafetyCopy(NamedTuple):
    version: VersionEntry
    document: bytes


def _deleted_safety_copy(history: Sequence[VersionEntry]) -> _SafetyCopy | None:
    """Return the newest version of a file in the bin, if it may be a safety copy."""
    newest = next((entry for entry in history if not entry.is_marker), None)
    if newest is None or not history[0].is_marker:
        return None
    document = _document_of(newest)
    return None if document is None else _SafetyCopy(newest, document)


def documents_to_read(histories: Histories) -> list[bytes]:
    """Return the keys whose current entries `last_contents` needs."""
    copies = filter(None, map(_deleted_safety_copy, histories))
    return sorted({copy.document for copy in copies})


def _is_empty_file(current: VersionEntry) -> bool:
    return not current.is_marker and current.size == 0


def _is_unsaved(document: VersionEntry | None, copy: VersionEntry) -> bool:
    """Return whether a document may have had no content since its safety copy was moved aside."""
    if document is None:
        # The move's delete marker hid nothing, and may have been removed. After a move to any other
        # than a clearly temporary name there is no marker, and a person has probably renamed it.
        return bool(is_clearly_temporary(copy.key))
    moved = moved_version(document.attributes)
    is_still_moved_aside = moved is not None and moved.describes(copy.mtime_ms, copy.etag)
    return _is_empty_file(document) or is_still_moved_aside


def last_contents(
    histories: Histories, documents: Mapping[bytes, VersionEntry]
) -> list[VersionEntry]:
    """Return the versions that must stay. `documents` has the current entries, where they exist.

    If a history leaves out its last content, an older version is taken for it and stays too.
    """
    kept = []
    for history in histories:
        copy = _deleted_safety_copy(history)
        if copy is not None and _is_unsaved(documents.get(copy.document), copy.version):
            kept.append(copy.version)
            # A second failed save has moved an empty file aside. That stays as the evidence.
            if copy.version.size == 0:
                kept += _newest_content(history)
        elif _is_empty_file(history[0]):
            kept += _newest_content(history)
    return kept


def _newest_content(history: Sequence[VersionEntry]) -> list[VersionEntry]:
    """Return the newest version that is not empty, or nothing."""
    return [entry for entry in history if entry.size > 0][:1]
