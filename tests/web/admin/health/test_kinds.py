"""Tests the declared kinds of conditions, and those that a node or a command does not know."""

from __future__ import annotations

import json
from importlib import import_module

import pytest

from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.health.kinds import (
    DECLARED,
    FINDERS,
    ConditionKind,
    HealthCondition,
    kind_named,
)
from garage_lite.core.health.remedies import RemedyAction, Safety, Situation
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.web.admin.handlers.event_log import EventLog
from garage_lite.web.admin.operations import bound_operations
from garage_lite.web.i18n import texts
from tests.web.admin.conftest import Lone, lone
from tests.web.admin.health.receivers import webhook

__all__ = ["lone"]


def test_every_kind_has_its_texts_and_every_lasting_one_a_remedy() -> None:
    for module in ("services.operations", "appliance.outages", "appliance.remounts"):
        import_module(f"garage_lite.{module}")
    situation = Situation(Safety(1, 1, True, True), (), (), 1, False, to_skip=["a"])
    keys = set()
    for kind in DECLARED.values():
        condition = HealthCondition(kind, "a", {"outcome": "free"})
        actions = condition.actions(situation)
        assert actions or kind.is_momentary, kind
        parts = ("text", "safe") if kind.is_momentary else ("text", "safe", "ended")
        keys |= {f"alert.{condition.topic}.{part}" for part in parts}
        keys |= {f"action.{action.name.partition(':')[0]}" for action in actions}
        keys |= {f"do.{each.name}" for each in actions if each.calls and not kind.is_outage}
    assert not keys - texts("en").keys()


async def test_a_condition_of_a_newer_release_is_listed_and_ended(lone: Lone) -> None:
    """The node has gone back to this release."""
    me = lone.context.facts.node.hex()
    begun = [
        HealthEvent(1, Transition.BEGUN, HealthCondition(kind_named("newer"), me, detail))
        for detail in ({"name": "attic", "subject": "one", "key": "k"}, {"subject": "two"})
    ]
    assert await EventLog(lone.context.settings, me).add(begun)
    async with webhook() as hook:
        await lone.do("UpdateAlertSettings", {"webhook": {"url": hook.url}})
        await HealthMonitor(lone.context).check()
    assert sorted(json.loads(body)["text"] for _, body in hook.got) == [
        f"[Garage Lite] {name} no longer reports the problem “newer”." for name in ("?", "attic")
    ]
    events = await lone.do("ListClusterEvents")
    assert [each["turn"] for each in events] == ["ended", "ended", "begun", "begun"]
    assert "newer" not in DECLARED


@pytest.mark.parametrize("parameters", [{}, {"details": False}, {"details": True}])
async def test_a_command_gets_every_kind_and_action_with_its_details(
    lone: Lone, monkeypatch: pytest.MonkeyPatch, parameters: dict[str, bool]
) -> None:
    remedy = [RemedyAction("check_mirror", page="buckets/transfer"), RemedyAction("newer")]
    kind = ConditionKind("newer", lambda *_: remedy, is_declared=False)
    monkeypatch.setitem(DECLARED, "newer", kind)
    monkeypatch.setitem(FINDERS, kind, lambda *_: iter([{}]))
    await HealthMonitor(lone.context).check()
    rpc = bound_operations(lone.context)
    (trouble,) = (await rpc["ListClusterTroubles"](parameters))["troubles"]
    (event,) = await rpc["ListClusterEvents"](parameters)
    assert trouble["topic"] == event["topic"] == "newer" and trouble["isOutage"] is False
    assert [action["page"] for action in trouble["actions"]] == ["buckets/transfer", None]
