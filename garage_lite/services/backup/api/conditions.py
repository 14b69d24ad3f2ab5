"""The health conditions of the scheduled backups. Each destination has its own."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.health.backups import INCOMPLETE
from garage_lite.core.health.conditions import has_only_errors
from garage_lite.core.health.kinds import (
    TURNED_OFF,
    ConditionKind,
    Detail,
    Details,
    HealthCondition,
    finds,
)
from garage_lite.core.health.remedies import RemedyAction, Situation
from garage_lite.core.text.message import code_of
from garage_lite.services.backup.api.operations import WithBackups
from garage_lite.services.backup.due import (
    REPAIRING,
    problem_codes,
)
from garage_lite.services.backup.service import BackupObservation

_FOR_PROBLEM: Final = {
    REPAIRING: RemedyAction("backup_after_restoring"),
    "backup.key_unreadable": RemedyAction("import_cluster_key", page="settings/security"),
    "backup.own_loss": RemedyAction("backup_after_loss"),
    "backup.member_loss": RemedyAction("backup_after_loss"),
    "backup.too_few_nodes": RemedyAction("backup_with_all_nodes"),
    "backup.blocks_unreachable": RemedyAction("backup_with_all_nodes"),
}
"""The remedy for each problem of an incomplete backup. The first that applies is offered."""


def _destinations(context: NodeContext[WithBackups]) -> tuple[BackupObservation, ...]:
    backups = context.services.backups
    return () if backups is None else backups.observations()


def _found_by(rule: Callable[[BackupObservation], Detail | None], kind: ConditionKind) -> None:
    """`rule` returns the detail of a destination that has the condition, and otherwise None."""

    @finds(kind)
    def find(context: NodeContext[WithBackups], is_reported: bool) -> Details:
        for at, backup in enumerate(_destinations(context)):
            if (detail := rule(backup)) is not None:
                # A stored condition without a destination is about the first, and keeps its key.
                subject = {"destination": backup.address} if at or not is_reported else {}
                yield {"path": backup.address, **detail, **subject}


def _overdue(backup: BackupObservation) -> Detail | None:
    cause = {"because": backup.overdue_because} if backup.overdue_because else {}
    if backup.error is not None and code_of(backup.error) == INCOMPLETE:
        cause["reason"] = backup.error
    return cause if backup.is_overdue else None


def _has_new_cause(detail: Detail, told: Detail) -> bool:
    """Return whether an overdue backup was paused, or no longer progresses."""
    cause, before = detail.get("because"), told.get("because")
    return cause != before and (cause == "paused" or before == "running")


def _remedy(condition: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    if cause := condition.detail.get("because"):
        yield RemedyAction(
            "resume_backup" if cause == "paused" else "follow_backup", page="settings"
        )
    elif code_of(reason := condition.detail.get("reason", "")) == INCOMPLETE:
        found = (action for code, action in _FOR_PROBLEM.items() if code in problem_codes(reason))
        yield next(found, RemedyAction("backup_after_repair"))
    else:
        is_folder = condition.detail.get("path", "/").startswith("/")
        yield RemedyAction("check_backup" if is_folder else "check_offsite_backup", page="settings")


def _at_end(context: NodeContext[WithBackups], detail: Detail) -> Detail:
    """Mark a destination that was removed, so that it is not said to work again."""
    scheduled, path = [each.address for each in _destinations(context)], detail.get("path")
    return {} if path in scheduled or (path is None and scheduled) else {TURNED_OFF: True}


def _topic(name: str | None, detail: Detail) -> str | None:
    """`name` is that of a kind whose texts say more if the detail does."""
    if detail.get(TURNED_OFF):
        return "backup_off_at" if "path" in detail else "backup_off"
    variant = detail.get("because", "at" if "destination" in detail else None)
    return f"{name}_{variant}" if name and variant else None


BACKUP_FAILED: Final = ConditionKind(
    "backup_failed",
    _remedy,
    topic=partial(_topic, "backup_failed"),
    at_end=_at_end,
    covers=lambda detail, other: has_only_errors(other, path=detail.get("path")),
)
BACKUP_OVERDUE: Final = ConditionKind(
    "backup_overdue",
    _remedy,
    topic=partial(_topic, "backup_overdue"),
    at_end=_at_end,
    is_news=_has_new_cause,
)
PASSPHRASE_UNCONFIRMED: Final = ConditionKind(
    "backup_passphrase_unconfirmed",
    "confirm_passphrase",
    "settings",
    topic=partial(_topic, None),
    at_end=_at_end,
)
HISTORY_DAMAGED: Final = ConditionKind(
    "backup_history_damaged", "see_damaged_generations", is_momentary=True
)
"""Older generations have lost data that the node no longer has."""

_found_by(lambda each: None if each.error is None else {"reason": each.error}, BACKUP_FAILED)
_found_by(_overdue, BACKUP_OVERDUE)
_found_by(lambda each: {} if each.is_unconfirmed else None, PASSPHRASE_UNCONFIRMED)
_found_by(
    lambda each: None if each.damaged_ms is None else {"at": each.damaged_ms}, HISTORY_DAMAGED
)


@finds(ConditionKind("placeholder_passphrase", "replace_passphrase", "settings", is_private=True))
def _placeholder_passphrases(context: NodeContext[WithBackups], is_reported: bool) -> Details:
    for backup in _destinations(context):
        if backup.has_placeholder:
            yield {"subject": backup.address}
