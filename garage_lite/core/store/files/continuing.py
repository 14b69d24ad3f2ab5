"""Tells the second run of a rename that was stopped from a merge with another folder.

Both find files in the new folder. In a merge, grants and links must not follow unasked, because
they would open those files. In a second run they may, because the files came from the old folder.

A rename that leaves files under both names therefore stores a *note* for each such folder whose new
name had no other files, and one for each grant and folder link of such a folder:

    "stopped-renames"   [[digest of the bucket, both names and the holder, timestamp], ...]

Jobs in one place exclude each other, so what was renamed into the new folder before that timestamp
came from the old one. Any node writes this setting. If such a note is lost, the user is only asked.

The same setting has the notes of core/workers/folders/notes.py.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Collection, Mapping
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import InvalidArgument, OperationAborted, Unavailable
from garage_lite.core.ids import BucketId
from garage_lite.core.model.former_names import renamed_us
from garage_lite.core.model.objects import RENAMED_FROM
from garage_lite.core.store.listing.pages import VersionEntry, VersionListMarker
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.settings import SharedSettings

log = logging.getLogger(__name__)

_SETTING: Final = "stopped-renames"
NOTES_MAX: Final = 256
PREVIEW_VERSIONS: Final = 5000
"""The versions that a request looks at. A job looks at all of them before it moves a file."""
_PAGE_VERSIONS: Final = 500
_OVERFLOWED: Final = "overflowed"
"""The name of the entry that `StoppedRenames.has_overflowed` reads. It has the form of a note."""


class Note(NamedTuple):
    """The record of a move or copy between two names."""

    timestamp_us: int
    is_answered: bool
    """Whether the move is complete, and its client has been told."""

    @classmethod
    def decode(cls, stored: int) -> Note:
        """Return the note for a stored timestamp, which is negative once it is answered."""
        return cls(abs(stored), is_answered=stored < 0)

    def encode(self) -> int:
        return -self.timestamp_us if self.is_answered else self.timestamp_us


_LASTING_NOTE: Final = Note(timestamp_us=1, is_answered=False)
"""No move has this timestamp, so the end of none removes this note."""


def note_digest(bucket: BucketId, old: bytes, new: bytes, label: str = "") -> str:
    """Return the digest under which a note is stored. `label` tells notes with the same names
    apart. For a grant or a link, it is the holder's id."""
    return hashlib.sha256(repr((bucket.hex(), old, new, label)).encode()).hexdigest()[:24]


def belongs_to_rename(entry: VersionEntry, stopped_us: int, *, is_in_old_folder: bool) -> bool:
    """Return whether a version was part of a folder when the rename of that folder stopped.

    It was if it got its name before then. In the new folder, only a rename counts for this: a file
    that was uploaded there has never been in the shared folder.
    """
    renamed = entry.attributes.entries.get(RENAMED_FROM)
    if renamed is not None:
        return renamed_us(entry.attributes, renamed.timestamp_us) <= stopped_us
    return is_in_old_folder and entry.mtime_ms <= stopped_us // 1000


def _decode_notes(document: Any) -> dict[str, Note]:
    return {digest: Note.decode(value) for digest, value in document or ()}


def with_notes(
    stored: Mapping[str, Note],
    added: Mapping[str, Note],
    *,
    ended: Collection[Note],
    dropped: Collection[str],
) -> dict[str, Note]:
    """Return the notes with the `added` ones, without all that equal an `ended` one, and without
    those whose digests are `dropped`.

    Beyond `NOTES_MAX`, answered notes make room before unanswered ones, each the oldest first.
    """
    notes = {}
    for digest, note in stored.items():
        is_replaced = digest in added  # It is added again below, as one of the newest.
        if not (note in ended or digest in dropped or is_replaced):
            notes[digest] = note
    notes.update(added)

    answered = [digest for digest, note in notes.items() if note.is_answered]
    unanswered = [digest for digest, note in notes.items() if not note.is_answered]
    if len(unanswered) > NOTES_MAX:
        notes[_OVERFLOWED] = _LASTING_NOTE
        unanswered.append(_OVERFLOWED)  # It goes last, so that it is kept.
    kept = [*answered, *unanswered][-NOTES_MAX:]
    return {digest: notes[digest] for digest in kept}


