"""Finds the old versions that hold a file's last content, which must not go with the bin.

A program may save in several steps: it empties the document or moves it aside, and then uploads the
new content. If a full quota or disk refuses that upload, the document is empty or missing, although
nobody has deleted it. Its last content is then an old version, or a deleted file with another name.
The owner is advised to free space at this very moment, or may not notice the failure before the
bin's period has ended.

So a document's newest content stays while the document is empty, or while a save has moved it aside
and written nothing in its place. A file that was emptied on purpose keeps one version too.

Only `read_last_contents` does I/O.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from hashlib import md5
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model.former_names import former_paths, moved_version
from garage_lite.core.model.system_files import is_clearly_temporary
from garage_lite.core.store.listing.pages import VersionEntry, version_entry
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.tasks import map_bounded
from garage_lite.core.text.message import coded

LAST_CONTENT: Final = coded(
    "bin.last_content",
    "This may be the last content of a file that is now empty, or whose save did not finish."
    " You can download or restore it. If you delete that file, this goes with the bin.",
)
_EMPTY_ETAG: Final = md5(usedforsecurity=False).digest()
_RENAMES_MAX: Final = 3
"""A save renames the old document once. A mount may then hide that file, and the node unhide it."""
_SAVE_MS: Final = 3_600_000

History = Sequence[VersionEntry]
"""The current entry of a key, and then older ones. Some between them may be left out."""


def histories_of(listed: Iterable[VersionEntry]) -> list[History]:
    """Group entries by key, and keep their order within each."""
    by_key = attrgetter("key")
    return [list(entries) for _, entries in groupby(sorted(listed, key=by_key), by_key)]


def _newest_content(history: History) -> VersionEntry | None:
    return next((entry for entry in history if entry.size > 0), None)


def _folder_of(path: bytes) -> bytes:
    return path[: path.rfind(b"/") + 1]


class _Departure(NamedTuple):
    """A rename by which a save may have moved a document's content away."""

    document: bytes
    at_ms: int
    is_surely_save: bool
    """Whether the content became a safety copy with a clearly temporary name."""


def _departures(history: History) -> list[_Departure]:
    """Return the last renames of a deleted file's newest content that may be steps of a save.

    Programs invent names, so any rename within a folder counts. If that folder has been moved
    since, the document is now beside the deleted file, wherever that is.
    """
    content = _newest_content(history)
    if content is None or not history[0].is_marker:
        return []
    formers = former_paths(content.attributes, content.key)
    next_paths = [*(former.path for former in formers[1:]), content.key]
    departures = []
    for former, next_path in zip(formers, next_paths, strict=False):
        if former.path is None or next_path is None:
            continue
        is_surely_save = former.to_safety_copy and bool(is_clearly_temporary(next_path))
        folder = _folder_of(former.path)
        if folder == _folder_of(next_path):
            document = _folder_of(content.key) + former.path.removeprefix(folder)
            departures.append(_Departure(document, former.until_ms, is_surely_save))
        elif is_surely_save:  # It went to a temporary folder.
            departures.append(_Departure(former.path, former.until_ms, is_surely_save))
    return departures[-_RENAMES_MAX:]


def documents_to_read(histories: Iterable[History]) -> list[bytes]:
    """Return the keys whose current entries `last_content` needs."""
    return sorted({each.document for history in histories for each in _departures(history)})


def _is_empty(current: VersionEntry) -> bool:
    """Return whether a file is empty, or was empty when another attempt to save moved it aside."""
    if not current.is_marker:
        return current.size == 0
    moved = moved_version(current.attributes)
    return moved is not None and moved.etag == _EMPTY_ETAG


def _is_unsaved(
    document: VersionEntry | None, left: _Departure, content: VersionEntry, deleted_ms: int
) -> bool:
    """Return whether a document has had no content since `content` has `left` it."""
    if document is not None and _is_empty(document):
        return True
    if not left.is_surely_save:
        return False
    if document is None:
        # The move's delete marker has been removed because it hid nothing. The copy then counts
        # only if its save has deleted it, and it could not return, as on a full disk.
        return bool(is_clearly_temporary(content.key)) and deleted_ms - left.at_ms < _SAVE_MS
    moved = moved_version(document.attributes)
    return moved is not None and moved.describes(content.mtime_ms, content.etag)


def last_content(history: History, documents: Mapping[bytes, VersionEntry]) -> VersionEntry | None:
    """Return the version that must stay, if any. `documents` has the current entries that exist.

    If the history leaves out its newest content, an older version is taken for it and stays too.
    """
    current = history[0]
    content = _newest_content(history)
    if content is None:
        return None
    if _is_empty(current):
        return content
    for left in _departures(history):
        if _is_unsaved(documents.get(left.document), left, content, deleted_ms=current.mtime_ms):
            return content
    return None


async def read_last_contents(
    objects: Objects, bucket: BucketId, histories: Sequence[History]
) -> list[VersionEntry]:
    """Return those versions of the histories that hold the last content of a file."""

    async def current_entry(key: bytes) -> VersionEntry | None:
        newest = await objects.newest(bucket, key)
        return None if newest is None else version_entry(key, newest, is_latest=True)

    reads = map_bounded(current_entry, [(key,) for key in documents_to_read(histories)])
    documents = {entry.key: entry async for entry in reads if entry is not None}
    found = (last_content(history, documents) for history in histories)
    return [version for version in found if version is not None]
