"""Renames one key within a bucket, normally with all its versions and delete markers.

A rename removes the versions of the old name, for a requester whom `RenameRequest.authorize` lets
move them. It replaces a file under the new name only if the request says so (`rename_rules.py`).
With versioning, that file stays as an old version. Without versioning, it is removed permanently.
A version of the old name is removed only after its copy is durable, so an interruption loses none.

One *pass* moves the versions that the old name has at its start:

    copy the newest version (the *head*), by a compare-and-set on the new name
    for each page of older versions: copy them below it, and remove them from the old name
    remove the head from the old name, together with the last page

In this order, neither name ever shows an old version as current. Each copy names its *origin*. From
that, the next rename of the same two keys finds what was copied, and continues. On a single node,
`rename_batch.py` does all three steps in one record if the history is short.

A write to the new name during a rename is ordered above all copies. A write to the old name is
moved by another pass if it arrives before the head's removal, and is otherwise a new object there.
"""

from __future__ import annotations

from contextlib import aclosing
from dataclasses import replace
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.version_changes import Versions
from garage_lite.core.errors import (
    AccessDenied,
    BlockMissing,
    CallerError,
    ContentGone,
    VersioningChanged,
)
from garage_lite.core.model.authors import recorded_in
from garage_lite.core.model.notifications.rules import EventName
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp
from garage_lite.core.store.notifications import ObjectChange
from garage_lite.core.store.objects.commit import placeholder_timestamp, reload_versioning
from garage_lite.core.store.objects.delete import DeleteKey, delete_many
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.thumbnails import copy_thumbnail
from garage_lite.core.store.objects.writer import Storage
from garage_lite.core.store.versions import rename_plan as plan
from garage_lite.core.store.versions.rename_batch import RenameBatches
from garage_lite.core.store.versions.rename_copy import CommitCopy, VersionCopy, turn
from garage_lite.core.store.versions.rename_plan import (
    Obstacle,
    RenameRefused,
    RenameRequest,
    StaleRead,
)
from garage_lite.core.store.versions.rename_removal import Copied, remove_origins
from garage_lite.core.store.versions.rename_rules import HeadGoes, moves
from garage_lite.core.store.versions.rename_survey import (
    Survey,
    is_still_live,
    scan_history,
    survey_keys,
)

_LATER_PASSES_MAX: Final = 3
"""How often a rename goes on with what was written to the old name meanwhile."""


class Renamed(NamedTuple):
    version: ObjectVersion
    """The newest version under the new name that came from the old one, or its delete marker."""
    is_complete: bool
    """False if a concurrent write to the old name has not been moved, and stays there.

    A write that meets `Obstacle.GONE` does not count (see `_Rename.run`)."""


async def check_rename(storage: Storage, request: RenameRequest) -> None:
    """Raise what `rename` would raise now before it changes anything.

    That is RenameRefused, InvalidArgument (the new name is the old one, or the bucket cannot have
    it), the errors of `request.authorize`, and those of reading.
    """
    await survey_keys(storage, request)


async def rename(
    storage: Storage, request: RenameRequest, batches: RenameBatches | None = None
) -> Renamed:
    """Give the new name to those versions of a key that `request.options.extent` chooses.

    By default, these are all its versions and delete markers. They are durable on return.

    The errors of `check_rename` leave both keys unchanged, unless their cause arose during the
    rename. After that or any other error, such as DiskFull, every version exists under at least
    one of the names, and the same request finishes the rename.

    Renames on one node that have a key in common take turns. Others share their syncs, and
    those with the same `batches` may share a record.
    """
    if request.options.extent != "all":
        batches = None  # A batch always moves the whole history.
    async with turn(storage, [request.source_prefix, request.target_prefix]):
        return await _Rename(storage, request).run(batches)


