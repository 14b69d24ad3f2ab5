"""Moves, copies and deletes.

A file moves by a copy and a deletion. Office and Vim save by renaming the document away, and a true
rename would take its history to the temporary name.

A folder gets a job. If that outlasts the request, the answer is 423, and a repeated request joins
it. Only a job that has handled every file gets a 2xx, which Finder takes for complete success.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import CallerError, PreconditionFailed, QuotaExceeded
from garage_lite.core.model.accounts import NODE_ADMIN
from garage_lite.core.store.files.continuing import note_of
from garage_lite.core.store.files.selection import Item, Selection, parent_of
from garage_lite.core.store.files.transfer import Reason
from garage_lite.core.store.files.tree import EmptyBody, Name
from garage_lite.core.workers.folders.record import Kind, Record, Request, Stop
from garage_lite.core.workers.folders.run import Run
from garage_lite.core.workers.folders.service import FolderJobs
from garage_lite.web.admin.protocol.context import FOLDER_JOBS
from garage_lite.web.console.dav.content import type_headers
from garage_lite.web.console.dav.errors import DavError, not_transferred
from garage_lite.web.console.dav.request import DavRequest, Target, place_of
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import translate

WAIT_SECONDS: Final = 50.0
"""Windows waits 60 seconds for a response, and Finder 90."""
_UNDECIDED: Final = "This folder is shared, and its move needs a decision. Move it in the console."
_OF_STOP: Final = {Stop.QUOTA: 507, Stop.ERROR: 503, Stop.OVERRULED: 423}


class _Jobs:
    """The folder jobs of one request, which share its time."""

    def __init__(self, request: DavRequest, service: FolderJobs) -> None:
        self._request, self._service = request, service
        self._until_s = request.now_s + WAIT_SECONDS

    @classmethod
    async def of(cls, request: DavRequest) -> _Jobs:
        return cls(request, await request.node.admin.services.require(FOLDER_JOBS).get())

    @property
    def _seconds(self) -> float:
        return max(self._until_s - self._request.now_s, 0)

    def _active(self, asked: Request) -> Record | None:
        for record in self._service.records():
            same = record.request._replace(principal=asked.principal, replace=asked.replace)
            is_own = record.request.principal.id == asked.principal.id
            if record.is_active and is_own and same == asked:
                return record
        return None

    async def _start(self, asked: Request) -> Record:
        run = self._service.draft(asked)
        await run.authorize()
        account = self._request.node.s3.catalog.account(run.record.owner)
        run.record.owner_name = account.name if account else NODE_ADMIN
        await self._service.start(run.record, self._seconds)
        return run.record

    async def _finish(self, record: Record) -> None:
        """Wait for a job. If it falls short, its report stays in the console."""
        await self._service.wait(record, self._seconds)
        if record.is_active:
            raise DavError(423, "The work on this folder goes on. The console shows its progress.")
        _require_success(record)
        await self._service.dismiss(record)

    async def delete(self, folder: Name) -> None:
        bucket, chosen = folder.files.bucket.id, Selection.of_keys([folder.key])
        asked = Request(Kind.DELETE, self._request.principal, bucket, bucket, chosen)
        if (earlier := self._active(asked)) is not None:  # It leaves the files added since.
            await self._finish(earlier)
        await self._finish(await self._start(asked))

    async def transfer(self, kind: Kind, source: Name, target: Name, replace: bool) -> None:
        """A move leaves a note on all nodes until a request has seen its end. Otherwise a repeated
        request would replace the destination, and so delete the files that have moved."""
        item = Item(source.path + b"/", target.path + b"/")
        buckets = source.files.bucket.id, target.files.bucket.id
        asked = Request(kind, self._request.principal, *buckets, Selection((item,)), replace)
        run, note = self._service.draft(asked), note_of(buckets[0], *item, buckets[1].hex())
        is_move = kind is Kind.MOVE
        is_rest = is_move and target.is_folder and run.stopped_renames(is_preview=True).has(note)
        record = self._active(asked)
        if record is None and (source.exists or not is_rest):
            source.files.require_shown(source)
            await run.authorize()
            if target.exists and not replace:
                raise PreconditionFailed("The destination exists.")
            plan = await run.plan() if is_move else None
            if plan and plan.undecided:
                raise self._service.hindrance(asked) or DavError(403, _UNDECIDED)
            if target.exists and not (is_rest or (plan and plan.is_merge and plan.is_continued)):
                await self._make_way(run, target)
            if is_move:
                await self._set_note(run, note, True)
            record = await self._start(asked)
        try:
            if record is not None:
                await self._finish(record)
        finally:
            if is_move and (record is None or not _may_be_split(record, is_rest)):
                await self._set_note(run, note, False)

    async def _set_note(self, run: Run, note: str, is_set: bool) -> None:
        """A note that stays by mistake only turns a later replacement into a merge."""
        store, storage, _ = self._service.services
        async with store.catalog.setting_lock(__name__):
            added = {note: storage.tables.next_timestamp()} if is_set else {}
            await run.stopped_renames(is_preview=True).change([note], added)
            if is_set and not run.stopped_renames(is_preview=True).has(note):
                raise DavError(503, "The move can't be recorded now. Try again.")

    async def _make_way(self, run: Run, target: Name) -> None:
        """Delete the destination, unless the job that is to replace it would fail."""
        if (hindrance := self._service.hindrance(run.record.request)) is not None:
            raise hindrance
        if not await run.preview(int(self._seconds * 1e6)):
            raise DavError(403, "This folder is too large to replace another. Delete that first.")
        if run.record.stop is Stop.QUOTA:
            raise QuotaExceeded
        for problem in run.record.total.problems:
            raise not_transferred(problem.reason, problem.message)
        await (self.delete(target) if target.is_folder else _remove(self._request, target))


def _may_be_split(move: Record, was_split: bool) -> bool:
    if move.stop in (Stop.OBSTACLES, Stop.UNDECIDED):  # It has changed nothing.
        return was_split
    return move.is_active or move.stop is not None or move.done.failed > 0


def _require_success(record: Record) -> None:
    stop = record.stop
    if stop not in (None, Stop.OBSTACLES):
        text = record.message or translate("en", f"folders.stop_{stop}")
        raise DavError(_OF_STOP.get(stop or Stop.ERROR, 403), text)
    for problem in record.report.problems:
        if problem.reason == Reason.GONE:  # It exists on the drive only because it was given.
            raise DavError(403, "This folder has nothing to move or copy.")
        raise not_transferred(problem.reason, problem.message)


async def _remove(request: DavRequest, name: Name, *, is_conditional: bool = False) -> None:
    """An empty folder gets no job, so that the bin shows a client's `rm -r` as one deletion."""
    if name.is_folder and not await name.files.is_empty(name.key):
        return await (await _Jobs.of(request)).delete(name)
    condition = request.condition(name) if is_conditional and name.version else None
    (result,) = await name.files.delete([name.key], condition)
    if isinstance(result, CallerError):
        raise result


