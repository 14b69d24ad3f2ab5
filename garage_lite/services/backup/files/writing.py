"""Compares one version of a backup with the bucket, and writes it if the request says so.

It replaces a file only with `overwrite` or `keeps_replaced`, and only one that the owner's
confirmation covers. Without those options, it only writes a damaged file again with the same
content. Each write is conditional on the version that was compared.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from contextlib import aclosing
from enum import Enum
from functools import partial
from typing import Final, NamedTuple

from garage_lite.core.errors import (
    QuotaExceeded,
)
from garage_lite.core.model import tags
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, PRIVATE, with_acl
from garage_lite.core.model.authors import NODE, recorded_in
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.file_dates import with_file_date
from garage_lite.core.model.former_names import renamed_ms
from garage_lite.core.model.objects import Checksum, ObjectVersion
from garage_lite.core.ports import Buffer
from garage_lite.core.store.files.readers import check_readers
from garage_lite.core.store.objects.checksums import DigestSpec
from garage_lite.core.store.objects.presence import has_content
from garage_lite.core.store.objects.requests import ImportOrigin, PutRequest, WriteCondition
from garage_lite.core.store.restore_checks import (
    check_versioning,
)
from garage_lite.core.store.restore_plan import Placement, Rules, placement_if_free
from garage_lite.core.store.timeline import ORIGIN, origin_for_copy
from garage_lite.core.store.versions.placing import Place, Placer
from garage_lite.core.text.message import said
from garage_lite.core.workers.bucket_jobs import BucketJob
from garage_lite.services.backup.files.chosen import Chosen, ChosenSource, in_place
from garage_lite.services.backup.files.export_source import BackupExportSource
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.export.source import (
    Unreadable,
)

Source = BackupExportSource | ChosenSource
_DIFFERS: Final = (
    "its present content can't be read, and is not in the backup; --overwrite replaces it with the"
    " backup's older content"
)
_SSE_C: Final = (
    "it is encrypted with SSE-C; get it with `garage-lite export --from-backup --sse-c-key-file`"
)


class _BackupBody:
    """The content of an object in a backup, whose blocks are verified as they are read."""

    digests: frozenset[DigestSpec] = frozenset()

    def __init__(
        self, version: ObjectVersion, chunks: AsyncIterator[Buffer], report: Callable[[int], None]
    ) -> None:
        self._report, self._read = report, 0
        self.size, self._checksum, self._chunks = version.size, version.meta.checksum, chunks

    async def read(self) -> bytes:
        chunk = bytes(await anext(self._chunks, b""))
        self._read += len(chunk)
        self._report(self._read)
        return chunk

    def finish(self, size: int, digests: Mapping[str, bytes]) -> Checksum | None:
        if size != self.size:
            raise Unreadable(said(t"the backup has {size} of its {self.size} bytes"))
        return self._checksum


class Outcome(Enum):
    RESTORED = "restored"
    REPAIRED = "repaired"
    """The file has got its missing blocks back."""
    UNCHANGED = "unchanged"
    SUSPECT = "suspect"
    KEPT = "kept"
    """A different file has the name, and the request replaces none."""
    LATER = "later"
    """The file was written or deleted after the confirmation."""


class Result(NamedTuple):
    outcome: Outcome
    place: Place


class _Present(NamedTuple):
    """What the bucket has at a key, compared with the backup's version."""

    key: bytes
    newest: ObjectVersion | None
    """The file or its delete marker."""
    has_same_content: bool
    was_damaged: bool
    """Whether the file lacked blocks before the job fetched those that the backup has."""
    lacks_blocks: bool
    is_from_chosen_time: bool
    """Whether the key has changed since the backup, but not since the time to go back to."""

    def place(self, placement: Placement) -> Place:
        return Place(placement, self.key, self.newest)


