"""Deliberate faults, each of which some seed must find. Each has a part of its failure message."""

from __future__ import annotations

from typing import Any, Final
from unittest.mock import patch

from garage_lite.core.model.accounts import Account
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.model.objects import thumbnail_of
from garage_lite.core.model.system_files import is_clearly_temporary
from garage_lite.core.store.files import indexed, saving, saving_rules, transfer
from garage_lite.core.store.files.following_rules import Fate, Plan
from garage_lite.core.store.files.history import History
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.share_links import ShareLinks
from garage_lite.core.table import file_index
from garage_lite.core.workers.folders import notes, tasks
from garage_lite.core.workers.folders.run import Run
from garage_lite.web.console.dav import moves
from tests.support.objects import Bytes

_move, _pack = transfer.Transfers.move, Plan.pack
_ranks_of = file_index.ranks_of


async def _leave_history(*_: Any) -> None:
    raise transfer._HistoryStays


def _has_no_usual_extension(path: bytes) -> bool:
    return path.endswith((b"Notes", b".2026", b".old")) or bool(is_clearly_temporary(path))


async def _nothing(*_: Any, **__: Any) -> None:
    return None


async def _remove_first(files: Any, key: bytes, target: Any, new_key: bytes, **options: Any) -> Any:
    """The result is right unless the move is interrupted."""
    file = await files.stat(key) if target.bucket.id != files.bucket.id else None
    if file is None or thumbnail_of(file.version.attributes):
        return await _move(files, key, target, new_key, **options)
    data = b"".join([piece async for piece in await files.read(file)])
    await files.store.objects.delete(files.bucket, key, is_move=True)
    return (await target.write(new_key, Bytes(data), ())).size


async def _remove_any(files: Any, key: bytes, version_id: str, _: Any) -> None:
    await files.require_write(key)
    await files.store.objects.delete(files.bucket, key, version_id)


def _all_follow(plan: Plan) -> dict[str, str]:
    return dict.fromkeys(_pack(plan), Fate.FOLLOWS) if plan.doubts else _pack(plan)


def _always_descending(order: Any, *arguments: Any) -> list[bytes]:
    return _ranks_of(order._replace(descending=True), *arguments)


async def _copy_and_delete(source: Any, target: Any, _: Any, *, replace: bool) -> None:
    await source.files.copy(source.key, target.files, target.path, replace=replace)
    await source.files.delete([source.key])


def _never(*_: Any) -> bool:
    return False


DISPUTES_DROPPED: Final = patch.object(indexed, "_current", _nothing)
REMOVED_BEFORE_COPY: Final = patch.object(transfer.Transfers, "move", _remove_first)
ANY_WRITER_REMOVES: Final = patch.object(History, "remove_version", _remove_any)
MUTANTS: Final = {
    "history left behind": (
        patch.object(transfer, "rename", _leave_history),
        "histories|neither|stopped|left out",
    ),
    "a grant does not follow": (
        patch.object(Account, "with_moved_grant", lambda account, *_, keep: account),
        "(ann|bob|eve) (reaches|does not reach)",
    ),
    "a link stays on the old name": (
        patch.object(ShareLinks, "move", _nothing),
        r"link \d (reaches|does not reach)",
    ),
    "access follows into a merge although it should end": (
        patch.object(Plan, "pack", _all_follow),
        "reaches",
    ),
    "the index sorts in one direction only": (
        patch.object(file_index, "ranks_of", _always_descending),
        "the index and a scan differ",
    ),
    "the index takes every deletion for a client's": (
        patch.object(file_index, "cause_of", lambda _, mtime_ms: ("other", mtime_ms)),
        "the index and a scan differ",
    ),
    "a search leaves the member's folders": (
        patch.object(Listable, "shows", lambda *_: True),
        "reaches",
    ),
}
BUSY_MUTANTS: Final = {
    "a rename is a copy": (patch.object(saving, "move", _copy_and_delete), "a rename|a save"),
    "a safety copy goes to the bin": (
        patch.object(saving, "return_safety_copy", _nothing),
        "a save",
    ),
    "a person's name counts as temporary": (
        patch.object(saving_rules, "is_clearly_temporary", _has_no_usual_extension),
        "a rename|a deletion",
    ),
    "the note is ignored": (patch.object(notes.Notes, "may_repeat", False), "not merge|a rename"),
    "the answer clears the note": (patch.object(notes, "ANSWERED_US", 0), "not merge|a rename"),
    "a job writes no note": (patch.object(Run, "_needs_note", False), "not merge"),
    "a client that left counts as answered": (
        patch.object(moves, "has_left", _never),
        "not merge|a rename",
    ),
    "the note never lapses": (
        patch.object(notes.Notes, "_has_lapsed", _never),
        "not replace|a rename",
    ),
    "a job replaces later files": (patch.object(tasks.Transfer, "_keeps", _never), "beyond"),
    "the bin has no cut-off": (patch.object(Confirmation, "is_recent", _never), "the bin"),
}
"""The faults that the story of busy.py must find."""
