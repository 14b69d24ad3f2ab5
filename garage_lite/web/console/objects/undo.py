"""Works out the request that takes a move or a deletion back, for the console's Undo button.

Undo is an ordinary job, so it has the rights and the safeguards of one, and replaces no file.

- After a deletion, it restores the files whose delete markers that job wrote.
- After a move, it moves the same files and folders back. It is offered only if the new names were
  unused, because a move takes along everything that has its names: other people's files, deleted
  files, grants and links.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

from garage_lite.core.errors import Unavailable
from garage_lite.core.model.access.actions import LIST_VERSIONS
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.files.selection import Item, Selection, parent_of
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.versions.deletions import Cause, Deletion
lazy from garage_lite.core.workers.folders.record import Record, Request
lazy from garage_lite.core.workers.folders.service import FolderJobs

MOVED_ITEMS_MAX: Final = 1000
"""A move of more selected files and folders has no Undo. Each of them costs a read."""
_READS_AT_ONCE: Final = 50


def has_bin(files: Files) -> bool:
    return files.bucket.versioning.value == Versioning.ENABLED


def undo_of_deletion(files: Files, record: Record) -> dict[str, Any] | None:
    """Return the request that restores what a job deletes, if the user can restore files there."""
    chosen = record.request.chosen
    sources = [item.source for item in chosen.items]
    folders = {item.source if item.is_folder else parent_of(item.source) for item in chosen.items}
    sees_bin = all(files.rights.may_list(each, LIST_VERSIONS, deep=True) for each in folders)
    if not (has_bin(files) and sees_bin):
        return None
    deletion = Deletion(Cause.JOB, record.created_ms, record.created_ms).text
    fields: dict[str, Any] = {"kind": "restore"}
    if chosen.is_contents:
        fields["everything"] = {"folder": sources[0].decode()}
        fields["deletion"] = deletion
    else:
        fields["keys"] = [source.decode() for source in sources]
        fields["deletions"] = [deletion] * len(sources)
    return {"bucketId": record.request.source.hex(), "fields": fields}


async def undo_of_move(jobs: FolderJobs, move: Request) -> dict[str, Any] | None:
    """Return the request that reverses a move, if there is one. Call this before the move."""
    if move.chosen.is_contents or len(move.chosen.items) > MOVED_ITEMS_MAX:
        return None
    items = sorted(Item(source=item.target, target=item.source) for item in move.chosen.items)
    reverse = Request(move.kind, move.principal, move.target, move.source, Selection(tuple(items)))
    if jobs.draft(reverse).shared_with() or not await _are_unused(jobs, reverse):
        return None
    fields = {
        "kind": "move",
        "bucket": reverse.target.hex(),
        "keys": [item.source.decode() for item in items],
        "targets": [item.target.decode() for item in items],
    }
    return {"bucketId": reverse.source.hex(), "fields": fields}


async def _are_unused(jobs: FolderJobs, request: Request) -> bool:
    """Return whether it is known that no selected name has a version or a delete marker."""

    async def is_used(item: Item) -> bool:
        listing = jobs.services.store.listing
        page = await listing.versions(request.source, prefix=item.source, limit=1)
        return any(item.is_folder or entry.key == item.source for entry in page.entries)

    items = request.chosen.items
    tables = jobs.services.storage.tables.active
    with suppress(Unavailable):  # The move itself waits for a quorum, and says so.
        for start in range(0, len(items), _READS_AT_ONCE):
            if any(await tables.read_each(is_used, items[start : start + _READS_AT_ONCE])):
                return False
        return True
    return False
