"""Handles MOVE and COPY, which are both called transfers.

A transfer replaces its destination unless the client sends `Overwrite: F`, and a folder that is
replaced is deleted first. The file service checks the access key's right for each file, and what is
replaced stays as an old version or in the bin, if the bucket keeps versions. Further rules keep a
client from destroying what the person did not mean to replace:

- Clients repeat a request whose answer they have missed. A repetition must not delete what the
  first request has moved. Every node recognizes it by a stored *note*, and then merges folders and
  replaces no file (core/workers/folders/notes.py). A single file gets no note if it is copied, if
  its move may be a save, or if it replaces a file in the same folder.
- A destination is deleted for a folder's files only if a preview finds that they all can follow.
- A file never replaces a folder that is not empty.
- The empty file that a LOCK or a failed upload has left is not moved onto a document.
- If the request tests an ETag, a file at the destination stays if it changes after that test (423).
  The source and any other resource are tested only once. A source that changes later is transferred
  with its new content.

A folder is transferred by a job (jobs.py), and so is a file that has share links or may take long.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.errors import PreconditionFailed, QuotaExceeded
from garage_lite.core.limits import MIB
from garage_lite.core.model.confirmation import Moment
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.files import saving
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.saving_rules import Occasion
from garage_lite.core.store.files.selection import Item, Selection, parent_of
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.store.files.tree import EmptyBody, Name
from garage_lite.core.store.objects.sse_s3 import encrypts_by_default
from garage_lite.core.workers.folders.record import Kind, Record, Request, Stop
from garage_lite.core.workers.folders.run import Run
from garage_lite.web.console.dav.content import type_headers
from garage_lite.web.console.dav.deleting import (
    delete_by_job,
    delete_key,
    delete_name,
    delete_unless_changed,
    refuse_if_only_looks_empty,
)
from garage_lite.web.console.dav.errors import DavError, not_transferred
from garage_lite.web.console.dav.failed_uploads import SAVE_HAS_FAILED
from garage_lite.web.console.dav.jobs import Jobs
from garage_lite.web.console.dav.request import DavRequest, full_path_of
from garage_lite.web.console.dav.target import Target
from garage_lite.web.http.response import HttpResponse, has_left

_ENCRYPTED_BYTES_MAX: Final = 16 * MIB
"""A larger copy that must be encrypted again gets a job."""
_UNDECIDED: Final = "This folder is shared, and its move needs a decision. Move it in the console."
_ALREADY_MOVED: Final = "This would replace the file that the same request has moved."


class _Transfer(NamedTuple):
    """What a MOVE or COPY asks for. The names are as they were when the request began."""

    source: Name
    target: Name
    is_move: bool
    may_replace: bool

    @property
    def is_within_bucket(self) -> bool:
        return self.source.files.bucket.id == self.target.files.bucket.id

    @property
    def replaces_within_folder(self) -> bool:
        has_same_parent = parent_of(self.source.path) == parent_of(self.target.path)
        return self.target.exists and self.is_within_bucket and has_same_parent

    @property
    def may_be_save(self) -> bool:
        """Whether the names suggest that a program is saving a document by renaming."""
        return self.is_move and saving.step_of(self.source, self.target) is not None

    def check_overwrite(self) -> None:
        """Raise PreconditionFailed if the destination exists and the client wants to keep it."""
        if self.target.exists and not self.may_replace:
            raise PreconditionFailed("The destination exists.")

    def as_work(self, principal: Principal) -> Request:
        """Return the request for a job that makes this transfer and replaces no file."""
        source = self.source
        target = self.target
        # If an earlier request has moved the source, the destination says whether it was a file.
        is_file = source.is_file if source.exists else target.is_file
        suffix = b"" if is_file else b"/"
        chosen = Selection((Item(source.path + suffix, target.path + suffix),))
        kind = Kind.MOVE if self.is_move else Kind.COPY
        return Request(kind, principal, source.files.bucket.id, target.files.bucket.id, chosen)


async def move_or_copy(request: DavRequest) -> HttpResponse:
    """Handle a MOVE or COPY. The folder around a moved name stays, even if it becomes empty."""
    transfer = await _read_transfer(request)
    source = transfer.source
    target = transfer.target
    await _check_transfer(request, transfer)

    if _copies_folder_without_files(request, transfer):
        await _create_empty_folder(request, transfer)
    elif _moves_placeholder_onto_file(request, transfer):
        await _delete_placeholder(source)
    elif request.failed_uploads.forbids_replacing(request.key.id, target, source, request.now_s):
        raise DavError(403, SAVE_HAS_FAILED)
    elif source.is_file:
        await _transfer_file(await Jobs.of(request), transfer)
    else:
        await _transfer_folder(await Jobs.of(request), transfer)

    if transfer.is_move:
        request.end_locks(source)
        await source.files.keep_parent(source.key)
    return HttpResponse(204 if target.exists else 201)


async def _read_transfer(request: DavRequest) -> _Transfer:
    """Return what the request asks for. The source may be missing, as after an earlier move."""
    overwrite = (request.header("overwrite") or "T").strip().upper()
    if overwrite not in ("T", "F"):
        raise DavError(400, "The header Overwrite must be T or F.")
    source = await request.changeable(request.target)
    target = await _destination(request, source)
    is_move = request.http.method == "MOVE"
    return _Transfer(source, target, is_move=is_move, may_replace=overwrite == "T")


async def _destination(request: DavRequest, source: Name) -> Name:
    """Return the name in the Destination header. Refuse one that overlaps with the source."""
    url = request.header("destination")
    if not url:
        raise DavError(400, "The header Destination is missing.")
    spelled = Target.parse(url)
    target = await request.changeable(spelled)
    source_full_path = full_path_of(source.files, source.path)

    # A name is found in any Unicode form. If another spelling leads to the source itself, the
    # client wants to change only that form, and so the new name is taken as it is spelled.
    leads_to_source = full_path_of(target.files, target.path) == source_full_path
    if leads_to_source and spelled.path != request.target.path:
        last_name = spelled.path.removeprefix(parent_of(spelled.path))
        target = Name(target.files, parent_of(source.path) + last_name)

    target_full_path = full_path_of(target.files, target.path)
    contains_source = source_full_path.startswith(target_full_path)
    is_inside_source = target_full_path.startswith(source_full_path)
    if contains_source or is_inside_source:
        raise DavError(403, "The destination is the source, contains it, or lies inside it.")
    await request.require_parent(target, as_folder=source.is_folder)
    return target


async def _check_transfer(request: DavRequest, transfer: _Transfer) -> None:
    """Raise unless the consistency mode, the rights, the conditions and the locks allow it."""
    source = transfer.source
    target = transfer.target
    needs_conditional_writes = transfer.is_move or source.is_folder
    if needs_conditional_writes and not request.node.admin.storage.tables.linearizable:
        raise DavError(403, "This needs consistency_mode = consistent.")
    new_key = target.path + b"/" if source.is_folder else target.path
    await source.files.require_transfer(
        source.key, target.files, new_key, is_move=transfer.is_move, replace=transfer.may_replace
    )
    await request.check_conditions(source, target)
    request.require_unlocked(target, deletes=target.is_folder)
    if transfer.is_move:
        request.require_unlocked(source, deletes=True)


async def _has_more_to_move(transfer: _Transfer) -> bool:
    """Return whether the job of an earlier request has left something that this one is to move.

    That job does not see a file that was written behind its position.
    """
    source = transfer.source
    if not transfer.is_move or not source.exists:
        return False
    if source.is_folder:
        return not await source.files.is_empty(source.key)
    source_now = await source.files.locate(source.path)
    return source_now.exists


# --- folders


def _copies_folder_without_files(request: DavRequest, transfer: _Transfer) -> bool:
    """Return whether this is a folder's COPY with `Depth: 0`. Refuse a folder's invalid Depth."""
    if not transfer.source.is_folder:
        return False
    if transfer.is_move:
        request.require_depth("infinity")
        return False
    return request.require_depth("0", "infinity") == "0"


async def _create_empty_folder(request: DavRequest, transfer: _Transfer) -> None:
    """Make the destination an empty folder, and delete what is there if the client allows it."""
    target = transfer.target
    transfer.check_overwrite()
    if target.is_file:
        await _delete_replaced_file(request, target)
    elif target.is_folder:
        await delete_name(request, target)
    await target.files.write(target.path + b"/", EmptyBody(), ())


async def _transfer_folder(jobs: Jobs, transfer: _Transfer) -> None:
    """Transfer a folder, or complete the same transfer that an earlier request has begun.

    A missing source is handled here too, because that earlier request may have moved it.
    """
    work = transfer.as_work(jobs.request.principal)
    draft = jobs.service.draft(work)
    earlier = jobs.active(work)
    if earlier is not None:
        await jobs.finish(earlier)
        if await _has_more_to_move(transfer):
            await jobs.run(work._replace(is_repeat=True))
    elif not _lacks_only_its_answer(transfer, draft):
        await _replace_or_merge_folder(jobs, transfer, draft)
    # A client that has left will ask again, so its note must stay unanswered.
    if not has_left(jobs.request.http.protocol):
        await draft.notes.write(is_answered=True)


def _lacks_only_its_answer(transfer: _Transfer, draft: Run) -> bool:
    """Return whether an earlier request has moved everything, but its client was never told."""
    has_moved = not transfer.source.exists and transfer.target.exists
    return has_moved and draft.notes.is_unanswered


async def _replace_or_merge_folder(jobs: Jobs, transfer: _Transfer, draft: Run) -> None:
    """Transfer a folder by a new job.

    A first request deletes the destination. One that may be a repetition merges into it instead,
    because the destination may hold the only copy of files that have been moved already.
    """
    work = draft.record.request
    target = transfer.target
    transfer.source.files.require_shown(transfer.source)
    await draft.authorize()
    transfer.check_overwrite()
    if await _needs_decision_on_sharing(transfer, draft):
        # If another job is in the way, the client is told that first, and can try again.
        _require_no_hindrance(jobs, work)
        raise DavError(403, _UNDECIDED)
    is_repeat = target.is_folder and draft.notes.may_repeat
    if target.exists and not is_repeat:
        await _delete_destination(jobs, work, target)
    await jobs.run(work._replace(is_repeat=is_repeat))


async def _needs_decision_on_sharing(transfer: _Transfer, draft: Run) -> bool:
    """Return whether a person must choose what becomes of grants or links. A drive can't ask."""
    if not transfer.is_move:
        return False
    plan = await draft.plan()
    return bool(plan.undecided)