class StoppedRenames:
    """The notes as they were when one move read them."""

    def __init__(
        self, settings: SharedSettings, listing: Listing, bucket: BucketId, *, is_preview: bool
    ) -> None:
        self._settings = settings
        self._listing = listing
        self._bucket = bucket
        self._versions_left = PREVIEW_VERSIONS if is_preview else float("inf")
        self._scans: dict[tuple[bytes, int], bool] = {}
        """The results of `_holds_only_its_part`, by folder and timestamp."""
        self.notes = _decode_notes(settings.get(_SETTING))
        """The notes by digest."""
        self.outdated: list[str] = []
        """The digests of notes whose folders have turned out to hold unrelated files."""

    @property
    def has_overflowed(self) -> bool:
        """Whether an unanswered note has ever been dropped for lack of room."""
        return _OVERFLOWED in self.notes

    async def continues(
        self, old: bytes, new: bytes, holder_id: str = "", *, given_us: int = 0
    ) -> bool:
        """Return whether `new` holds nothing but the other part of the folder `old`.

        Moving `old` to `new` then finishes a stopped rename, or takes one back. A note does not
        apply to a grant that was given or changed after it, at `given_us`.
        """
        forwards = note_digest(self._bucket, old, new, holder_id)
        if await self._is_note_valid(forwards, new, given_us, is_old_folder=False):
            return True
        backwards = note_digest(self._bucket, new, old, holder_id)
        return await self._is_note_valid(backwards, new, given_us, is_old_folder=True)

    async def _is_note_valid(
        self, digest: str, folder: bytes, given_us: int, *, is_old_folder: bool
    ) -> bool:
        """Return whether a note applies, and one of its two folders has got no other files since.

        If the folder has, the note is added to `outdated`.
        """
        if digest not in self.notes:
            return False
        stopped_us = self.notes[digest].timestamp_us
        if given_us > stopped_us:
            return False
        if (folder, stopped_us) not in self._scans:
            self._scans[folder, stopped_us] = await self._holds_only_its_part(
                folder, stopped_us, is_old_folder=is_old_folder
            )
        is_valid = self._scans[folder, stopped_us]
        if not is_valid:
            self.outdated.append(digest)
        return is_valid

    async def _holds_only_its_part(
        self, folder: bytes, stopped_us: int, *, is_old_folder: bool
    ) -> bool:
        """Return whether every version in a folder belongs to the rename that stopped then.

        A preview assumes so for the versions beyond its limit, because the job checks them all.
        """
        marker: VersionListMarker | None = VersionListMarker(folder, None)
        while marker is not None and self._versions_left > 0:
            await asyncio.sleep(0)
            page = await self._listing.versions(
                self._bucket,
                prefix=folder,
                key_marker=marker.key,
                version_marker=marker.version_id,
                limit=_PAGE_VERSIONS,
            )
            for entry in page.entries:
                if not belongs_to_rename(entry, stopped_us, is_in_old_folder=is_old_folder):
                    return False
            self._versions_left -= len(page.entries)
            marker = page.next
        return True

    async def change(
        self,
        ended: Collection[str],
        added: Mapping[str, Note],
        *,
        dropped: Collection[str] = (),
        must: bool = False,
    ) -> None:
        """Store the `added` notes, and remove those with the digests in `ended` and `dropped`.

        The notes of one rename have the same timestamp. An `ended` one takes all of them along,
        and a `dropped` one none. A failure is only logged, unless the change `must` be stored.
        """
        ended_notes = {self.notes[digest] for digest in ended if digest in self.notes}
        if not (added or ended_notes or dropped):
            return

        def changed(document: Any) -> Any:
            notes = with_notes(_decode_notes(document), added, ended=ended_notes, dropped=dropped)
            return [[digest, note.encode()] for digest, note in notes.items()] or None

        try:
            await self._settings.change(_SETTING, changed)
        except (Unavailable, OperationAborted, InvalidArgument) as error:
            if must:
                raise
            log.warning("The note of a move can't be changed: %s", error)