def _end_locks(request: DavRequest, name: Name) -> None:
    for lock in request.locks_on(name, removes=True):
        if lock.place.startswith(place_of(name.files, name.path)):
            request.locks.end(lock, may_return=True)  # The name may get its new file next.


async def delete(request: DavRequest) -> HttpResponse:
    name = await request.changeable(request.target)
    await name.files.require_delete(name.key, request.condition(name))
    if not name.exists:
        name.files.require_shown(name)
    if name.is_folder:
        request.depth()
    await request.check_conditions(name)
    request.require_unlocked(name, removes=True)
    await _remove(request, name, is_conditional=True)
    _end_locks(request, name)
    await name.files.keep_parent(name.key)
    return HttpResponse(204)


async def _destination(request: DavRequest, source: Name) -> Name:
    if not (url := request.header("destination")):
        raise DavError(400, "The header Destination is missing.")
    target = await request.changeable(spelled := Target.parse(url))
    here, there = place_of(source.files, source.path), place_of(target.files, target.path)
    if here == there and spelled.path != request.target.path:  # Only the Unicode form changes.
        target = Name(target.files, parent_of(source.path) + spelled.path.rpartition(b"/")[2])
        there = place_of(target.files, target.path)
    if here.startswith(there) or there.startswith(here):
        raise DavError(403, "The destination is the source, contains it, or lies inside it.")
    await request.require_parent(target, as_folder=source.is_folder)
    return target


def _is_placeholder(request: DavRequest, name: Name) -> bool:
    """davfs2 renames a new file before it uploads the content, which can take until the document
    is closed. The empty file of its LOCK must not replace the last saved version meanwhile."""
    return any(name.version and lock.placeholder == name.version.id for lock in request.held)


async def transfer(request: DavRequest) -> HttpResponse:
    is_move = request.http.method == "MOVE"
    if (overwrite := (request.header("overwrite") or "T").strip().upper()) not in ("T", "F"):
        raise DavError(400, "The header Overwrite must be T or F.")
    source, replace = await request.changeable(request.target), overwrite == "T"
    target, files = await _destination(request, source), source.files
    if (is_move or source.is_folder) and not request.node.admin.storage.tables.linearizable:
        raise DavError(403, "This needs consistency_mode = consistent.")
    names = source.key, target.files, target.path + b"/" * source.is_folder
    await files.require_transfer(*names, is_move=is_move, replace=replace)
    await request.check_conditions(source, target)
    request.require_unlocked(target, removes=target.is_folder)
    if is_move:
        request.require_unlocked(source, removes=True)
    is_shallow = source.is_folder and request.depth(*(() if is_move else ("0",))) == "0"
    if source.version is None and not is_shallow:
        jobs = await _Jobs.of(request)
        await jobs.transfer(Kind.MOVE if is_move else Kind.COPY, source, target, replace)
    elif target.exists and not replace:
        raise PreconditionFailed("The destination exists.")
    elif is_shallow:
        if target.exists:
            await _remove(request, target)
        await target.files.write(target.path + b"/", EmptyBody(), ())
    elif is_move and target.version and _is_placeholder(request, source):
        await _remove(request, source)
    else:
        if target.is_folder:
            await target.files.require_delete(target.key)
            target.files.rights.require_list(target.key)
        # The folder hides the new file until it is gone. It stays if the file can't be stored.
        if is_move:
            await files.move_current(*names, replace, defaults=type_headers(target))
        else:
            await files.copy(*names, replace=replace)
        if target.is_folder:
            await _remove(request, target)
    if is_move:
        _end_locks(request, source)
        await files.keep_parent(source.key)
    return HttpResponse(204 if target.exists else 201)
