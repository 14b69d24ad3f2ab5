"""Tests when the last uses of keys are saved, and what a cluster's answer says."""

import asyncio
import errno
import json
from types import SimpleNamespace

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import Unavailable
from garage_lite.core.workers import key_uses
from garage_lite.core.workers.key_uses import KeyUses, newest
from garage_lite.core.workers.runtime.job_files import JobFiles
from tests.core.tables_on_disk import TurnedClock

MINUTE_US = 60_000_000


class Box:
    """A node's file, keys and writes. `minutes` lets the checks of `KeyUses` run."""

    def __init__(self):
        self.clock, self.uses, self.keys = TurnedClock(), KeyUses(), {"a", "b"}
        self.text, self.error, self.saves, self.writes = "null", None, 0, 0
        self._checks = asyncio.Queue()

    async def read(self, name):
        if self.error:
            raise self.error
        return json.loads(self.text)

    async def save(self, name, document):
        self.saves += 1
        if self.error:
            raise self.error
        self.text = json.dumps(document)

    def running(self):
        self.uses, self._checks = KeyUses(), asyncio.Queue()
        return self.uses.saving(self, self.clock, self.keys.__contains__, lambda: self.writes)

    async def sleep(self, seconds):
        await self._checks.get()
        self._checks.task_done()
        self.clock.us += MINUTE_US

    async def minutes(self, count, used=None, writes=0):
        for _ in range(count):
            if used:
                self.uses.latest[used] = self.clock.us, "192.0.2.1"
            self.writes += writes
            self._checks.put_nowait(None)
            await self._checks.join()


@pytest.fixture
def box(monkeypatch):
    made = Box()
    patched = SimpleNamespace(**vars(asyncio) | {"sleep": made.sleep})
    monkeypatch.setattr(key_uses, "asyncio", patched)
    return made


async def test_a_polling_client_lets_the_disk_sleep(box):
    async with box.running():
        await box.minutes(400)
        assert box.saves == 0
        await box.minutes(1, used="a")
        assert box.saves == 1, "a first use"
        await box.minutes(355, used="a")
        assert box.saves == 1
        await box.minutes(5)
        assert box.saves == 2, "within six hours"
        await box.minutes(400)
        assert box.saves == 2
        await box.minutes(30, used="a", writes=1)
        assert box.saves == 5, "while the disk is awake"


async def test_uses_survive_a_restart_and_go_with_their_key(box):
    async with box.running():
        box.uses.latest |= {"a": (1, "::1"), "b": (2, "unix")}
    async with box.running():
        box.uses.latest["a"] = 0, "a clock was corrected"
        await box.minutes(1)
        assert box.uses.latest == {"a": (0, "a clock was corrected"), "b": (2, "unix")}
        box.keys.remove("b")
        await box.minutes(1)
        assert list(box.uses.latest) == list(json.loads(box.text)) == ["a"]


async def test_a_full_disk_is_reported_once_and_not_tried_every_minute(box, caplog):
    async with box.running():
        await box.minutes(1)
        box.error = OSError(errno.ENOSPC, "full")
        await box.minutes(25, used="a", writes=1)
        assert box.saves == 3 and len(caplog.records) == 1
        box.error = None
    assert "a" in json.loads(box.text)


async def test_a_file_that_cannot_be_read_is_kept_and_no_key_is_called_unused(box):
    box.text, box.error = '{"b": [2, "::1"]}', OSError(errno.EIO, "bad")
    async with box.running():
        await box.minutes(2, used="a")
        with pytest.raises(Unavailable):
            await box.uses.answer(SimpleNamespace(payload="b"))
        assert box.saves == 0
        box.error = None
    assert json.loads(box.text).keys() == {"a", "b"}


@pytest.mark.parametrize("text", ["{", "[]", '{"b": 1}', '{"b": [1e30, "x"]}', '{"b": [-1, "x"]}'])
async def test_a_damaged_file_is_replaced(box, text):
    box.text = text
    async with box.running():
        await box.minutes(1, used="a")
    assert list(json.loads(box.text)) == ["a"]


async def test_nothing_is_created_where_the_disk_is_missing(tmp_path):
    files = JobFiles(LocalFiles(), f"{tmp_path}/meta/uses", marker=f"{tmp_path}/meta/metalog")
    uses = KeyUses()
    async with uses.saving(files, TurnedClock(), bool, int):
        uses.latest["a"] = 1, "::1"
    assert not (tmp_path / "meta").exists()


async def test_nodes_that_are_down_or_old_are_named_and_a_dead_one_is_not_called():
    async def call(node, endpoint, key_id, timeout):  # noqa: ASYNC109
        if node == b"old":
            raise Unavailable("no such endpoint")
        return SimpleNamespace(payload={b"b": [7, "::1"], b"c": None}[node])

    cluster = SimpleNamespace(
        call=call, peers=SimpleNamespace(connected=lambda: {b"b", b"c", b"old"})
    )
    uses, nodes = KeyUses(), [b"a", b"b", b"c", b"down", b"old"]
    uses.latest["key"] = 5, "unix"
    found = await uses.in_cluster(cluster, b"a", nodes, "key", 9)
    assert found == ((b"b", (7, "::1")), [b"down", b"old"])


def test_a_use_in_the_future_hides_no_other():
    future = {b"b": (999 * MINUTE_US, "::2")}
    assert newest({b"a": (1, "::1")} | future, 2) == (b"a", (1, "::1"))
    assert newest(future, 2) == (b"b", future[b"b"])
