"""Tests that a permitted remedy lists its API calls, and that a forbidden one gives the reason."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from garage_lite.core.health.backups import INCOMPLETE
from garage_lite.core.health.conditions import (
    DISK_FAILING,
    DISK_READ_ONLY,
    LAYOUT_STUCK,
    METADATA_FAILED,
    NODE_OFF,
    conditions,
)
from garage_lite.core.health.events import HealthEvent, Transition, read_events
from garage_lite.core.health.kinds import ConditionKind, HealthCondition
from garage_lite.core.health.remedies import (
    NodeRoleStatus,
    RemedyAction,
    Safety,
    Situation,
    UnavailableReason,
)
from garage_lite.core.migrations.messages import with_sentence_code
from garage_lite.core.text.message import with_code
from garage_lite.services.backup.service import BackupObservation
from tests.core.health.services import observing, returning

ROLES = tuple(
    NodeRoleStatus(node, f"{node}-1", zone, 10**12, ("ssd",), node != "c")
    for node, zone in (("a", "nantes"), ("b", "lyon"), ("c", "lille"))
)
SITUATION = Situation(Safety(3, 2, True, True), ROLES, (), 4, False)


def actions(kind: ConditionKind, situation: Situation = SITUATION) -> dict[str, RemedyAction]:
    return {action.name: action for action in HealthCondition(kind, "c").actions(situation)}


def test_the_last_copies_are_never_given_up_for_a_node_that_is_off() -> None:
    offered = actions(NODE_OFF)
    assert offered["remove_node"].refusal is UnavailableReason.TOO_FEW_NODES
    assert offered["remove_node"].calls == ()
    assert offered["other_node"].refusal is UnavailableReason.NO_OTHER_NODE
    assert offered["wait"].refusal is None and offered["shut_out"].is_final


def test_an_automatic_factor_may_shrink_to_the_running_nodes():
    assert "fewer_copies" not in actions(NODE_OFF)
    automatic = replace(SITUATION, is_factor_automatic=True)

    def removed(roles):
        offered = actions(NODE_OFF, replace(automatic, roles=roles))
        calls = offered["fewer_copies"].calls[:1] if "fewer_copies" in offered else ()
        return [change["id"] for call in calls for change in call.parameters["roles"]]

    a, b, c = ROLES
    assert removed((a, b, c)) == ["c"]
    assert removed((a, b._replace(is_up=False), c)) == ["b", "c"]
    assert removed((a, b, c, a._replace(node="d"))) == []
    assert removed((a._replace(capacity=None), c)) == []

    no_copy = replace(automatic, safety=Safety(3, 0, False, False))
    refused = actions(NODE_OFF, no_copy)["fewer_copies"]
    assert refused.refusal is UnavailableReason.LAST_COPY and not refused.calls


def test_a_spare_node_takes_the_whole_place() -> None:
    offered = actions(NODE_OFF, replace(SITUATION, spare=(("d", "lille-2"),)))
    update, preview, apply = offered["replace_node:lille-2"].calls
    assert update.parameters["roles"] == [
        {"id": "d", "zone": "lille", "capacity": 10**12, "tags": ["ssd"]},
        {"id": "c", "remove": True},
    ]
    assert preview.operation == "PreviewClusterLayoutChanges"
    assert apply == ("ApplyClusterLayout", {"version": 5})


FOUR = replace(SITUATION, roles=(*ROLES, ROLES[0]._replace(node="d")))


def test_a_fourth_node_may_go_also_while_a_change_waits_for_it() -> None:
    """This happens when a new node joins before the dead one has been removed."""
    moving = replace(FOUR, change_running=True, to_skip=["c"])
    for situation in (FOUR, moving):
        assert actions(NODE_OFF, situation)["remove_node"].calls
    assert actions(LAYOUT_STUCK, moving)["remove_node"].calls
    assert "skip_dead" not in actions(LAYOUT_STUCK, moving), "it would change nothing"


def test_a_node_that_is_up_is_not_replaced_while_a_change_is_running() -> None:
    spare = replace(SITUATION, spare=(("d", "lille-2"),), change_running=True)
    offered = actions(METADATA_FAILED, spare)
    assert offered["replace_node:lille-2"].refusal is UnavailableReason.CHANGE_RUNNING


def test_a_gateway_may_always_go() -> None:
    gateway = ROLES[2]._replace(capacity=None)
    situation = replace(SITUATION, roles=(*ROLES[:2], gateway), safety=Safety(2, 2, True, True))
    assert actions(NODE_OFF, situation)["remove_node"].refusal is None


@pytest.mark.parametrize(
    ("obstacle", "name", "allow"),
    [("to_skip", "skip_dead", False), ("to_give_up", "give_up_data", True)],
)
def test_switching_on_comes_first_and_data_is_given_up_only_if_needed(obstacle, name, allow):
    stuck = replace(SITUATION, roles=ROLES[:2], change_running=True, **{obstacle: ["c"]})
    offered = actions(LAYOUT_STUCK, stuck)
    assert list(offered) == [name], "a removed node is not to be switched on"
    assert offered[name].calls[0].parameters == {"version": 4, "allowMissingData": allow}


def test_a_node_that_keeps_its_role_is_not_offered_to_be_given_up():
    stuck = replace(SITUATION, change_running=True, to_skip=["c"])
    assert list(actions(LAYOUT_STUCK, stuck)) == ["switch_on", "remove_node"]


def test_a_node_with_the_only_copy_is_neither_removed_nor_restored_from_a_kit() -> None:
    one_copy = replace(SITUATION, safety=Safety(1, 0, False, False), spare=(("d", "new"),))
    offered = actions(NODE_OFF, one_copy)
    assert "restore_backup" in offered and "restore_kit" not in offered
    for name in ("remove_node", "replace_node:new"):
        assert offered[name].refusal is UnavailableReason.LAST_COPY and not offered[name].calls


@pytest.mark.parametrize(
    ("kind", "reason", "first"),
    [
        (DISK_READ_ONLY, "Read-only file system", "check_mount"),
        (DISK_READ_ONLY, "", "check_permissions"),
        (METADATA_FAILED, "[Errno 30] Read-only file system", "check_mount"),
        (METADATA_FAILED, "[Errno 5] Input/output error", "restart"),
    ],
)
def test_a_read_only_file_system_is_not_blamed_on_permissions(kind, reason, first) -> None:
    offered = HealthCondition(kind, "c", {"reason": reason}).actions(SITUATION)
    assert offered[0].name == first


@pytest.mark.parametrize(
    ("kind", "detail", "expected"),
    [
        (METADATA_FAILED, {}, "restart replace_disk restore_backup"),
        (
            DISK_READ_ONLY,
            {"role": "data", "reason": "EROFS"},
            "check_data_mount replace_disk",
        ),
        (
            DISK_FAILING,
            {"role": "backup"},
            "replace_backup_disk verify_backup_disk acknowledge_disk",
        ),
        (
            DISK_FAILING,
            {"role": "backup", "smart": "worn"},
            "replace_backup_disk acknowledge_disk",
        ),
    ],
)
def test_a_single_node_is_offered_what_helps_it(kind, detail, expected) -> None:
    single = Situation(Safety(1, 1, False, True), ROLES[:1], (), 1, False)
    offered = HealthCondition(kind, "a", detail).actions(single)
    assert [action.name for action in offered] == expected.split()


RELEASED = "The backup is incomplete."


def reworded(problems):
    return with_code("Any words", INCOMPLETE, problems=problems)


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (reworded(""), "backup_after_repair"),
        (reworded("backup.member_loss backup.too_few_nodes"), "backup_after_loss"),
        (reworded("backup.blocks_unreachable"), "backup_with_all_nodes"),
        (reworded("backup.own_loss backup.key_unreadable"), "import_cluster_key"),
        ("friend:ben does not answer.", "check_offsite_backup"),
        (
            f"{RELEASED} The node has a loss that is not accepted yet (older metadata).",
            "backup_after_loss",
        ),
        (f"{RELEASED} Node 12ab has a loss that is not accepted yet.", "backup_after_loss"),
        (f"{RELEASED} Blocks that no reachable node has: 2", "backup_with_all_nodes"),
        (f"{RELEASED} Blocks that the node has lost: 2", "backup_after_repair"),
        (
            f"{RELEASED} Cluster key 12 can't be read from /k, and encrypted objects need it",
            "import_cluster_key",
        ),
    ],
)
def test_the_advice_for_a_failed_and_overdue_backup_fits_the_cause(error, expected):
    backup = BackupObservation("friend:ben", with_sentence_code(error), is_overdue=True)
    seen = conditions(observing(backups=returning(observations=(backup,))))
    logged = json.dumps([HealthEvent(0, Transition.BEGUN, each).pack() for each in seen])
    offered = [event.about.actions(SITUATION) for event in read_events(json.loads(logged))]
    assert [[action.name for action in each] for each in offered] == [[expected]] * 2
