"""Cuts the power after every write of a backup and of a restore."""

import asyncio
import os

import pytest

from garage_lite.core.errors import DataDirError
from garage_lite.node import RESTORE_MARKER
from garage_lite.services.backup.format import BackupFailed
from tests.services.backup.world import FOLDER, SimHost, content
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

OLD = {"kept": content(1, 1), "replaced": content(2, 1), "small": b"old"}
NEW = {"kept": content(1, 1), "replaced": content(3), "small": b"new"}
VARIANTS = 2 if os.environ.get("HYPOTHESIS_PROFILE") == "deep" else 1
"""Random mixtures of the unsynced changes after each write, besides all lost and all kept."""


def distinct_crashes(files, seed):
    """Yield a machine for each different disk that a power cut can leave, and whether it came after
    the last write."""
    seen = set()
    for crash in files.crashes(seed, VARIANTS):
        host, is_last = SimHost(crash.files, seed=2), crash.point == len(files.journal)
        state = hash((is_last, *sorted(host.contents().items())))
        if state not in seen:
            seen.add(state)
            yield host, is_last, crash.kind


def with_new_journal(host):
    return SimHost(SimFiles(host.files.disk.copy()), seed=3)


async def objects_in_backup(host):
    other = host.new_machine()
    await other.restore()
    return await other.objects()


@pytest.mark.parametrize("is_first", [True, False])
def test_a_cut_backup_leaves_the_old_or_the_new_state(is_first):
    async def prepare():
        host = SimHost()
        async with host.running() as node:
            await node.put(**OLD)
            if not is_first:
                await node.back_up()
            await node.put(**NEW)
            await asyncio.sleep(700)
        host = with_new_journal(host)
        async with host.running() as node:
            await node.back_up()
        return host

    restored = {}

    async def check(host, is_last, kind):
        backup = frozenset(host.contents("/usb").items())  # Many cuts differ only on the node.
        try:
            if backup not in restored:
                restored[backup] = await objects_in_backup(host)
            found = restored[backup]
        except BackupFailed as error:
            assert is_first and not is_last, f"{kind}: {error}"
            found = None
        assert found in ([NEW] if is_last else [None, OLD, NEW]), kind
        async with host.running() as node:
            created = await node.back_up()
        assert (await host.verify()).damage.count == 0, kind
        assert len(host.contents(f"{FOLDER}/blocks")) == created.generation.summary.blocks == 3
        return found

    outcomes = [run(check(*each)) for each in distinct_crashes(run(prepare()).files, 1)]
    assert NEW in outcomes and (None if is_first else OLD) in outcomes


@pytest.mark.parametrize("was_started", [False, True])
def test_a_cut_restore_never_starts_as_half_a_node_and_can_be_repeated(was_started):
    async def prepare():
        host = SimHost()
        async with host.running() as node:
            await node.put(**NEW)
            await node.back_up()
        other = host.new_machine()
        if was_started:
            async with other.running():
                pass
        other = with_new_journal(other)
        await other.restore()
        return other

    async def check(host, is_last, kind):
        trial = with_new_journal(host)
        try:
            found = await trial.objects()
        except DataDirError as error:
            assert "has not finished" in error.message and not is_last, kind
            found = None
        assert found in ([NEW] if is_last else [None, {}, NEW]), kind
        if found != NEW:
            await host.restore()
            assert not host.files.exists(f"/node/meta/{RESTORE_MARKER}")
            assert await host.objects() == NEW, kind
        return found

    outcomes = [run(check(*each)) for each in distinct_crashes(run(prepare()).files, 2)]
    assert all(outcome in outcomes for outcome in (None, {}, NEW))
