"""Tells the second run of a rename that was stopped from a merge with another folder.

A rename that leaves files under both names notes each such folder, if its new name had no other
files, and each link that was going to follow:

    "stopped-renames"   [[digest of the bucket, both names and the link, timestamp], ...]

Jobs in one place exclude each other, so what was renamed into the new folder before that timestamp
came from the old one. Any node writes this setting. A note that is lost only causes a question.

The same setting has the notes of core/workers/folders/notes.py, where version 0.4.0 expects them.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Collection
from typing import Any, Final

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


def note_of(bucket: BucketId, old: bytes, new: bytes, link: str = "") -> str:
    return hashlib.sha256(repr((bucket.hex(), old, new, link)).encode()).hexdigest()[:24]


def _is_own(entry: VersionEntry, until: int, is_back: bool) -> bool:
    """The old folder's own files are those that it had when the rename stopped."""
    if (renamed := entry.attributes.entries.get(RENAMED_FROM)) is not None:
        return renamed_us(entry.attributes, renamed.timestamp_us) <= until
    return is_back and entry.mtime_ms <= until // 1000


class StoppedRenames:
    """The notes as one move sees them."""

    def __init__(
        self, settings: SharedSettings, listing: Listing, bucket: BucketId, *, is_preview: bool
    ) -> None:
        self._settings, self._listing, self._bucket = settings, listing, bucket
        self.notes: dict[str, int] = dict(settings.get(_SETTING) or ())
        self._budget = PREVIEW_VERSIONS if is_preview else float("inf")
        self._answers: dict[tuple[bytes, int], bool] = {}
        self.outdated: list[str] = []
        """The notes of folders that have been found to hold other files."""

    async def continues(self, old: bytes, new: bytes, link: str = "") -> bool:
        """Return whether `new` holds nothing but the other part of the folder `old`."""
        for is_back, names in ((False, (old, new)), (True, (new, old))):
            if (until := self.notes.get(note := note_of(self._bucket, *names, link))) is not None:
                if (new, until) not in self._answers:
                    self._answers[new, until] = await self._has_only_own(new, until, is_back)
                if self._answers[new, until]:
                    return True
                self.outdated.append(note)
        return False

    async def _has_only_own(self, folder: bytes, until: int, is_back: bool) -> bool:
        at: VersionListMarker | None = VersionListMarker(folder, None)
        while at is not None and self._budget > 0:
            await asyncio.sleep(0)
            page = await self._listing.versions(
                self._bucket,
                prefix=folder,
                key_marker=at.key,
                version_marker=at.version_id,
                limit=_PAGE_VERSIONS,
            )
            if not all(_is_own(each, until, is_back) for each in page.entries):
                return False
            at, self._budget = page.next, self._budget - len(page.entries)
        return True

    async def change(
        self, dropped: Collection[str], added: dict[str, int], *, must: bool = False
    ) -> None:
        """Nothing is written unless a note changes. Without `must`, a failure is only logged.

        The notes of one rename have the same timestamp, and are dropped together. Adding a note
        with the timestamp 0 drops that one alone.
        """
        ended = {self.notes[note] for note in dropped if note in self.notes}

        def changed(old: Any) -> Any:
            kept = [each for each in old or () if each[1] not in ended and each[0] not in added]
            notes: list[Any] = [*kept, *(list(each) for each in added.items() if each[1])]
            return sorted(notes, key=lambda each: each[1] > 0)[-NOTES_MAX:] or None

        try:
            if added or ended:
                await self._settings.change(_SETTING, changed)
        except (Unavailable, OperationAborted, InvalidArgument) as error:
            if must:
                raise
            log.warning("The note of a move can't be changed: %s", error)
