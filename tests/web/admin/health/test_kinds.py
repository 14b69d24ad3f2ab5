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
from garage_lite.web.admin.protocol.errors import AdminError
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


@pytest.mark.parametrize(
    ("name", "released"), [("newer", []), ("mirror_behind", [["check_mirror"]])]
)
async def test_a_released_command_gets_only_the_kinds_and_actions_that_it_knows(
    lone: Lone, monkeypatch: pytest.MonkeyPatch, name: str, released: list[list[str]]
) -> None:
    remedy = [RemedyAction("check_mirror", page="buckets/transfer"), RemedyAction("newer")]
    kind = ConditionKind(name, lambda *_: remedy, is_declared=False)
    monkeypatch.setitem(DECLARED, name, kind)
    monkeypatch.setitem(FINDERS, kind, lambda *_: iter([{}]))
    await HealthMonitor(lone.context).check()
    rpc = bound_operations(lone.context)
    if released:
        found = (await rpc["ListClusterTroubles"]({}))["troubles"]
        assert [[action["name"] for action in each["actions"]] for each in found] == released
    else:
        with pytest.raises(AdminError, match="too old to show"):
            await rpc["ListClusterTroubles"]({})
    assert len(await rpc["ListClusterEvents"]({})) == len(released)

    (plain,) = (await lone.do("ListClusterTroubles"))["troubles"]
    assert plain.keys() == {"kind", "node", "detail", "since", "actions"}
    (trouble,) = (await rpc["ListClusterTroubles"]({"details": True}))["troubles"]
    (event,) = await rpc["ListClusterEvents"]({"details": True})
    assert trouble["topic"] == event["topic"] == name
    assert [action["page"] for action in trouble["actions"]] == ["buckets/transfer", None]
