"""Chooses the files that a bucket had at a time between two generations of a backup.

The old versions in the later generation say what each path held at that time. Where they say
nothing, they may have been removed, so the earlier generation's file is taken. In doubt, a file
therefore comes back. The bucket itself says which of the files have only been moved.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial

from garage_lite.core.model.former_names import (
    FORMER_NAMES,
    digest_of,
    path_at,
)
from garage_lite.core.store.listing.pages import VersionEntry
from garage_lite.core.store.restore_checks import RestorePoint
from garage_lite.core.store.restore_plan import (
    Missed,
    Wanted,
    as_safety_copy,
    claim_to_key,
    wanted_at,
    was_current,
)
from garage_lite.core.store.timeline import Change, EndReader, identity_of, origin_of
from garage_lite.services.backup.files.chosen import (
    ChosenSource,
    OwnBucket,
    ReadGeneration,
    generations_with,
    open_chosen,
    reaches,
)
from garage_lite.services.backup.generations import choose
from garage_lite.services.backup.repository.root import Generation, Root


def generations_around(root: Root, at_ms: int, bucket: str) -> list[Generation]:
    """Return the generation of exactly that time, or else the next and the previous one that do
    not leave the bucket out, as far as they exist. Raises BackupFailed."""
    by_time = generations_with(root, bucket)
    later = min((each for each in by_time if each >= at_ms), default=None)
    earlier = max((each for each in by_time if each <= at_ms), default=None)
    found = [by_time[each] for each in dict.fromkeys((later, earlier)) if each is not None]
    return found or [choose(root, partial=True)]


class _Choice:
    """Its methods block. Each takes one version, and what has made that an old one."""

    def __init__(self, source: ChosenSource, point: RestorePoint) -> None:
        self._source, self._point = source, point

    def from_earlier(self, made_ms: int, entry: VersionEntry, end: Change | None) -> None:
        if end is None and not entry.is_marker:
            wanted = Wanted(entry, entry.key, None)
            self._source.choose(made_ms, wanted, self._rank(wanted))

    def from_later(self, made_ms: int, entry: VersionEntry, end: Change | None) -> None:
        source, to_ms = self._source, self._point.to_ms
        is_renamed = FORMER_NAMES in entry.attributes.entries
        if entry.mtime_ms > to_ms or not (is_renamed or entry.key.startswith(self._point.prefix)):
            return
        former = path_at(entry.attributes, entry.key, to_ms)
        digest = digest_of(entry.key) if former is None else former.digest
        if entry.is_marker:
            source.drop_path(digest, made_ms, written_ms=entry.mtime_ms)
            return
        found = self._wanted(entry, end)
        source.drop(identity_of(entry), made_ms)
        if was_current(entry, end, to_ms):
            source.drop_path(digest, made_ms, written_ms=float("inf"))
        if isinstance(found, Wanted):
            source.choose(made_ms, found, self._rank(found))
        elif found is not None:
            source.missed[found.value].add(entry.key, entry.size)

    def from_bucket(self, entry: VersionEntry, end: Change | None) -> None:
        """Follow the renames that the generations may not know."""
        if entry.is_marker or FORMER_NAMES not in entry.attributes.entries:
            return
        source, identity = self._source, identity_of(entry)
        if end is None:
            # It is listed under its present key, so that a restore repairs its content there.
            wanted = as_safety_copy(entry, self._point) or Wanted(entry, entry.key, None)
            source.revise(identity, wanted, self._rank(wanted))
            if origin := origin_of(entry):
                source.revise(origin.identity, wanted, self._rank(wanted))
        elif isinstance(found := self._wanted(entry, end), Wanted):
            source.revise(identity, found, self._rank(found))
        elif source.drop(identity) and found is not None:
            source.missed[found.value].add(entry.key, entry.size)

    def _wanted(self, entry: VersionEntry, end: Change | None) -> Wanted | Missed | None:
        if not was_current(entry, end, self._point.to_ms):
            return None
        # An earlier generation may have the path of which a version has only the digest.
        former = path_at(entry.attributes, entry.key, self._point.to_ms)
        path = self._source.path_with(former.digest) if former and former.path is None else None
        if path is not None and path.startswith(self._point.prefix):
            return Wanted(entry, path, end.at_ms if end else None, former)
        return wanted_at(entry, end, self._point)

    def _rank(self, wanted: Wanted) -> float:
        """The version that had the path at the chosen time comes first."""
        if wanted.path != wanted.version.key:
            return float("-inf")
        return -claim_to_key(wanted.version, self._point.to_ms)


async def _read(
    source: ChosenSource,
    pages: AsyncIterator[Sequence[VersionEntry]],
    consider: Callable[[VersionEntry, Change | None], None],
) -> None:
    ends = EndReader()

    def consider_page(page: Sequence[VersionEntry]) -> None:
        for entry in page:
            consider(entry, ends.end_of(entry))

    async for page in pages:
        await source.scratch.run(consider_page, page)


@contextlib.asynccontextmanager
async def past_source(
    read: ReadGeneration,
    generations: Sequence[Generation],
    point: RestorePoint,
    own: OwnBucket | None = None,
) -> AsyncIterator[ChosenSource]:
    """Join the results of `generations_around`. Raises ExportFailed if none has the bucket.

    Without `own`, only the keys with the point's prefix are read. Call `load_data` to read content.
    """

    def prefix_of(made_ms: int) -> bytes:
        """A file may have left the folder before the later generation was made."""
        return b"" if own is not None and made_ms > point.to_ms else point.prefix

    async with open_chosen(read, generations, prefix_of) as source:
        choice = _Choice(source, point)
        for made_ms in source.sources:
            consider = choice.from_later if made_ms > point.to_ms else choice.from_earlier
            await _read(source, source.pages(made_ms, own), partial(consider, made_ms))
        if own is not None and own.bucket.id == source.bucket.id:
            await _read(source, own.pages(), choice.from_bucket)
        earlier_ms, later_ms = min(source.sources), max(source.sources)
        if not reaches(source.bucket.settings, point, later_ms):
            source.note_incomplete_history()
        elif earlier_ms < later_ms and await source.uses(earlier_ms):
            source.doubts["moved"] = (
                "Some files have been moved elsewhere or deleted permanently. They come from the"
                " previous generation, and may be older."
            )
        if own is None and point.originals and await source.has_shared_paths():
            source.doubts["rename"] = (
                "Some files have been renamed onto others since, and are left out because their"
                " earlier paths are unknown or outside this folder."
            )
        yield source
