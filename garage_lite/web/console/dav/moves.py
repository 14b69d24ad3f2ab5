"""Moves, copies and deletes.

A folder gets a job, and so does a file that has share links or may take long. If the job outlasts
the request, the answer is 423, and a repeated request joins it. Only a job that has handled every
file gets a 2xx, which Finder takes for complete success.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import CallerError, PreconditionFailed, QuotaExceeded
from garage_lite.core.limits import MIB
from garage_lite.core.model.accounts import NODE_ADMIN
from garage_lite.core.store.files import saving
from garage_lite.core.store.files.selection import Item, Selection, parent_of
from garage_lite.core.store.files.transfer import Reason
from garage_lite.core.store.files.tree import EmptyBody, Name
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.sse_s3 import encrypts_by_default
from garage_lite.core.workers.folders.record import Kind, Record, Request, Stop
from garage_lite.core.workers.folders.run import Run
from garage_lite.core.workers.folders.service import FolderJobs
from garage_lite.web.admin.protocol.context import FOLDER_JOBS
from garage_lite.web.console.dav.content import type_headers
from garage_lite.web.console.dav.errors import DavError, not_transferred
from garage_lite.web.console.dav.request import DavRequest, Target, place_of
from garage_lite.web.http.response import HttpResponse, has_left
from garage_lite.web.i18n import translate

WAIT_SECONDS: Final = 20.0
"""davfs2 waits 30 seconds for a response, Windows 60, and Finder 90."""
_ENCRYPTED_BYTES_MAX: Final = 16 * MIB
"""A larger copy that must be encrypted again gets a job."""
_HIDDEN: Final = "This folder has files whose names a drive can't show. Delete it in the console."
_UNDECIDED: Final = "This folder is shared, and its move needs a decision. Move it in the console."
_ALREADY_MOVED: Final = "This would replace the file that the same request has moved."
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
            other = record.request
            same = Request(other.kind, asked.principal, other.source, other.target, other.chosen)
            if record.is_active and other.principal.id == asked.principal.id and same == asked:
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

    def _draft(self, kind: Kind, source: Name, target: Name) -> Run:
        """If the source has gone, the destination says whether it was a file."""
        end = b"" if (source if source.exists else target).version else b"/"
        buckets = source.files.bucket.id, target.files.bucket.id
        chosen = Selection((Item(source.path + end, target.path + end),))
        return self._service.draft(Request(kind, self._request.principal, *buckets, chosen))

    async def transfer_folder(self, kind: Kind, source: Name, target: Name, replace: bool) -> None:
        """Only a first request replaces a folder. Any other merges, and replaces no file."""
        run = self._draft(kind, source, target)
        asked = run.record.request
        if (earlier := self._active(asked)) is not None:
            await self._finish(earlier)
            if await _is_still_there(kind, source):
                await self._finish(await self._start(asked._replace(is_repeat=True)))
        elif source.exists or not (target.exists and run.notes.is_unanswered):
            source.files.require_shown(source)
            await run.authorize()
            if target.exists and not replace:
                raise PreconditionFailed("The destination exists.")
            if kind is Kind.MOVE and (await run.plan()).undecided:
                raise self._service.hindrance(asked) or DavError(403, _UNDECIDED)
            is_repeat = target.is_folder and run.notes.may_repeat
            if target.exists and not is_repeat:
                await self._make_way(self._service.draft(asked._replace(replace=True)), target)
            await self._finish(await self._start(asked._replace(is_repeat=is_repeat)))
        if not has_left(self._request.http.protocol):
            await run.notes.write(is_answered=True)

    async def transfer_file(self, kind: Kind, source: Name, target: Name, replace: bool) -> None:
        """Programs save by moving between the same two names again and again, so a file is noted
        only if its client has not seen the end."""
        run, headers = self._draft(kind, source, target), type_headers(target)
        if (record := self._active(asked := run.record.request)) is not None:
            await self._finish(record)
            if await _is_still_there(kind, source):
                raise PreconditionFailed(_ALREADY_MOVED)
            return
        is_save = kind is Kind.MOVE and saving.may_be_save(source, target, headers)
        if target.exists and not replace:
            raise PreconditionFailed("The destination exists.")
        if target.exists and run.notes.may_repeat:
            raise PreconditionFailed(_ALREADY_MOVED)
        if target.is_folder:
            await _require_not_hidden(target)
            await target.files.require_delete(target.key)
            if not await target.files.is_empty(target.key):
                raise DavError(403, "A file can't replace a folder that is not empty.")
        if not is_save and await self._needs_job(run, source, target):
            record = await self._start(asked._replace(replace=replace, is_repeat=kind is Kind.COPY))
            await self._service.wait(record, self._seconds)
        elif kind is Kind.MOVE:
            await saving.move(source, target, replace, headers)
        else:
            await source.files.copy(source.key, target.files, target.path, replace=replace)
        if target.is_folder:
            await _remove_key(target)
        if has_left(self._request.http.protocol) or (record and record.is_active):
            is_beside = place_of(source.files, parent_of(source.path)) == place_of(
                target.files, parent_of(target.path)
            )
            if not (is_save or (is_beside and target.exists)):
                await run.notes.write(is_answered=True)
        if record is not None:
            await self._finish(record)

    async def _needs_job(self, run: Run, source: Name, target: Name) -> bool:
        asked, version = run.record.request, source.version
        if version is None or not self._service.services.storage.tables.linearizable:
            return False
        is_move = asked.kind is Kind.MOVE
        if is_move and asked.source == asked.target:
            is_slow = await saving.has_long_history(source)
        else:
            is_encrypted = version.meta.encryption or encrypts_by_default(target.files.bucket)
            is_slow = bool(is_encrypted) and version.size > _ENCRYPTED_BYTES_MAX
        if not (is_slow or (is_move and run.shared_with())):
            return False
        # What a job would refuse moves without its old versions and links.
        await (trial := self._service.draft(asked._replace(replace=True))).preview(0)
        return not (trial.record.total.failed or (is_move and (await run.plan()).undecided))

    async def _make_way(self, run: Run, target: Name) -> None:
        """Delete the destination, unless the job that is to replace it would fail."""
        if (hindrance := self._service.hindrance(run.record.request)) is not None:
            raise hindrance
        await _require_not_hidden(target)
        if not await run.preview(int(self._seconds * 1e6)):
            raise DavError(403, "This folder is too large to replace another. Delete that first.")
        if run.record.stop is Stop.QUOTA:
            raise QuotaExceeded
        for problem in run.record.total.problems:
            raise not_transferred(problem.reason, problem.message)
        if target.is_folder and run.notes.may_repeat:  # Another request has begun it meanwhile.
            raise DavError(423, "This folder is being moved or copied already.")
        await (self.delete(target) if target.is_folder else _remove(self._request, target))


async def _is_still_there(kind: Kind, source: Name) -> bool:
    """Return whether the job of an earlier request has left something that this one is to move.

    That job does not see a file that was written behind its position.
    """
    if kind is not Kind.MOVE or not source.exists:
        return False
    if source.is_folder:
        return not await source.files.is_empty(source.key)
    return (await source.files.locate(source.path)).exists


def _require_success(record: Record) -> None:
    stop = record.stop
    if stop not in (None, Stop.OBSTACLES):
        text = record.message or translate("en", f"folders.stop_{stop}")
        raise DavError(_OF_STOP.get(stop or Stop.ERROR, 403), text)
    for problem in record.report.problems:
        if problem.reason == Reason.GONE:  # It exists on the drive only because it was given.
            raise DavError(403, "This folder has nothing to move or copy.")
        raise not_transferred(problem.reason, problem.message)


async def _require_not_hidden(name: Name) -> None:
    if name.is_folder and await name.files.only_looks_empty(name.key):
        raise DavError(403, _HIDDEN)


async def _remove(request: DavRequest, name: Name, *, is_conditional: bool = False) -> None:
    """An empty folder gets no job, so that the bin shows a client's `rm -r` as one deletion."""
    await _require_not_hidden(name)
    if name.is_folder and not await name.files.is_empty(name.key):
        return await (await _Jobs.of(request)).delete(name)
    await _remove_key(name, request.condition(name) if is_conditional and name.version else None)


