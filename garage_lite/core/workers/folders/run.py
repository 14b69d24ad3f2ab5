"""Runs one job on a folder: it checks all files, handles them, and settles grants and links.

The record is saved when a phase begins, and now and then within it. A job that resumes repeats the
keys since then, which is harmless. A step that meets an unavailable disk or quorum is repeated
until it succeeds or the job is canceled. Settling is never skipped, however the job ends.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from functools import cached_property, partial
from operator import add
from typing import Final, TypeVar

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import (
    AccessDenied,
    ContentGone,
    DiskUnavailable,
    GarageLiteError,
    NoSuchBucket,
    ObjectLocked,
    OperationAborted,
    QuotaExceeded,
    Unavailable,
)
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.files.continuing import StoppedRenames
from garage_lite.core.store.files.effects import Comparison, LeftBehind, Party, party_of
from garage_lite.core.store.files.following import Fate, Following, Plan, end_moves
from garage_lite.core.store.files.principal import Kind as PrincipalKind
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.text.coded import coded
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
from garage_lite.core.workers.folders.tasks import (
    TASKS,
    Entry,
    FolderServices,
    Outcome,
    Task,
    for_each,
)
from garage_lite.core.workers.runtime.job import Job

log = logging.getLogger(__name__)

T = TypeVar("T")

RETRY_SECONDS: Final = 1.0
RETRY_SECONDS_MAX: Final = 60.0
PASSES_MAX: Final = 3
"""A rename goes through its folders again for the files that were added meanwhile."""
NAMED_MAX: Final = 50
"""Maximum grants and links that a report names."""
_TRANSIENT: Final = (Unavailable, OperationAborted)


class _Stopped(Exception):
    """Ends the handling of files. The record says why."""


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
        self._services, self.record, self._request = services, record, record.request
        self._catalog, self._turn, self._claims = services.store.catalog, turn, claims
        self._wake = asyncio.Event()
        self._keeps_all = False
        self.has_repeated = record.was_interrupted
        """Whether an attempt was cut short. The files that it handled may not be counted."""
        self.waiting: GarageLiteError | None = None
        """The error after which a step is going to be repeated."""

    @cached_property
    def task(self) -> Task:
        return TASKS[self._request.kind](self._services, self.record)

    @property
    def _member(self) -> str:
        """The id of the job's owner, or the empty text while that is an administrator.

        A key without an account acts for the administrator if it is a device's, or may read and
        write the whole destination bucket. Any other such key has no right to pass on.
        """
        owner, key = self.record.owner, self._catalog.key(self._request.principal.id)
        if key is not None and not owner:
            with suppress(NoSuchBucket):
                rights, both = self.task.target.rights, Permission.READ | Permission.WRITE
                is_trusted = key.is_device or both in rights.bucket.permissions_of(key.id)
                if is_trusted and not rights.has_own_denial:
                    return ""
        account = self._catalog.account(owner)
        is_admin = account and account.is_active and account.is_admin
        return "" if is_admin else owner or self._request.principal.id

    def _following(self) -> Following:
        request = self._request
        buckets = request.source, request.target
        return Following(self._services.sharing, *buckets, request.chosen, self._member)

    @cached_property
    def notes(self) -> Notes:
        return Notes(self._services, self._request)

    @property
    def _needs_note(self) -> bool:
        return self._request.has_targets and any(e.is_folder for e in self._request.chosen.items)

    def progress(self) -> str:
        done, total = self.record.done, self.record.total
        return f"{done.files} of {format_count(total.files, 'file')}, {done.failed} failed"

    def cancel(self) -> None:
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
        if request.kind is not Kind.MOVE or not (
            request.source != request.target or self.record.cost.without_history
        ):
            return None
        buckets = self.task.files.bucket, self.task.target.bucket
        comparison = Comparison(self._services.sharing, *buckets, request.chosen, plan)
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
        # The console's report is an answer. A drive changes the note when it has answered.
        is_reported = self._request.principal.kind is not PrincipalKind.KEY
        if self._needs_note and record.stop not in (Stop.OBSTACLES, Stop.UNDECIDED):
            is_complete = record.stop is None and not record.done.failed
            # Writing it again repairs a note that another node's concurrent change has dropped.
            if (is_answered := is_complete and is_reported) or not self.notes.is_unanswered:
                await self.notes.write(is_answered=is_answered)

    def _stop_for(self, error: GarageLiteError) -> None:
        record, stop = self.record, Stop.ERROR
        if isinstance(error, AccessDenied):
            account = self._catalog.account(record.owner)
            is_active = not record.owner or (account is not None and account.is_active)
            stop = Stop.DENIED if is_active else Stop.ACCOUNT
        elif isinstance(error, NoSuchBucket | QuotaExceeded):
            stop = Stop.BUCKET if isinstance(error, NoSuchBucket) else Stop.QUOTA
        if record.stop is None:
            record.stop, record.message = stop, str(error.message)

    async def _enter(self, phase: Phase) -> None:
        self.record.phase, self.record.position = phase, Position()
        await self.job.checkpoint()

    @property
    def _is_at_end(self) -> bool:
        return self.record.position.item >= len(self._request.chosen.items)

    async def _check(self) -> None:
        record = self.record
        while not self._is_at_end:
            await self._step(self._check_page)
        if self._request.kind is Kind.MOVE and record.total.failed and not self._request.skip:
            record.stop = Stop.OBSTACLES
        await self._step(self.task.check_room)
        if self._request.kind is Kind.MOVE:
            stopped = self.notes.stored(is_preview=False)
            plan = await self._step(partial(self.plan, stopped))
            await stopped.change(stopped.outdated, {})  # The next preview then asks.
            if plan.undecided:
                record.stop = Stop.UNDECIDED
                return
            record.fates, record.unmerged = plan.pack(), plan.unmerged
        await self._enter(Phase.WORKING)

    async def _page(self) -> tuple[list[Entry], Position]:
        at = self.record.position
        if self.record.fates and self._member:  # The member's rights may have been lowered.
            await self._following().begin(self.record.fates)
        await self.task.authorize(self._request.chosen.items[at.item])
        return await self.task.page(at)

    async def _check_page(self) -> None:
        record, task = self.record, self.task
        entries, following = await self._page()
        results: list[Cost | NotTransferred | GarageLiteError] = []
        for batch in task.batches(entries):
            results += await for_each(task.check, batch)
        for result in results:
            if isinstance(result, GarageLiteError) and _is_transient(result):
                raise result
        for entry, result in zip(entries, results, strict=True):
            if isinstance(result, Cost):
                record.total.add(entry.key, entry.size)
                record.cost = Cost(*map(add, record.cost, result))
            elif not _is_gone(result) or self.task.is_named(entry.key):
                self._report(record.total, entry.key, result)
        if self._is_missing_folder(entries, following):
            self._report(record.total, self._item_source, NotTransferred(Reason.GONE))
        record.position = following

    @property
    def _item_source(self) -> bytes:
        return self._request.chosen.items[self.record.position.item].source

    def _is_missing_folder(self, entries: Sequence[Entry], following: Position) -> bool:
        is_whole = not (entries or self.record.position.after or following.after)
        return is_whole and self._request.has_targets and not self._request.chosen.is_contents

    async def _handle_files(self) -> None:
        record, request = self.record, self._request
        if request.kind is Kind.MOVE:
            await self._step(self._require_saved)
            if record.was_interrupted and not await self._has_confirmed_files():
                # Another node may have finished the move, and these are then a later folder's.
                self._keeps_all, record.fates[""] = True, Fate.STAYS
        if self._needs_note:
            await self._step(partial(self.notes.write, is_answered=False, must=True))
        if Fate.FOLLOWS in record.fates.values():
            await self._step(lambda: self._following().begin(record.fates))
        is_rename = request.kind is Kind.MOVE and request.source == request.target
        repeats = is_rename and any(item.is_folder for item in request.chosen.items)
        while True:
            before = record.done.keys
            while not self._is_at_end:
                await self._handle_page()
            has_moved = record.done.keys > before or (record.was_interrupted and not record.passes)
            if not (repeats and has_moved) or record.done.failed or record.passes + 1 >= PASSES_MAX:
                return
            record.passes, record.position = record.passes + 1, Position()

    async def _require_saved(self) -> None:
        """A move that began again would take its own files for those of another folder."""
        assert self.job.save is not None
        try:
            await self.job.save()
        except OSError as error:
            raise DiskUnavailable(
                coded("folder_job.unsaved", "The job's state can't be saved: {why}", why=str(error))
            ) from error

    async def _has_confirmed_files(self) -> bool:
        """Return whether anything is left that existed when the job was confirmed."""
        at = Position()
        while at.item < len(self._request.chosen.items):
            entries, at = await self._step(partial(self.task.page, at))
            if any(each.mtime_ms and not self.task.is_later(each.mtime_ms) for each in entries):
                return True
        return False

    async def _handle_page(self) -> None:
        """Count what disappears from the listing at once, and the rest with the new position."""
        record, outcomes = self.record, dict[bytes, tuple[Entry, Outcome]]()
        entries, following = await self._step(self._page)
        for each in entries if self._keeps_all else ():
            outcomes[each.key] = (
                each,
                _SILENT if each.size is None else NotTransferred(Reason.NEWER),
            )
        try:
            for group in self.task.batches(entries):
                await self._step(partial(self._handle, group, outcomes))
        except (_Stopped, GarageLiteError):
            self._count(outcomes)
            raise
        self._count(outcomes)
        is_first_try = not (record.passes or record.was_interrupted)
        if is_first_try and self._is_missing_folder(entries, following):
            self._report(record.done, self._item_source, NotTransferred(Reason.GONE))
        record.position = following

    async def _handle(
        self, group: Sequence[Entry], outcomes: dict[bytes, tuple[Entry, Outcome]]
    ) -> None:
        record, left = self.record, [each for each in group if each.key not in outcomes]
        is_repeat = record.was_interrupted or self.waiting is not None
        failure: GarageLiteError | None = None
        await self._catalog.confirmed_bucket(self._request.source)  # `_hold_place` may have waited.
        for entry, outcome in zip(
            left, await self.task.act(left, is_repeat=is_repeat), strict=True
        ):
            if isinstance(outcome, GarageLiteError) and _is_transient(outcome):
                failure = failure or outcome
                continue
            if _is_gone(outcome) and (is_repeat or record.passes or not self._is_missed(entry)):
                outcome = _SILENT
            elif outcome is None and self._request.kind is not Kind.COPY:
                record.done.add(entry.key, entry.size)
                outcome = _SILENT
            elif isinstance(outcome, GarageLiteError) and self._is_fatal(outcome):
                failure = outcome
            outcomes[entry.key] = entry, outcome
        if failure is not None:
            raise failure

    def _is_missed(self, entry: Entry) -> bool:
        return self._request.has_targets and self.task.is_named(entry.key)

    def _is_fatal(self, error: GarageLiteError) -> bool:
        """A denial that the check did not foresee means that the owner has lost a right."""
        if isinstance(error, AccessDenied) and not isinstance(error, ObjectLocked):
            return Reason.DENIED not in self.record.total.reasons
        return isinstance(error, QuotaExceeded | NoSuchBucket)

    def _count(self, outcomes: dict[bytes, tuple[Entry, Outcome]]) -> None:
        for entry, outcome in outcomes.values():
            if outcome is None:
                self.record.done.add(entry.key, entry.size)
            elif outcome is not _SILENT:
                self._report(self.record.done, entry.key, outcome)

    def _report(self, tally: Tally, key: bytes, error: BaseException) -> None:
        """A key that the owner may not list is reported under the name of the selected folder."""
        reason, message = Reason.ERROR, ""
        if isinstance(error, NotTransferred):
            reason = error.reason
        elif isinstance(error, ObjectLocked | QuotaExceeded):
            reason = Reason.LOCKED if isinstance(error, ObjectLocked) else Reason.QUOTA
        elif isinstance(error, AccessDenied):
            reason = Reason.DENIED
        if isinstance(error, GarageLiteError):
            message = str(error.message)
        is_named, shown = self.task.is_named(key), self._item_source
        with suppress(AccessDenied, NoSuchBucket):
            shown = key if is_named or self.task.files.rights.may_list(parent_of(key)) else shown
        problem = Problem(shown.decode(errors="replace"), reason, message)
        tally.add_problem(problem, is_chosen=is_named)

    async def _settle(self) -> None:
        record, self.waiting = self.record, None
        if not record.fates:
            return
        if record.stop is Stop.OVERRULED:
            # The grants and links under the old names may be those of a later folder by now.
            await self._enter(Phase.SETTLING)
            sharing, names = self._services.sharing, [e.source for e in self._request.chosen.items]
            node = sharing.node.hex()[:16]
            return await self._step(partial(end_moves, sharing, node, self._request.source, names))
        if record.stop is not None and not (record.done.keys or record.was_interrupted):
            record.fates = {"": Fate.STAYS}  # Nothing has moved.
        # Saved first, so that no restart moves the files of a later folder with the old name.
        await self._enter(Phase.SETTLING)
        outdated = self._following().notes()
        outcomes = await self._step(
            lambda: self._following().settle(record.fates, is_complete=record.stop is None)
        )
        others = ((each, fate) for each, fate in outcomes.items() if fate is not Fate.FOLLOWS)
        named = dict.fromkeys((fate, *party_of(each.holder)) for each, fate in others)
        record.access = [list(each) for each in named][:NAMED_MAX]
        if record.done.keys or record.was_interrupted:
            with suppress(NoSuchBucket):
                left = await self._step(partial(self.left_behind, Plan()))
                record.left_behind = [left.readers, left.days] if left else None
        await self._step(partial(self._note_what_is_left, outdated))

    async def _note_what_is_left(self, outdated: set[str]) -> None:
        """Prepare the second run of a move, or forget the first one."""
        record, following, split = self.record, self._following(), list[str]()
        if record.stop is not None:
            record.left = await following.items_left()
        if record.stop is not None or record.done.failed:
            split = await following.split(record.unmerged)
        until = self._services.storage.tables.timestamps.next_date() if split else 0
        notes = dict.fromkeys(split, until)
        await self.notes.stored(is_preview=False).change(outdated, notes)

    async def _hold_place(self) -> None:
        """A job that waits renews nothing, so that it blocks no other node for long."""
        record = self.record
        if self._claims is None or record.phase is Phase.SETTLING:
            return
        if not await self._claims.hold(record, renew=self.waiting is None):
            record.stop = record.stop or Stop.OVERRULED
            raise _Stopped

    async def _step(self, step: Callable[[], Awaitable[T]]) -> T:
        """Take a step in the job's turn, and repeat it while its error is transient."""
        failures = 0
        while True:
            await asyncio.sleep(0)  # The reads of a single node may never wait.
            try:
                async with self._turn():
                    if self.record.stop is not None and self.record.phase is not Phase.SETTLING:
                        raise _Stopped
                    await self._catalog.ensure_fresh()
                    await self._hold_place()
                    result = await step()
            except _TRANSIENT as error:
                if not _is_transient(error):
                    raise
                if self.waiting is None:
                    log.warning("%s waits: %s", self.job.name, error)
                self.waiting, self.has_repeated, failures = error, True, failures + 1
            else:
                self.waiting = None
                return result
            with suppress(TimeoutError):
                async with asyncio.timeout(backoff(failures, RETRY_SECONDS, RETRY_SECONDS_MAX)):
                    await self._wake.wait()
            self._wake.clear()


_SILENT: Final = NotTransferred(Reason.GONE)
"""The outcome of an entry that needs no further counting."""


def _is_transient(error: BaseException) -> bool:
    return isinstance(error, _TRANSIENT) and not isinstance(error, ContentGone)


def _is_gone(outcome: object) -> bool:
    return isinstance(outcome, NotTransferred) and outcome.reason is Reason.GONE
