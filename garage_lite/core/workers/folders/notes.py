"""Tells a repeated move or copy from a first one, which a drive lets replace its destination.

A job notes its folders on all nodes before it changes a file (core/store/files/continuing.py). The
note stays until the job is complete and its client has been answered. An answer can still get lost
on its way, so the note of a move then holds for some more hours, with a negative timestamp.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from garage_lite.core.store.files.continuing import NOTES_MAX, StoppedRenames, note_of
from garage_lite.core.store.files.selection import Item, parent_of
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.workers.folders.record import Kind, Request
from garage_lite.core.workers.folders.tasks import FolderServices

ANSWERED_US: Final = 12 * 3_600_000_000
_ITEMS_MAX: Final = 16
"""A job on more folders notes their parents instead."""


def _last_name(path: bytes) -> bytes:
    return path.removeprefix(parent_of(path))


class Notes:
    def __init__(self, services: FolderServices, request: Request) -> None:
        self._store, self._tables, self._request = services.store, services.storage.tables, request
        items = {item for item in request.chosen.items if item.is_folder} or request.chosen.items
        if len(items) > _ITEMS_MAX:
            items = {Item(*map(parent_of, item)) for item in items}
        link = request.target.hex() + "copy" * (request.kind is Kind.COPY)
        self._own = sorted(note_of(request.source, *item, link) for item in items)
        self._partial = [
            note_of(request.source, *names, f"part{link}")
            for old, new in sorted(items)
            for names in ((old, b"*"), (b"*", new), (_last_name(old), _last_name(new)))
        ]
        """They find an unfinished move after the folders on one or both sides were renamed."""

    def stored(self, *, is_preview: bool = True) -> StoppedRenames:
        settings, bucket = SharedSettings(self._tables, self._store.catalog), self._request.source
        return StoppedRenames(settings, self._store.listing, bucket, is_preview=is_preview)

    @property
    def is_unanswered(self) -> bool:
        return self.stored().notes.get(self._own[0], 0) > 0

    @property
    def may_repeat(self) -> bool:
        """Whether the destination of the only item may hold what came from its source."""
        notes, item = self.stored().notes, self._request.chosen.items[0]
        if self._own[0] in notes and not self._has_lapsed(notes[self._own[0]]):
            return True
        unfinished = {note for note, stamp in notes.items() if stamp > 0 and item.is_folder}
        may_be_dropped = len(unfinished) >= NOTES_MAX - 4 * _ITEMS_MAX
        return may_be_dropped or not unfinished.isdisjoint([*self._partial, *self._related(*item)])

    def _related(self, old: bytes, new: bytes) -> Iterator[str]:
        """Yield the notes of this move and of those that include it, in both directions."""
        source, target = self._request.source, self._request.target
        yield note_of(source, old, new, target.hex())
        yield note_of(target, new, old, source.hex())
        if source == target:  # The notes of a stopped rename name no second bucket.
            yield from (note_of(source, old, new), note_of(source, new, old))
        if old and _last_name(old) == _last_name(new):
            yield from self._related(parent_of(old), parent_of(new))

    def _has_lapsed(self, stamp: int) -> bool:
        return 0 < -stamp < self._store.clock.now_us() - ANSWERED_US

    async def write(self, *, is_answered: bool, must: bool = False) -> None:
        """A failure is only logged, unless the note `must` be stored."""
        async with self._store.catalog.setting_lock(__name__):
            stored, stamp = self.stored(), self._tables.timestamps.next_date()
            dropped = [note for note, each in stored.notes.items() if self._has_lapsed(each)]
            added = dict.fromkeys([*self._partial, *self._own], 0 if is_answered else stamp)
            if is_answered and self._request.kind is Kind.MOVE:
                added |= dict.fromkeys(self._own, -stamp)
            await stored.change(dropped, added, must=must)