async def _remove_key(name: Name, condition: WriteCondition | None = None) -> None:
    (result,) = await name.files.delete([name.key], condition)
    if isinstance(result, CallerError):
        raise result


def _require_saved(request: DavRequest, name: Name, by: Name | None = None) -> None:
    """Refuse to delete a file, or to replace it `by` an empty one, after its save has failed.

    rclone then deletes the file. A mount hides the error, so that the editor finishes its save.
    """
    if not (name.version and name.version.size) or (by and by.version and by.version.size):
        return
    for _, _, path, _ in request.failed_beside(by or name):
        is_related = saving.is_backup(path, name.path) or path.startswith(name.path)
        if path == by.path if by else is_related:
            raise DavError(403, "Saving this file has just failed, so it is kept for one minute.")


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
    _require_saved(request, name)
    is_single = name.version or await name.files.is_empty(name.key)
    if not (is_single and (await saving.discard(name) or await saving.return_backup(name))):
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
    if is_shallow:
        if target.exists and not replace:
            raise PreconditionFailed("The destination exists.")
        if target.exists:
            await _remove(request, target)
        await target.files.write(target.path + b"/", EmptyBody(), ())
    elif is_move and replace and target.version and _is_placeholder(request, source):
        if not await saving.discard(source, is_temporary=True):
            await _remove(request, source)
    else:
        _require_saved(request, target, by=source)
        jobs = await _Jobs.of(request)
        act = jobs.transfer_file if source.version else jobs.transfer_folder
        await act(Kind.MOVE if is_move else Kind.COPY, source, target, replace)
    if is_move:
        _end_locks(request, source)
        await files.keep_parent(source.key)
    return HttpResponse(204 if target.exists else 201)
