"""Deliberate faults, each with a short history in which the model must find it."""

from __future__ import annotations

from typing import Any, Final, NamedTuple
from unittest.mock import patch

from garage_lite.core.store import restore_plan
from garage_lite.core.store.undo_plan import Undo, _UndoKey
from garage_lite.core.workers.bucket_restore import RestoreJob
from garage_lite.core.workers.restore_actions import RestoreActions
from garage_lite.services.backup.files import undo as backup_undo
from tests.sim.folders.undo.driver import DAY

_wanted_at, _run = restore_plan.wanted_at, RestoreJob.run


class Mutant(NamedTuple):
    fault: Any
    message: str
    """A part of the failure."""
    history: str


def _always(*_: Any) -> bool:
    return True


def _never(*_: Any) -> bool:
    return False


def _in_place(version: Any, end: Any, point: Any) -> Any:
    version = version._replace(is_latest=True)  # The check of readers would refuse an old one.
    return _wanted_at(version, end, point) and restore_plan.Wanted(version, version.key, end.at_ms)


def _only_one(plan: Any, wanted: Any) -> None:
    plan.wanted = [wanted]


async def _without_preview(job: Any) -> None:
    job.is_preview = False
    await _run(job)


async def _nothing(*_: Any) -> None:
    return None


_LEASE: Final = (
    "write ann private/lease; mark T; write ann private/lease;"
    " rename ann private/lease shared/lease; go_back shared/ T"
)
_LATER_EDIT: Final = "write ann a; mark T; write phone a; write bob a; undo phone T"
MUTANTS: Final = {
    "a version comes back where it is now": Mutant(
        patch.object(restore_plan, "wanted_at", _in_place), "a visitor gets", _LEASE
    ),
    "what stays away is not counted": Mutant(
        patch.object(restore_plan.KeyPlan, "miss", _never), "not counted", _LEASE
    ),
    "one version comes back for each key": Mutant(
        patch.object(restore_plan.KeyPlan, "want", _only_one),
        "missed",
        "write ann a; write ann b; mark T; rename bob a b; delete bob b; go_back / T",
    ),
    "Undo ignores the author": Mutant(
        patch.object(Undo, "is_author", _always), "work is lost", _LATER_EDIT
    ),
    "the preview writes": Mutant(
        patch.object(RestoreJob, "run", _without_preview), "the preview changes", _LATER_EDIT
    ),
    "a file is counted but stays in the bin": Mutant(
        patch.object(RestoreActions, "_take_from_bin", _nothing),
        "wrong count",
        "write ann a; mark T; delete phone a; undo phone T",
    ),
    "a numbered copy is not recognized": Mutant(
        patch("garage_lite.core.store.versions.placing.has_same_content", _never),
        "a repeat changes",
        "write ann a; write ann b; mark T; rename bob a b; go_back / T",
    ),
    "nothing is suspect": Mutant(
        patch.object(_UndoKey, "_is_suspect", _never),
        "damage is back",
        "write ann a; write ann b; write ann c; write ann d; attack laptop write a b c d;"
        " delete ann a b c d; undo_alert ann; undo_alert laptop",
    ),
    "Undo takes nothing from a backup": Mutant(
        patch.object(backup_undo, "_choose", _never),
        "missed",
        f"write ann a; mark T; write phone a; back_up; wait {33 * DAY}; undo phone T backup",
    ),
}