def _result_if_matching(present: _Present) -> Result | None:
    """Return the result if the key has the state that the owner asks for, or None if it differs."""
    if present.has_same_content:
        if present.lacks_blocks:
            # Writing the same content again loses nothing, so the name counts as free.
            return Result(Outcome.RESTORED, present.place(Placement.FREE))
        outcome = Outcome.REPAIRED if present.was_damaged else Outcome.UNCHANGED
        return Result(outcome, present.place(Placement.IS_BACK))
    if present.is_from_chosen_time and not present.lacks_blocks:
        return Result(Outcome.UNCHANGED, present.place(Placement.STAYS))
    return None


class VersionWriter:
    """Restores the versions of one job. For a preview, it writes nothing."""

    def __init__(
        self,
        job: BucketJob,
        request: FileRequest,
        source: Source,
        rules: Rules,
        on_read: Callable[[bytes, int], None],
    ) -> None:
        self._job, self._services, self._request = job, job.services, request
        self._source, self._on_read = source, on_read
        self._placer = Placer(job.services.objects, rules)
        self.room: int | None = None
        """For a preview, the bytes that the quota leaves."""

    async def restore(self, chosen: Chosen, *, is_taken: bool, was_damaged: bool) -> Result:
        """Write a version if the bucket lacks it and the request allows it, and say what happened.

        `is_taken` is as for `Placer.find`. `was_damaged` says that the present file lacked
        blocks. Raises Unreadable, and the errors of `Objects.put`.
        """
        bucket = await self._services.catalog.confirmed_bucket(self._job.bucket)
        async with self._placer.holding(bucket, chosen.entry.key):
            result = await self._compare(bucket, chosen, is_taken=is_taken, was_damaged=was_damaged)
            differs = result.outcome in (Outcome.RESTORED, Outcome.KEPT)
            if differs and self._is_later(chosen, result.place):
                return Result(Outcome.LATER, result.place)
            if result.outcome is Outcome.RESTORED:
                await self._write(chosen, result.place)
            return result

    async def _compare(
        self, bucket: Bucket, chosen: Chosen, *, is_taken: bool, was_damaged: bool
    ) -> Result:
        """Return what restoring a version would do, and at which key. This writes nothing.

        Raises Unreadable if the present file is damaged, differs and may not be replaced.
        """
        request = self._request
        present = await self._look_up(bucket, chosen, chosen.entry.key, was_damaged=was_damaged)
        result = _result_if_matching(present)
        if result is None and request.new_folder:
            # The original name stays as it is. An earlier attempt may have written the new one.
            new_key = request.in_new_folder(chosen.entry.key)
            present = await self._look_up(bucket, chosen, new_key, was_damaged=False)
            result = _result_if_matching(present)
        if result is not None:
            return result

        untouched = present.place(Placement.STAYS)
        may_replace = request.overwrite or request.keeps_replaced
        if _file(present.newest) is not None and not may_replace:
            if present.lacks_blocks:
                raise Unreadable(_DIFFERS)
            return Result(Outcome.KEPT, untouched)
        place = await self._place(bucket, chosen, untouched, is_taken)
        if not place.needs_write:
            return Result(Outcome.UNCHANGED, place)
        return Result(Outcome.SUSPECT if chosen.wanted.is_suspect else Outcome.RESTORED, place)

    async def _look_up(
        self, bucket: Bucket, chosen: Chosen, key: bytes, *, was_damaged: bool
    ) -> _Present:
        """Read what the bucket has at a key. Blocks are checked only if the file was damaged."""
        objects = self._services.objects
        newest = await objects.newest(bucket.id, key)
        current = _file(newest)
        has_same_content = lacks_blocks = False
        if current is not None:
            has_same_content = current.etag_text == chosen.entry.version.etag_text
            if was_damaged:
                lacks_blocks = not await has_content(objects.storage, bucket.id, current)
        return _Present(
            key,
            newest,
            has_same_content=has_same_content,
            was_damaged=was_damaged,
            lacks_blocks=lacks_blocks,
            is_from_chosen_time=newest is not None and self._is_state_of_then(newest, chosen),
        )

    async def _place(
        self, bucket: Bucket, chosen: Chosen, untouched: Place, is_taken: bool
    ) -> Place:
        request, is_free = self._request, _file(untouched.newest) is None
        goes_back = request.keeps_replaced or (request.overwrite and request.history)
        if goes_back and (is_taken or not is_free):
            is_own = self._source.bucket.id == bucket.id
            wanted = chosen.wanted if is_own else in_place(chosen.entry)
            return await self._placer.find(bucket, wanted, chosen.entry.version, is_taken=is_taken)
        found = placement_if_free(chosen.wanted, untouched.newest) if is_free else Placement.REPLACE
        return untouched._replace(placement=found)

    def _is_state_of_then(self, newest: ObjectVersion, chosen: Chosen) -> bool:
        """Return whether the key was last changed after the backup, but before the chosen time."""
        is_own = (
            isinstance(self._source, ChosenSource) and self._source.bucket.id == self._job.bucket
        )
        changed_ms = max(newest.mtime_ms, renamed_ms(newest.attributes))
        to_ms = self._request.to_ms or 0
        is_from_earlier = chosen.made_ms < to_ms
        return is_own and is_from_earlier and chosen.entry.version.mtime_ms < changed_ms <= to_ms

    def _is_later(self, chosen: Chosen, place: Place) -> bool:
        if self._job.is_after_confirmation(chosen.wanted.lost_ms):
            return True
        newest = place.newest
        if newest is None or newest.etag_text == chosen.entry.version.etag_text:
            return False
        return self._job.confirmed.is_before(newest, self._services.clock)

    async def _write(self, chosen: Chosen, place: Place) -> None:
        services, entry, saved = self._services, chosen.entry, chosen.entry.version
        if place.placement is Placement.REPLACE and self._source.may_be_outdated(entry):
            raise Unreadable("damage may hide a newer version of it, so it replaces nothing")
        if saved.meta.needs_customer_key:
            raise Unreadable(_SSE_C)
        bucket = await services.catalog.confirmed_bucket(self._job.bucket)
        if _file(place.newest) and self._request.keeps_replaced:
            check_versioning(bucket)
        if warning := check_readers(
            services, bucket, chosen.wanted, saved, place.key, chosen.made_ms
        ):
            self._job.report.warn(warning)
        if self.room is not None:
            if saved.size > self.room:
                raise QuotaExceeded
            self.room -= saved.size
        chunks = (await self._source.read(entry, False, None)).chunks
        assert isinstance(chunks, AsyncGenerator)
        async with aclosing(chunks):
            if not self._job.is_preview:
                body = _BackupBody(saved, chunks, partial(self._on_read, entry.key))
                await services.objects.put(self._put_request(bucket, chosen, place, body))

    def _put_request(
        self, bucket: Bucket, chosen: Chosen, place: Place, body: _BackupBody
    ) -> PutRequest:
        saved, current = chosen.entry.version, _file(place.newest)
        acl = PRIVATE if saved.attributes.get(ACL_ATTRIBUTE) == PRIVATE else None  # For websites.
        attributes = tags.initial_attributes(tags.from_attributes(saved.attributes))
        headers = saved.headers
        if self._request.history:
            origin = origin_for_copy(
                chosen.wanted.version, chosen.wanted.lost_ms, self._placer.rules.point
            )
            attributes = attributes.set(ORIGIN, list(origin), 0)
            headers = with_file_date(headers, saved.mtime_ms)
        return PutRequest(
            bucket,
            place.key,
            body,
            headers,
            guard=WriteCondition(if_version=current) if current else WriteCondition("*"),
            attributes=with_acl(attributes, bucket, acl),
            sse_s3=saved.meta.encryption is not None,
            origin=ImportOrigin(self._services.clock.now_ms(), (saved.etag, saved.parts)),
            writer=recorded_in(bucket, NODE),
        )


def _file(newest: ObjectVersion | None) -> ObjectVersion | None:
    return newest if newest is not None and newest.has_data else None