def _require_no_hindrance(jobs: Jobs, work: Request) -> None:
    """Raise if the jobs that are active would keep this one from starting."""
    hindrance = jobs.service.hindrance(work)
    if hindrance is not None:
        raise hindrance


async def _delete_destination(jobs: Jobs, work: Request, target: Name) -> None:
    """Delete what a folder is to replace. Raise instead if the folder's job would then fail."""
    # The destination's files will be gone, so the trial must not count them as obstacles.
    trial = jobs.service.draft(work._replace(replace=True))
    _require_no_hindrance(jobs, trial.record.request)
    if target.is_folder:
        await refuse_if_only_looks_empty(target)
    await _require_clean_preview(trial, jobs.seconds_left)
    if not target.is_folder:
        await _delete_replaced_file(jobs.request, target)
        return
    if trial.notes.may_repeat:  # Another request has begun this transfer during the preview.
        raise DavError(423, "This folder is being moved or copied already.")
    await delete_by_job(jobs, target)


async def _delete_replaced_file(request: DavRequest, target: Name) -> None:
    """Delete the file that a folder replaces. If the request tests an ETag, a changed one stays."""
    if request.tests_etag:
        await delete_unless_changed(target)
    else:
        await delete_key(target)


async def _require_clean_preview(trial: Run, seconds: float) -> None:
    """Raise unless a preview finds within this time that the job can handle every file."""
    has_checked_all = await trial.preview(int(seconds * 1e6))
    if not has_checked_all:
        raise DavError(403, "This folder is too large to replace another. Delete that first.")
    if trial.record.stop is Stop.QUOTA:
        raise QuotaExceeded
    problems = trial.record.total.problems
    if problems:
        raise not_transferred(problems[0].reason, problems[0].message)


