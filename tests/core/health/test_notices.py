"""Tests that growth, retirement and offline nodes are told apart, and for the disk conditions."""

from __future__ import annotations

import pytest

from garage_lite.core.health.conditions import DISK_READ_ONLY, NO_INODES, Observations, conditions
from garage_lite.core.health.disks import DiskEvent, DiskHealth, DiskStatus, advance
from garage_lite.core.health.notices import NodeProgress, NoticeKind, notices
from garage_lite.web.admin.handlers.event_messages import notice_text
from garage_lite.web.i18n import LANGUAGES


@pytest.mark.parametrize(
    ("node", "is_changing", "expected"),
    [
        (NodeProgress("b"), False, []),
        (NodeProgress("b"), True, [("rebalancing", ())]),
        (NodeProgress("b", is_joining=True, is_copying=True), True, [("joining", ("b",))]),
        (NodeProgress("b", is_retiring=True), False, [("retiring", ("b",))]),
        (NodeProgress("b", is_up=False, is_copying=True), False, [("offline", ("b",))]),
        (NodeProgress("b", is_copying=True), False, [("copying", ("b",))]),
        (NodeProgress("b", is_checking=True), False, [("checking", ("b",))]),
        (NodeProgress("b", is_checking=True, lacks_disk=True), False, []),
        (NodeProgress("b", refuses_blocks=True), False, []),
        (
            NodeProgress("b", is_copying=True, refuses_blocks=True),
            False,
            [("copying_paused", ("b",))],
        ),
        (NodeProgress("b", has_alarm=True), False, [("alarm", ("b",))]),
        (NodeProgress("b", is_silent=True), False, [("no_report", ("b",))]),
    ],
)
def test_each_state_has_its_notice(node, is_changing, expected):
    found = notices([NodeProgress("a"), node], has_layout=True, is_changing=is_changing)
    assert [(notice.kind.value, notice.names) for notice in found] == expected


@pytest.mark.parametrize("language", LANGUAGES)
def test_each_notice_has_its_own_text(language):
    assert len({notice_text(kind.value, ["a"], language) for kind in NoticeKind}) == len(NoticeKind)


def kinds(open_keys=(), **disk):
    seen = Observations("a", 1, (), (DiskStatus("/data", 50, 100, **disk),))
    return [condition.kind for condition in conditions(seen, open_keys)]


def test_a_disk_with_free_bytes_can_still_be_unusable():
    assert kinds() == [], "a file system without a fixed number of inodes"
    read_only = advance(DiskHealth(), DiskEvent.FOUND_READ_ONLY, 1)
    assert kinds(health=read_only) == [DISK_READ_ONLY]
    assert kinds(free_inodes=2, total_inodes=100) == [NO_INODES]
    assert kinds(free_inodes=999, total_inodes=10**6) == [NO_INODES]
    assert kinds(free_inodes=1500, total_inodes=10**6) == []
    assert kinds({"no_inodes:a"}, free_inodes=1500, total_inodes=10**6) == [NO_INODES]
