"""Whose problems make the removal of a lost node risky, and what else a removal does."""

from unittest.mock import AsyncMock, Mock

import pytest

from garage_lite.core.health.conditions import BLOCKS_MISSING
from garage_lite.core.health.kinds import HealthCondition
from garage_lite.core.layout.lost_nodes import Verdict
from garage_lite.web.admin.handlers import lost_nodes
from garage_lite.web.admin.handlers.health_reports import ClusterState
from tests.web.admin.conftest import HERE, lone
from tests.web.admin.health.layouts import lay_out

__all__ = ["lone"]

LOST = bytes.fromhex("ab" * 32)
OTHER = bytes.fromhex("cd" * 32)


@pytest.mark.parametrize(
    ("damaged", "verdict"), [(HERE, "unsure"), (LOST, "safe")], ids=["survivor", "lost"]
)
async def test_only_damage_on_a_survivor_is_a_risk(lone, monkeypatch, damaged, verdict):
    lone.context.layout.grows = True
    await lay_out(lone, "a", "b")
    problem = HealthCondition(BLOCKS_MISSING, damaged.hex())
    ask = AsyncMock(return_value=ClusterState([(problem, 0)], [], {HERE.hex(): {}}, ()))
    monkeypatch.setattr(lost_nodes, "cluster_state", ask)
    assert (await lone.do("PreviewLostNodeRemoval"))["verdict"] == verdict
    assert ask.await_args.kwargs == {"ask_peers": True}


async def remove(
    monkeypatch, *, verdict=Verdict.SAFE, members=(LOST,), is_removed=False, **request
):
    """Remove LOST from a cluster of mocks, and return its context."""
    assessment = lost_nodes._Assessment({LOST}, {}, verdict)
    monkeypatch.setattr(lost_nodes, "_assess", AsyncMock(return_value=assessment))
    monkeypatch.setattr(lost_nodes, "_replacements", lambda *_: {OTHER})
    for step in ("_change_roles", "_stop_waiting", "settle"):
        monkeypatch.setattr(lost_nodes, step, AsyncMock())
    layout = Mock(node=HERE, is_removed=is_removed, history=Mock(nodes=lambda: members))
    context = AsyncMock(layout=layout, up={HERE})
    await lost_nodes.remove(context, {"nodes": [LOST.hex()], "verdict": verdict.value, **request})
    return context


@pytest.mark.parametrize(
    ("verdict", "is_banned"), [("safe", True), ("recent_writes", False), ("unsure", False)]
)
async def test_a_node_that_may_have_the_only_copy_is_not_banned(monkeypatch, verdict, is_banned):
    context = await remove(monkeypatch, verdict=Verdict(verdict))
    assert context.mesh.admission.remove.called is is_banned


@pytest.mark.parametrize(
    ("facts", "goes_on_alone"),
    [
        pytest.param({}, True, id="all members are lost"),
        pytest.param({"members": (LOST, OTHER)}, False, id="a member is left"),
        pytest.param({"replacement": OTHER.hex()}, False, id="a spare takes over"),
    ],
)
async def test_when_a_node_without_a_role_goes_on_alone(monkeypatch, facts, goes_on_alone):
    context = await remove(monkeypatch, is_removed=True, **facts)
    assert context.membership.go_on_alone.called is goes_on_alone