# --- files


def _moves_placeholder_onto_file(request: DavRequest, transfer: _Transfer) -> bool:
    """Return whether the empty file that this client's LOCK has created would replace a file.

    davfs2 renames a new file before it uploads the content, which can take until the document is
    closed. The last saved version must stay the current one meanwhile.
    """
    version = transfer.source.version
    replaces_file = transfer.is_move and transfer.may_replace and transfer.target.is_file
    if version is None or not replaces_file:
        return False
    return any(lock.placeholder == version.id for lock in request.held_locks)


async def _delete_placeholder(placeholder: Name) -> None:
    """Remove the empty file of a LOCK permanently. If it can't be discarded, delete it instead."""
    if not await saving.discard(placeholder, Occasion.PLACEHOLDER_MOVED):
        await delete_unless_changed(placeholder)


async def _transfer_file(jobs: Jobs, transfer: _Transfer) -> None:
    """Transfer a file, or wait for the job that an earlier request has started for the same."""
    work = transfer.as_work(jobs.request.principal)
    draft = jobs.service.draft(work)
    earlier = jobs.active(work)
    if earlier is not None:
        await jobs.finish(earlier)
        if await _has_more_to_move(transfer):
            raise PreconditionFailed(_ALREADY_MOVED)
        return

    await _check_destination_of_file(transfer, draft)
    job = None
    if await _needs_job(jobs, transfer, draft):
        # With `is_repeat`, a file counts as copied if the destination has the same content.
        work = work._replace(replace=transfer.may_replace, is_repeat=not transfer.is_move)
        confirmed = None
        if jobs.request.tests_etag:
            confirmed = await _confirm_destination(jobs.request, transfer.target)
        job = await jobs.start(work, confirmed)
        await jobs.wait(job)
    else:
        await _transfer_without_job(jobs.request, transfer)
    if transfer.target.is_folder:  # The marker of the empty folder would hide the file.
        await delete_key(transfer.target)
    if _must_refuse_repetition(jobs.request, transfer, job):
        # As answered, the note of a move lapses by itself, and a copy keeps none.
        await draft.notes.write(is_answered=True)
    if job is not None:
        await jobs.finish(job)