class _Rename:
    """Runs the passes of one rename."""

    def __init__(self, storage: Storage, request: RenameRequest) -> None:
        self._storage = storage
        self._request = request

    async def run(self, batches: RenameBatches | None) -> Renamed:
        """Move the history, and then what was written to the old name meanwhile.

        The file has its new name after the first pass, so the refusal of a later one is no error.
        It leaves the rename incomplete, unless the obstacle is GONE. Then there is nothing that
        this request could still move: the old name is empty, or the write is a deletion that the
        extent leaves there, or the history that a safety copy was to join has been removed. In the
        last two cases, the write stays under the old name as if it had come after the rename.
        """
        renamed = await self._pass(batches, previous_head_copy=None)
        for _ in range(_LATER_PASSES_MAX):
            if renamed.is_complete:
                break
            try:
                renamed = await self._pass(batches=None, previous_head_copy=renamed.version)
            except RenameRefused as refusal:
                has_nothing_to_move = refusal.obstacle is Obstacle.GONE
                return Renamed(renamed.version, is_complete=has_nothing_to_move)
            except AccessDenied:
                break
        return renamed

    async def _pass(
        self, batches: RenameBatches | None, previous_head_copy: ObjectVersion | None
    ) -> Renamed:
        """Move the versions that the old name has now.

        Until the head is copied, a concurrent change makes the pass read and check both keys again.
        """
        leaves_history = False
        for _ in range(plan.ATTEMPTS_MAX):
            request = self._request
            survey = await survey_keys(self._storage, request, previous_head_copy)
            if batches and batches.accepts(request.bucket, survey.source, survey.target):
                if head_copy := await batches.rename(request, survey.source, survey.target):
                    return Renamed(head_copy, is_complete=True)
                batches = None  # The batch has changed nothing. Go step by step instead.
                continue

            leaves_history |= survey.moving.leaves_history
            copier = _Copier(self._storage, request, survey, leaves_history=leaves_history)
            try:
                head_copy = await copier.copy_head(is_first_pass=previous_head_copy is None)
            except VersioningChanged:
                bucket = await reload_versioning(self._storage.tables, request.bucket)
                self._request = replace(request, bucket=bucket)
            except StaleRead:
                continue
            else:
                return await self._move_history(copier, Copied(survey.join.head, head_copy))
        raise RenameRefused(Obstacle.CHANGED)

    async def _move_history(self, copier: _Copier, head: Copied) -> Renamed:
        """Finish a pass whose head is copied: move the older versions, and remove the head."""
        request = self._request
        events = self._storage.events
        last_page = await self._copy_older_versions(copier, head.origin)
        if head.origin.has_data and not request.options.is_old:
            await events.created(request.bucket, request.target, EventName.COPY, head.copy)

        moves_only_head = request.options.extent == "current"
        if moves_only_head:
            await self._hide_older_versions(head.origin)
        newest = await remove_origins(self._storage, request, [head, *last_page])
        if head.origin.has_data:
            version_id = head.origin.version_id if request.has_versioning else None
            removal = ObjectChange(EventName.DELETE, request.source, version_id)
            await events.publish(request.bucket, [removal])

        # If only the head moves, the newer write is the delete marker that is meant to stay.
        has_newer_write = newest is not None and newest.timestamp > head.origin.timestamp
        return Renamed(head.copy, is_complete=moves_only_head or not has_newer_write)

    async def _copy_older_versions(self, copier: _Copier, head: ObjectVersion) -> list[Copied]:
        """Copy the versions below the head that are to move, and remove them page by page.

        Return the last page, which the caller removes together with the head.
        """
        request = self._request
        page: list[Copied] = []
        async with aclosing(scan_history(self._storage, request.source_prefix)) as history:
            async for version, is_live in history:
                if not is_live or version.timestamp >= head.timestamp:
                    continue
                if not moves(version, request.options.extent, is_newest=False):
                    break
                if len(page) == plan.PAGE_VERSIONS:
                    await remove_origins(self._storage, request, page)
                    page = []
                try:
                    copy = await copier.copy_older(version)
                except StaleRead:
                    continue  # Somebody else has removed it meanwhile.
                page.append(Copied(version, copy))
        return page

    async def _hide_older_versions(self, head: ObjectVersion) -> None:
        """Put a delete marker on the old name, so that removing the head uncovers no old version.

        Raises RenameRefused if the head is no longer current: the marker would hide a newer file.
        """
        request = self._request
        marker = DeleteKey(
            request.source,
            condition=WriteCondition(if_version=head),
            writer=recorded_in(request.bucket, request.author),
            is_move=True,
        )
        (result,) = await delete_many(self._storage, request.bucket, [marker])
        if isinstance(result, CallerError):
            raise RenameRefused(Obstacle.CHANGED) from result


