"""Runs one job on a folder, in three phases.

    checking   counts the files and looks for obstacles, and changes no file
    working    moves, copies, deletes or restores the files, a page at a time
    settling   gives the grants and links of a move their final names, however the move has ended

`tasks.py` says which files a job may delete or replace, and on whose choice. This module keeps that
choice valid while the job runs. Before each step of the first two phases, it makes sure that the
job has not been canceled, that the rights and settings are current, and that no job of another node
has taken its place. Settling changes no file, and can't be canceled.

The record is saved when a phase begins, and now and then within it. A job that resumes repeats the
keys since then, which is harmless. A step that meets an unavailable disk or quorum is repeated
until it succeeds or the job is canceled.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from functools import cached_property, partial
from typing import Final, NamedTuple

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import (
    AccessDenied,
    DiskUnavailable,
    GarageLiteError,
    NoSuchBucket,
    QuotaExceeded,
)
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.files.continuing import Note, StoppedRenames
from garage_lite.core.store.files.effects import Comparison, LeftBehind, Party, party_of
from garage_lite.core.store.files.following import Following, end_moves
from garage_lite.core.store.files.following_rules import UNPLANNED, Fate, Follower, Plan
from garage_lite.core.store.files.principal import Kind as PrincipalKind
from garage_lite.core.store.files.selection import Item, parent_of
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.text.message import coded, said
from garage_lite.core.text.plurals import format_count
from garage_lite.core.workers.folders.claims import Claims
from garage_lite.core.workers.folders.notes import Notes
from garage_lite.core.workers.folders.record import (
    Cost,
    Kind,
    Phase,
    Position,
    Problem,
    Record,
    Stop,
    Tally,
)
from garage_lite.core.workers.folders.rules import (
    Failure,
    Reaction,
    is_transient,
    needs_another_pass,
    reaction_to,
    reason_of,
    stop_for,
)
from garage_lite.core.workers.folders.tasks import (
    TASKS,
    Entry,
    FolderServices,
    Page,
    Task,
    for_each,
)
from garage_lite.core.workers.runtime.job import Job

log = logging.getLogger(__name__)


RETRY_SECONDS: Final = 1.0
RETRY_SECONDS_MAX: Final = 60.0
NAMED_MAX: Final = 50
"""Maximum grants and links that a report names."""


class _Stopped(Exception):
    """Ends the handling of files. The record says why."""


class _Attempt(NamedTuple):
    """A key of the current page that is not tried again."""

    entry: Entry
    reaction: Reaction
    failure: Failure | None = None


class Run:
    job: Job
    """Set when the job starts. A preview has none."""

    def __init__(
        self,
        services: FolderServices,
        record: Record,
        turn: Callable[[], AbstractAsyncContextManager[None]] = nullcontext,
        claims: Claims | None = None,
    ) -> None:
        self.record = record
        self._request = record.request
        self._services = services
        self._catalog = services.store.catalog
        self._turn = turn
        self._claims = claims
        self._wake = asyncio.Event()
        self._is_later_folder = False
        """Whether a resumed move has found only later files under its old names. They stay."""
        self.has_repeated = record.was_interrupted
        """Whether an attempt was cut short. The files that it handled may not be counted."""
        self.waiting: GarageLiteError | None = None
        """The error after which a step is going to be repeated."""

    @cached_property
    def task(self) -> Task:
        return TASKS[self._request.kind](self._services, self.record)

    def _acts_for_administrator(self) -> bool:
        """Return whether a move may take along grants and links beyond its owner's rights."""
        if self.record.owner:
            account = self._catalog.account(self.record.owner)
            return account is not None and account.is_active and account.is_admin
        is_node_administrator = not self._request.principal.id
        return is_node_administrator or self._is_administrators_key()

    def _is_administrators_key(self) -> bool:
        """Return whether the job's key, which has no account, acts for the administrator.

        It does if it is a device's, or may read and write the whole destination bucket, and no Deny
        restricts it. Any other such key has no right to pass on.
        """
        key = self._catalog.key(self._request.principal.id)
        if key is None:
            return False
        try:
            rights = self.task.target.rights
            permissions = rights.bucket.permissions_of(key.id)
            has_whole_bucket = (Permission.READ | Permission.WRITE) in permissions
            return (key.is_device or has_whole_bucket) and not rights.has_own_denial
        except NoSuchBucket:
            return False

    def _following(self) -> Following:
        """Return the grants and links of the selection, limited by the owner's present rights."""
        request = self._request
        mover = self.record.owner or request.principal.id
        member = None if self._acts_for_administrator() else mover
        sharing = self._services.sharing
        seen = self.record.seen
        return Following(sharing, request.source, request.target, request.chosen, member, seen)

    @cached_property
    def notes(self) -> Notes:
        return Notes(self._services, self._request)

    @property
    def _needs_note(self) -> bool:
        """Whether a drive that repeats this request could delete the job's result (notes.py)."""
        return self._request.has_targets and self._request.has_folders

    def progress(self) -> str:
        done = self.record.done
        total = self.record.total.files
        return said(t"{done.files} of {format_count(total, 'file')}, {done.failed} failed")

    def cancel(self) -> None:
        """Stop before the next step, unless the job has stopped or has handled its last file."""
        if self.record.phase is not Phase.SETTLING and self.record.stop is None:
            self.record.stop = Stop.CANCELED
        self._wake.set()

    # --- before a job exists

    async def authorize(self) -> None:
        """Raise AccessDenied if the names alone refuse the request."""
        for item in self._request.chosen.items:
            await asyncio.sleep(0)
            await self.task.authorize(item)

    def shared_with(self) -> list[Party]:
        """Return who has a grant or a link for the selected files and folders."""
        return [party_of(each.holder) for each in self._following().followers()]

    async def plan(self, stopped: StoppedRenames | None = None) -> Plan:
        """Decide what a move does with grants and links."""
        stopped = stopped or self.notes.stored(is_preview=True)
        return await self._following().plan(self._request.access, stopped)

    async def left_behind(self, plan: Plan) -> LeftBehind | None:
        """Say what becomes of the versions that a checked move does not take along, if any."""
        request = self._request
        if request.kind is not Kind.MOVE:
            return None
        if request.is_rename and not self.record.cost.without_history:
            return None
        source = self.task.files.bucket
        target = self.task.target.bucket
        comparison = Comparison(self._services.sharing, source, target, request.chosen, plan)
        return await comparison.left_behind()

    async def preview(self, duration_us: int) -> bool:
        """Check files for about this long, and return whether that was all. Raises Unavailable."""
        clock = self._services.store.clock
        until_us = clock.monotonic_us() + duration_us
        while not self._is_at_end:
            await self._check_page()
            if clock.monotonic_us() >= until_us:
                break
        try:
            await self.task.check_room()
        except QuotaExceeded:
            self.record.stop = Stop.QUOTA
        return self._is_at_end

    # --- the phases

    async def work(self) -> None:
        """Run the job from its saved phase to its end. Settling follows even after a bug."""
        record = self.record
        try:
            if record.phase is Phase.CHECKING:
                await self._check()
            if record.phase is Phase.WORKING:
                await self._handle_files()
        except _Stopped:
            log.debug("%s stops early", self.job.name)
        except GarageLiteError as error:
            self._stop_for(error)
        except Exception:
            record.stop = Stop.ERROR
            await self._settle()
            raise
        await self._settle()
        was_refused = record.stop in (Stop.OBSTACLES, Stop.UNDECIDED)
        if self._needs_note and not was_refused:
            await self._update_note()

    async def _update_note(self) -> None:
        """Mark an ended job's note as answered, or make sure that it is stored as unanswered."""
        # The console's report is an answer. A drive changes the note itself when it has answered.
        is_from_console = self._request.principal.kind is not PrincipalKind.KEY
        if self.record.is_complete and is_from_console:
            await self.notes.write(is_answered=True)
        elif not self.notes.is_unanswered:  # Another node's concurrent change can drop a note.
            await self.notes.write(is_answered=False)

    def _stop_for(self, error: GarageLiteError) -> None:
        """Record an error as the cause of the job's end, unless the job has an earlier cause."""
        record = self.record
        if record.stop is not None:
            return
        account = self._catalog.account(record.owner)
        is_owner_active = not record.owner or (account is not None and account.is_active)
        record.stop = stop_for(error, is_owner_active=is_owner_active)
        record.message = str(error.message)

    async def _enter(self, phase: Phase) -> None:
        self.record.phase = phase
        self.record.position = Position()
        await self.job.checkpoint()

    @property
    def _is_at_end(self) -> bool:
        return self.record.position.item >= len(self._request.chosen.items)

    @property
    def _item(self) -> Item:
        """The selected file or folder at the job's position."""
        return self._request.chosen.items[self.record.position.item]

    async def _next_page(self) -> Page:
        """Return the keys at the job's position. Raises AccessDenied if a right has been lost."""
        if self.record.fates and not self._acts_for_administrator():
            # If the member's rights have been lowered, some grants must lose the new name again.
            await self._following().begin(self.record.fates)
        await self.task.authorize(self._item)
        return await self.task.page(self.record.position)

    def _is_missing_folder(self, page: Page) -> bool:
        """Return whether a page shows that a folder to be moved or copied does not exist."""
        if not self._request.has_targets or self._request.chosen.is_contents:
            return False
        is_whole_listing = not self.record.position.after and not page.next.after
        return is_whole_listing and not page.entries

    def _report(self, tally: Tally, key: bytes, failure: Failure) -> None:
        """Add a file's failure to a tally, without revealing a name that the owner may not list.

        Such a file is reported under the name of the selected folder.
        """
        is_named = self.task.is_named(key)
        shown = key if is_named or self._may_list(parent_of(key)) else self._item.source
        message = str(failure.message) if isinstance(failure, GarageLiteError) else ""
        problem = Problem(shown.decode(errors="replace"), reason_of(failure), message)
        tally.add_problem(problem, is_chosen=is_named)

    def _may_list(self, folder: bytes) -> bool:
        try:
            return self.task.files.rights.may_list(folder)
        except AccessDenied, NoSuchBucket:
            return False

    # --- checking

    async def _check(self) -> None:
        """Check all files, and begin the next phase unless the result refuses the job."""
        record = self.record
        is_move = self._request.kind is Kind.MOVE
        while not self._is_at_end:
            await self._step(self._check_page)
        # A move splits a folder only if the person has agreed to skip files.
        if is_move and record.total.failed and not self._request.skip:
            record.stop = Stop.OBSTACLES  # The next step raises _Stopped.
        await self._step(self.task.check_room)
        if is_move:
            stopped = self.notes.stored(is_preview=False)
            plan = await self._step(partial(self.plan, stopped))
            # A preview reads too few versions to see that these notes of stopped renames no longer
            # hold. Without them, the next preview asks the person about the merge.
            await stopped.change(stopped.outdated, {})
            if plan.undecided:
                record.stop = Stop.UNDECIDED
                return
            record.fates = plan.pack()
            record.seen = self._following().as_seen(plan.fates)
            record.unmerged = plan.unmerged
        await self._enter(Phase.WORKING)

    async def _check_page(self) -> None:
        """Add the files and obstacles of the next page to the record's totals."""
        record = self.record
        task = self.task
        page = await self._next_page()
        results: list[Cost | Failure] = []
        for batch in task.batches(page.entries):
            results += await for_each(task.check, batch)
        # A transient error repeats the whole page, so nothing of it may be counted before.
        for result in results:
            if not isinstance(result, Cost) and is_transient(result):
                raise result

        for entry, result in zip(page.entries, results, strict=True):
            if isinstance(result, Cost):
                record.total.add(entry.key, entry.size)
                record.cost = record.cost.plus(result)
                continue
            has_left_folder = reason_of(result) is Reason.GONE and not task.is_named(entry.key)
            if not has_left_folder:
                self._report(record.total, entry.key, result)
        if self._is_missing_folder(page):
            self._report(record.total, self._item.source, NotTransferred(Reason.GONE))
        record.position = page.next

    # --- working

    async def _handle_files(self) -> None:
        record = self.record
        await self._prepare_changes()
        while True:
            keys_before = record.done.keys
            while not self._is_at_end:
                await self._handle_page()
            if not needs_another_pass(record, has_moved_keys=record.done.keys > keys_before):
                return
            record.passes += 1
            record.position = Position()

    async def _prepare_changes(self) -> None:
        """Store what must be durable before a file moves: the record, the note and the grants."""
        record = self.record
        if self._request.kind is Kind.MOVE:
            await self._step(self._require_saved)
            if record.was_interrupted and not await self._has_confirmed_files():
                # Another node may have finished the move while this one was down. The files under
                # the old name then belong to a later folder of that name.
                self._is_later_folder = True
        if self._needs_note:
            await self._step(partial(self.notes.write, is_answered=False, must=True))
        if Fate.FOLLOWS in record.fates.values():
            await self._step(lambda: self._following().begin(record.fates))

    async def _require_saved(self) -> None:
        """Save the record, or raise DiskUnavailable.

        Otherwise a restart would check the move again, and would take the files that it has moved
        for those of another folder.
        """
        assert self.job.save is not None
        try:
            await self.job.save()
        except OSError as error:
            raise DiskUnavailable(
                coded(
                    "folder_job.unsaved",
                    t"The job's state can't be saved: {error:message}",
                    names="why",
                )
            ) from error

    async def _has_confirmed_files(self) -> bool:
        """Return whether the old names have anything that was stored before the person agreed."""
        at = Position()
        while at.item < len(self._request.chosen.items):
            page = await self._step(partial(self.task.page, at))
            for entry in page.entries:
                # A file that was selected by its name has no date if it no longer exists.
                if entry.mtime_ms and not self.task.is_later(entry.mtime_ms):
                    return True
            at = page.next
        return False

    async def _handle_page(self) -> None:
        """Handle the next page batch by batch, count its files, and advance the position."""
        record = self.record
        page = await self._step(self._next_page)
        attempts: dict[bytes, _Attempt] = {}
        if self._is_later_folder:
            attempts = {entry.key: _left_in_place(entry) for entry in page.entries}
        try:
            for batch in self.task.batches(page.entries):
                await self._step(partial(self._handle_batch, batch, attempts))
        except _Stopped, GarageLiteError:
            self._count(attempts.values())
            raise
        self._count(attempts.values())
        # Later, the folder may be missing because this job has moved it.
        is_first_pass = record.passes == 0 and not record.was_interrupted
        if is_first_pass and self._is_missing_folder(page):
            self._report(record.done, self._item.source, NotTransferred(Reason.GONE))
        record.position = page.next

    async def _handle_batch(self, batch: Sequence[Entry], attempts: dict[bytes, _Attempt]) -> None:
        """Handle the entries that are not in `attempts` yet, and add those that need no retry.

        Raises an error that stops the job, or else a transient one, so that the step is repeated.
        """
        record = self.record
        entries = [entry for entry in batch if entry.key not in attempts]
        is_retry = record.was_interrupted or self.waiting is not None
        if record.fates:  # Only a move has a plan.
            await self._update_seen(entries)
        # `_hold_place` may have waited for so long that the bucket's settings are out of date.
        await self._catalog.confirmed_bucket(self._request.source)
        failures = await self.task.act(entries, is_retry=is_retry)

        error: Failure | None = None
        for entry, failure in zip(entries, failures, strict=True):
            must_exist = self._must_exist(entry, is_retry=is_retry)
            reaction = reaction_to(failure, record, must_exist=must_exist)
            if reaction is Reaction.RETRY:
                error = error or failure
                continue
            attempts[entry.key] = _Attempt(entry, reaction, failure)
            if reaction is Reaction.COUNT_NOW:
                record.done.add(entry.key, entry.size)
            elif reaction is Reaction.REPORT_AND_STOP:
                error = failure
        if error is not None:
            raise error

    async def _update_seen(self, entries: Sequence[Entry]) -> None:
        """Record which grants and links belong to a move, before these entries leave."""
        record = self.record
        keys = [entry.key for entry in entries]
        seen = await self._following().see(keys, record.fates, self._is_confirmed_file)
        if seen != record.seen:
            record.seen = seen
            await self.job.checkpoint()  # After a restart, the files that prove it have left.

    async def _is_confirmed_file(self, key: bytes) -> bool:
        """Return whether a key has a file that got its name before the person agreed to the job."""
        store = self._services.store
        (version,) = await store.objects.heads(self._request.source, [key])
        return version is not None and not self.record.is_before(version, store.clock)

    def _must_exist(self, entry: Entry, *, is_retry: bool) -> bool:
        """Return whether the report names a file that has disappeared.

        It does if the person named the file for a move or copy, unless this job may have moved it.
        """
        if is_retry or self.record.passes:
            return False
        return self._request.has_targets and self.task.is_named(entry.key)

    def _count(self, attempts: Iterable[_Attempt]) -> None:
        """Count a page's copied and failed files. `_handle_batch` has counted the others."""
        for attempt in attempts:
            entry = attempt.entry
            if attempt.reaction is Reaction.COUNT_WITH_PAGE:
                self.record.done.add(entry.key, entry.size)
            elif attempt.reaction in (Reaction.REPORT, Reaction.REPORT_AND_STOP):
                assert attempt.failure is not None
                self._report(self.record.done, entry.key, attempt.failure)

    # --- settling

    async def _settle(self) -> None:
        """Give the grants and links of a move their final names, and report what stayed behind."""
        record = self.record
        self.waiting = None
        if not record.fates:  # The job is no move, or has not passed its check.
            return
        if record.stop is Stop.OVERRULED:
            await self._settle_overruled()
            return
        if record.stop is not None and not record.may_have_changed_files:
            # No grant may follow. In a merge, it would open only the destination's other files.
            record.fates = {UNPLANNED: Fate.STAYS}
        # The phase is saved first, so that no restart moves a later folder with the old name.
        await self._enter(Phase.SETTLING)
        earlier_digests = self._following().note_digests()
        outcomes = await self._step(self._finish_following)
        record.access = _not_followed(outcomes)
        if record.may_have_changed_files:
            with suppress(NoSuchBucket):
                left = await self._step(partial(self.left_behind, Plan()))
                record.left_behind = [left.readers, left.days] if left else None
        await self._step(partial(self._record_what_is_left, earlier_digests))

    async def _finish_following(self) -> Mapping[Follower, str]:
        """Give the grants and links their final names, and return what became of each."""
        record = self.record
        assert self._claims is not None
        # A job that has stopped or handled its last file takes no step that would notice this.
        if self._claims.is_overruled(record.id):
            # The other node has ended the moves of its grants (`end_moves`). Moving them again
            # could undo a revocation under the new name.
            record.seen = {}
            if record.stop is not None:  # The two names may no longer be parts of one folder.
                record.fates = {UNPLANNED: Fate.STAYS}
                record.unmerged = []
        return await self._following().finish(record.fates, is_complete=record.stop is None)

    async def _settle_overruled(self) -> None:
        """End a move whose place another node has taken, and change only the grants it had begun.

        Other grants and links under the old names may be those of a later folder by now.
        """
        await self._enter(Phase.SETTLING)
        sharing = self._services.sharing
        node = sharing.node.hex()[:16]
        names = [item.source for item in self._request.chosen.items]
        await self._step(partial(end_moves, sharing, node, self._request.source, names))

    async def _record_what_is_left(self, earlier_digests: set[str]) -> None:
        """Store what a second run of an incomplete move needs, in place of an earlier run's notes.

        A folder that now has files under both names gets a note (core/store/files/continuing.py),
        so that the second run does not count as a merge with another folder.
        """
        record = self.record
        following = self._following()
        if record.stop is not None:
            record.left = await following.items_left()
        notes: dict[str, Note] = {}
        if not record.is_complete:
            split = await following.split(record.unmerged)
            if split:
                stopped_us = self._services.storage.tables.timestamps.next_date()
                notes = dict.fromkeys(split, Note(stopped_us, is_answered=False))
        await self.notes.stored(is_preview=False).change(earlier_digests, notes)

    # --- one step

    async def _step[T](self, step: Callable[[], Awaitable[T]]) -> T:
        """Take a step in the job's turn, and repeat it while its error is transient.

        Raises _Stopped instead if the job has been stopped, unless the step is part of settling.
        """
        failures = 0
        while True:
            # On a single node, reads may never suspend, and other tasks would get no turn.
            await asyncio.sleep(0)
            try:
                async with self._turn():
                    if self.record.stop is not None and self.record.phase is not Phase.SETTLING:
                        raise _Stopped
                    await self._catalog.ensure_fresh()
                    await self._hold_place()
                    result = await step()
            except GarageLiteError as error:
                if not is_transient(error):
                    raise
                self._start_waiting(error)
            else:
                self.waiting = None
                return result
            failures += 1
            await self._pause(backoff(failures, RETRY_SECONDS, RETRY_SECONDS_MAX))

    async def _hold_place(self) -> None:
        """Raise _Stopped if a job of another node has taken this job's place (claims.py)."""
        record = self.record
        if self._claims is None or record.phase is Phase.SETTLING:
            return
        # A job that waits renews nothing, so that it blocks no other node for long.
        if not await self._claims.hold(record, renew=self.waiting is None):
            record.stop = record.stop or Stop.OVERRULED
            raise _Stopped

    def _start_waiting(self, error: GarageLiteError) -> None:
        if self.waiting is None:
            log.warning("%s waits: %s", self.job.name, error)
        self.waiting = error
        self.has_repeated = True

    async def _pause(self, seconds: float) -> None:
        """Wait for this long, or until the job is canceled."""
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._wake.wait()
        self._wake.clear()


def _left_in_place(entry: Entry) -> _Attempt:
    """Return the result for a key of a later folder. Only its current files are reported."""
    if entry.size is None:
        return _Attempt(entry, Reaction.IGNORE)
    return _Attempt(entry, Reaction.REPORT, NotTransferred(Reason.NEWER))


def _not_followed(outcomes: Mapping[Follower, str]) -> list[list[str]]:
    """Return `Record.access`: each distinct outcome and party that did not simply follow."""
    distinct = dict.fromkeys(
        (outcome, *party_of(follower.holder))
        for follower, outcome in outcomes.items()
        if outcome is not Fate.FOLLOWS
    )
    return [list(row) for row in distinct][:NAMED_MAX]
