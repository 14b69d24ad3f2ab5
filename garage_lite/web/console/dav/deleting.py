"""Deletes the file or folder that a client names in a DELETE, or replaces by a MOVE or COPY.

The file service checks the access key's right for each file, and the files go to the bin if the
bucket has one. Two kinds of file are not deleted (core/store/files/saving.py): an editor's own
files are removed permanently, and a safety copy becomes an old version of its document.

A DELETE is refused if its conditions fail, if another program holds a lock, or if a save of the
file has just failed. It is also refused for a folder that only looks empty on the drive, because
the person can't have seen what it holds. Hidden files do go with a folder that has visible ones.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.errors import CallerError, NoSuchKey, PreconditionFailed
from garage_lite.core.store.files import saving
from garage_lite.core.store.files.saving_rules import Occasion
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.core.store.files.tree import Name
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.workers.folders.record import Kind, Request
from garage_lite.web.console.dav.errors import DavError
from garage_lite.web.console.dav.failed_uploads import SAVE_HAS_FAILED
from garage_lite.web.console.dav.jobs import Jobs
from garage_lite.web.console.dav.request import DavRequest
from garage_lite.web.http.response import HttpResponse

_HIDDEN: Final = "This folder has files whose names a drive can't show. Delete it in the console."


async def delete(request: DavRequest) -> HttpResponse:
    """Handle a DELETE. The folder around the name stays, even if it becomes empty."""
    name = await request.changeable(request.target)
    condition = request.condition(name)
    await name.files.require_delete(name.key, condition)
    if not name.exists:
        name.files.require_shown(name)  # This raises the error that the principal may see.
    if name.is_folder:
        request.require_depth("infinity")
    await request.check_conditions(name)
    request.require_unlocked(name, deletes=True)
    if request.failed_uploads.forbids_deleting(request.key.id, name, request.now_s):
        raise DavError(403, SAVE_HAS_FAILED)

    if not await _clear_away_if_left_by_program(name):
        await delete_name(request, name, file_condition=condition)
    request.end_locks(name)
    await name.files.keep_parent(name.key)
    return HttpResponse(204)


async def _clear_away_if_left_by_program(name: Name) -> bool:
    """Delete a file or empty folder to which an editor or a mount has given its name.

    Return False if it is no such name, and still has to be deleted.
    """
    if name.is_folder and not await name.files.is_empty(name.key):
        return False
    if await saving.discard(name, Occasion.DELETION):
        return True
    unhidden = await saving.unhide(name)
    if unhidden is not None:
        await delete_unless_changed(unhidden)
        return True
    return await saving.return_safety_copy(name)


async def delete_name(
    request: DavRequest, name: Name, *, file_condition: WriteCondition | None = None
) -> None:
    """Delete a file, or a folder with everything in it."""
    if not name.is_folder:
        await delete_key(name, file_condition)
        return
    await refuse_if_only_looks_empty(name)
    if await name.files.is_empty(name.key):
        # It gets no job, so that the bin shows a client's `rm -r` as one deletion.
        await delete_key(name)
    else:
        await delete_by_job(await Jobs.of(request), name)


async def delete_key(name: Name, condition: WriteCondition | None = None) -> None:
    """Delete one key: a file, or only the marker of a folder."""
    (result,) = await name.files.delete([name.key], condition)
    if isinstance(result, CallerError):
        raise result


async def delete_unless_changed(file: Name) -> None:
    """Delete a file as it was located. Raises NotTransferred if it has changed or gone."""
    assert file.version is not None
    try:
        await delete_key(file, WriteCondition(if_match=file.version.etag_text))
    except (PreconditionFailed, NoSuchKey) as error:
        raise NotTransferred(Reason.NEWER) from error


async def delete_by_job(jobs: Jobs, folder: Name) -> None:
    """Delete a folder with everything in it. Raises DavError unless that is complete in time."""
    bucket = folder.files.bucket.id
    chosen = Selection.of_keys([folder.key])
    work = Request(Kind.DELETE, jobs.request.principal, bucket, bucket, chosen)
    earlier = jobs.active(work)
    if earlier is not None:
        await jobs.finish(earlier)
    # An earlier job leaves the files that were added since its start, so a new one always follows.
    await jobs.run(work)


async def refuse_if_only_looks_empty(folder: Name) -> None:
    """Raise DavError if a folder has files, but the drive shows none of them."""
    if await folder.files.only_looks_empty(folder.key):
        raise DavError(403, _HIDDEN)