class _Copier:
    """Stores the copies of one pass under the new name, each below the previous one."""

    def __init__(
        self, storage: Storage, request: RenameRequest, survey: Survey, *, leaves_history: bool
    ) -> None:
        self._storage = storage
        self._request = request
        self._survey = survey
        self._leaves_history = leaves_history
        self._below = survey.join.below
        """The timestamp below which the next copy goes."""

    async def copy_head(self, *, is_first_pass: bool) -> ObjectVersion:
        """Return the head's copy, stored where the survey has decided.

        Where two histories join, the top of the lower one records that it becomes an old version
        now. Raises StaleRead or VersioningChanged.
        """
        request = self._request
        join = self._survey.join
        if join.head_goes is HeadGoes.ALREADY_COPIED:
            return join.copies[join.head.id]

        clock_value = self._storage.tables.next_timestamp()
        now_us = self._storage.clock.now_us()
        if join.head_goes is HeadGoes.BELOW:
            old_version = plan.as_noncurrent(join.head, request.author, clock_value, now_us)
            return await self._copy_below(old_version)

        # A later pass joins no histories: it adds a newer version of the same file.
        replaced = self._survey.target.current
        if replaced is not None and is_first_pass and request.has_versioning:
            old_version = plan.as_noncurrent(replaced, request.author, clock_value, now_us)
            await self._storage.tables.active.rewrite_version(request.target_prefix, old_version)
        return await self._copy_on_top(join.head)

    async def copy_older(self, version: ObjectVersion) -> ObjectVersion:
        """Return the copy of the next older version, and store it unless it exists already."""
        if existing := self._survey.join.copies.get(version.id):
            return existing
        return await self._copy_below(version)

    async def _copy_on_top(self, head: ObjectVersion) -> ObjectVersion:
        """Make a copy current. Raises StaleRead unless it replaces what the survey has checked."""
        target = self._survey.target

        def check_unchanged(alive: Versions, new: ObjectVersion) -> None:
            if _current_timestamp(alive) != _current_timestamp(target.alive):
                raise StaleRead

        token = self._storage.entropy.token(plan.TOKEN_BYTES)
        stamp = placeholder_timestamp(plan.first_id(token))
        supersedes = plan.superseded_by(self._request.bucket, head, target.alive)
        copy = await self._store(
            head, stamp, supersedes, lambda commit: commit.compare_and_set(check_unchanged, None)
        )
        self._below = copy.timestamp
        return copy

    async def _copy_below(self, version: ObjectVersion) -> ObjectVersion:
        """Store a copy as an old version, directly below the previous one.

        If it has neither blocks nor encryption, it gets the same id in every attempt. A repeated
        rename then adds no duplicate of a copy that was stored but not acknowledged.
        """
        has_no_blocks = version.kind in (VersionKind.DELETE_MARKER, VersionKind.INLINE)
        if has_no_blocks and version.meta.encryption is None:
            token = plan.repeatable_token(self._request.target_prefix, self._below, version)
        else:
            token = self._storage.entropy.token(plan.TOKEN_BYTES)
        stamp = plan.below(self._below, token)
        copy = await self._store(
            version, stamp, Supersedes.NONE, lambda commit: commit.write_at(stamp)
        )
        self._below = stamp
        return copy

    async def _store(
        self,
        origin: ObjectVersion,
        stamp: VersionTimestamp,
        supersedes: Supersedes,
        commit: CommitCopy,
    ) -> ObjectVersion:
        """Store a copy with its content and its thumbnail, and return it.

        If the content is gone, raises StaleRead for an origin that has been removed meanwhile, and
        BlockMissing for one that still exists and so is damaged.
        """
        storage = self._storage
        request = self._request
        bucket = request.bucket
        row = plan.copy_of(
            origin,
            stamp,
            supersedes,
            request,
            now_ms=storage.clock.now_ms(),
            clock_value=storage.tables.next_timestamp(),
            leaves_history=self._leaves_history,
            is_replaced=self._survey.moving.has_content_above(origin.timestamp),
        )
        try:
            copy = await VersionCopy(storage, bucket, request.target, origin, row, commit).store()
        except ContentGone as error:
            if await is_still_live(storage, request.source_prefix, origin):
                raise BlockMissing("the object's content was lost with damaged metadata") from error
            raise StaleRead from error
        await copy_thumbnail(
            storage,
            bucket.id,
            request.source,
            origin,
            bucket,
            request.target,
            copy,
            is_counted=False,
        )
        return copy


def _current_timestamp(alive: Versions) -> VersionTimestamp | None:
    current = plan.visible(alive)
    return None if current is None else current.timestamp
