"""The health condition of a mass change (core/model/mass_changes.py), and its answer."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING, Final

from garage_lite.core.health.kinds import ConditionKind, Details, HealthCondition, finds
from garage_lite.core.health.remedies import RemedyAction, Situation
from garage_lite.core.text.coded import coded, shortened
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.handlers.full_quotas import REPORTED_MAX
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.admin.protocol.operation import changes

if TYPE_CHECKING:
    from garage_lite.web.admin.api.health import AnswerMassChangeRequest


def _remedy(change: HealthCondition, situation: Situation) -> Iterator[RemedyAction]:
    yield RemedyAction(f"undo_mass_change:{change.detail.get('before')}", page="buckets")
    yield RemedyAction(f"answer_mass_change:{change.detail.get('subject')}")


MASS_CHANGE: Final = ConditionKind(
    "mass_change",
    _remedy,
    topic=lambda detail: f"mass_change_{detail['versions']}" if "versions" in detail else None,
    is_shared=True,
)


@finds(MASS_CHANGE)
def _mass_changes(context: AdminContext, is_reported: bool) -> Details:
    for change, hold in islice(context.storage.mass_changes.open().items(), REPORTED_MAX):
        if hold.until_ms and hold.until_ms <= max(context.clock.now_ms(), change.last_ms):
            reach = {"versions": "gone"}
        elif hold.until_ms is None:
            reach = {"versions": "kept"}
        else:
            reach = {"until": format_date(hold.until_ms)[:10]}
        yield reach | {
            "subject": change.id,
            "folder": shortened(f"{change.bucket_name}/{change.folder}", 100),
            "count": change.deleted + change.replaced,
            "device": shortened(change.by_name or change.by.lstrip("/") or "admin", 40),
            "time": format_date(change.first_ms)[:16].replace("T", " "),
            "before": format_date(hold.before_ms),
            "since": change.first_ms,
        }


@changes(ops.AnswerMassChange, password=False)
async def answer(context: AdminContext, request: AnswerMassChangeRequest) -> None:
    if not await context.storage.mass_changes.answer(request["id"]):
        raise bad_request(coded("mass_change.unknown", "No unanswered alert has this ID."))