async def _check_destination_of_file(transfer: _Transfer, draft: Run) -> None:
    """Raise unless the destination is free, or is a file or empty folder that may be replaced."""
    target = transfer.target
    transfer.check_overwrite()
    if target.exists and draft.notes.may_repeat:
        raise PreconditionFailed(_ALREADY_MOVED)
    if target.is_folder:
        await refuse_if_only_looks_empty(target)
        await target.files.require_delete(target.key)
        if not await target.files.is_empty(target.key):
            raise DavError(403, "A file can't replace a folder that is not empty.")


async def _needs_job(jobs: Jobs, transfer: _Transfer, draft: Run) -> bool:
    """Return whether a file gets a job, which can outlast the request and moves share links."""
    if transfer.may_be_save:  # The history and the links stay with the document's name.
        return False
    if not jobs.service.services.storage.tables.linearizable:  # Jobs need the consistent mode.
        return False
    if not await _may_take_long(transfer):
        moves_links = transfer.is_move and draft.shared_with()
        if not moves_links:
            return False
    # A file that a job would refuse is moved without one. Old versions or links then stay behind.
    trial = jobs.service.draft(draft.record.request._replace(replace=True))
    await trial.preview(0)
    if trial.record.total.failed:
        return False
    return not await _needs_decision_on_sharing(transfer, draft)


async def _may_take_long(transfer: _Transfer) -> bool:
    """Return whether a file has many versions to rename, or much content to encrypt again."""
    if transfer.is_move and transfer.is_within_bucket:
        return await saving.has_long_history(transfer.source)
    version = transfer.source.version
    assert version is not None
    is_encrypted = version.meta.encryption or encrypts_by_default(transfer.target.files.bucket)
    return bool(is_encrypted) and version.size > _ENCRYPTED_BYTES_MAX


def _has_other_content(located: Name, newest: ObjectVersion) -> bool:
    """Return whether a name now has a file with another ETag than when it was located."""
    if not newest.has_data:
        return False
    return located.version is None or located.version.etag_text != newest.etag_text


async def _confirm_destination(request: DavRequest, target: Name) -> Moment:
    """Return a time at which the destination still had the content that the conditions tested.

    Raises NotTransferred if it has changed. The job itself keeps what is written after that time.
    """
    storage = request.node.admin.storage
    now = Moment(storage.clock.now_ms(), storage.tables.next_timestamp())
    newest = await request.node.s3.objects.newest(target.files.bucket.id, target.path)
    if newest is not None and _has_other_content(target, newest):
        raise NotTransferred(Reason.NEWER)
    return now


async def _transfer_without_job(request: DavRequest, transfer: _Transfer) -> None:
    """Move or copy a file. If the request tests an ETag, a destination that has changed stays.

    The exception is a safety copy that is overwritten just as it returns to its document. The new
    content then becomes an old version of that document (`saving.return_safety_copy`).
    """
    source = transfer.source
    target = transfer.target
    if request.tests_etag:
        source.files.keeps = lambda _incoming, newest: _has_other_content(target, newest)
    if transfer.is_move:
        await saving.move(source, target, type_headers(target), replace=transfer.may_replace)
    else:
        await source.files.copy(source.key, target.files, target.path, replace=transfer.may_replace)


def _must_refuse_repetition(request: DavRequest, transfer: _Transfer, job: Record | None) -> bool:
    """Return whether a file's move needs a note, which keeps a repetition from replacing the file.

    Programs save by moving between the same two names again and again. So there is a note only if
    the client will not see this request succeed, and never for what looks like a save.
    """
    is_unfinished = job is not None and job.is_active
    client_may_repeat = has_left(request.http.protocol) or is_unfinished
    if not client_may_repeat:
        return False
    return not (transfer.may_be_save or transfer.replaces_within_folder)
