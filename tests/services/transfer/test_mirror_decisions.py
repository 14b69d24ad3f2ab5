"""When a mirror replaces the copy of an object."""

from dataclasses import replace

import pytest

from garage_lite.services.transfer.client.documents import Head
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.engine.interfaces import Entry
from garage_lite.services.transfer.mirror.destination import (
    SOURCE_ETAG,
    _Action,
    _choose_action,
    _compare_copy,
)
from tests.services.transfer.mirror_pair import p

__all__ = ["p"]

OBJECT = Entry("a", size=3, etag="abc", mtime_ms=10_999)
HEADERS = {"content-type": "text/plain"}


def head_with(changes):
    return Head({"content-length": "3", "etag": '"abc"', **HEADERS, **changes})


@pytest.mark.parametrize(
    ("changes", "normally", "if_protected"),
    [
        ({}, _Action.SYNC_TAGS, _Action.KEEP),
        ({"etag": '"other"', SOURCE_ETAG: "abc"}, _Action.SYNC_TAGS, _Action.KEEP),
        ({"content-type": "image/png"}, _Action.UPLOAD, _Action.KEEP),
        ({"etag": '"other"'}, _Action.UPLOAD, _Action.REPORT_CONFLICT),
        ({"content-length": "4"}, _Action.UPLOAD, _Action.REPORT_CONFLICT),
    ],
    ids=str,
)
def test_what_happens_to_a_copy(changes, normally, if_protected):
    comparison = _compare_copy(OBJECT, HEADERS, (), head_with(changes))
    assert _choose_action(comparison, is_protected=False) is normally
    assert _choose_action(comparison, is_protected=True) is if_protected


@pytest.mark.parametrize(
    ("copy_ms", "may_be_newer"), [(9_999, False), (10_000, True), (11_000, True)]
)
def test_a_copy_of_the_same_second_may_be_newer(copy_ms, may_be_newer):
    comparison = _compare_copy(OBJECT, HEADERS, [OBJECT._replace(mtime_ms=copy_ms)], None)
    assert (comparison.may_be_newer, comparison.modified_ms) == (may_be_newer, copy_ms)


def test_a_copy_of_the_second_before_is_older():
    assert not _compare_copy(OBJECT._replace(mtime_ms=11_000), HEADERS, [OBJECT], None).may_be_newer


def test_a_copy_that_is_not_listed_has_the_time_of_its_headers():
    head = head_with({"last-modified": "Thu, 01 Jan 1970 00:00:12 GMT"})
    comparison = _compare_copy(OBJECT, HEADERS, (), head)
    assert (comparison.may_be_newer, comparison.modified_ms) == (True, 12_000)


@pytest.mark.parametrize("head", [None, Head({})])
def test_a_copy_without_a_time_is_not_newer(head):
    assert _compare_copy(OBJECT._replace(mtime_ms=0), HEADERS, (), head) == (False, False, False, 0)


class RestoredNode:
    """It doubts its own objects as soon as it is about to change a newer copy."""

    def __init__(self, pair):
        self.pair = pair

    async def before_change(self, settings, there_ms, here_ms=0):
        self.pair.doubt = "The node was restored."

    async def settle(self, settings):
        pass


@pytest.mark.parametrize(("copy", "is_in_doubt"), [(b"old", False), (b"new", True)])
@pytest.mark.tier("medium")
async def test_a_restored_node_notices_a_newer_copy_before_replacing_it(p, copy, is_in_doubt):
    p.services = replace(p.services, restore=RestoredNode(p))
    await p.restart()
    await p.put("a", b"old", HEADERS)
    await p.remote.create_bucket("dst")
    await p.remote.put("dst", "a", copy, len(copy), HEADERS)
    await p.add()
    assert await p.copies() == {"a": copy}
    assert bool(p.doubt) is is_in_doubt


@pytest.mark.tier("medium")
async def test_a_key_that_is_listed_under_its_own_name_is_replaced(p):
    for key in ("a", "/a"):
        await p.put(key, b"old")
    await p.add()
    await p.put("/a", b"new")
    await p.run()
    assert await p.copies() == {"a": b"old", "/a": b"new"}


@pytest.fixture
def drops_slashes(p, monkeypatch):
    """Make the mirror's server store `/a` as `a`."""
    locate = Endpoint.locate

    def without_slashes(self, bucket, key, *rest, **options):
        key = key.lstrip("/") if self.url == p.proxy.url else key
        return locate(self, bucket, key, *rest, **options)

    monkeypatch.setattr(Endpoint, "locate", without_slashes)


@pytest.mark.tier("medium")
async def test_a_copy_that_an_earlier_run_has_compared_is_left_alone(p, drops_slashes):
    await p.put("/a", b"same", HEADERS)
    await p.add()
    p.record.compared_ms = p.here.clock.now_ms() + 1
    await p.remote.put("dst", "a", b"same", 4, {"content-type": "image/png"})
    run = await p.run()
    assert p.proxy.count("PUT") == 0
    assert run.report.notes, "the review still reports that the copy has another name"


@pytest.mark.tier("medium")
async def test_keys_with_the_same_content_can_share_a_copy(p, drops_slashes):
    await p.put("a", b"same", HEADERS)
    await p.add()
    await p.put("/a", b"same", {"content-type": "image/png"})
    assert (await p.run()).error is None
    assert await p.copies() == {"a": b"same"}
