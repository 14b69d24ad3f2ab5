"""Tests that the packs of a backup in a folder share their syncs, and count only after them."""

import asyncio
import errno
import itertools
import random
from dataclasses import replace

import pytest

from garage_lite.services.backup.opening.connect import claim_repository
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.blobs import stored_form
from garage_lite.services.backup.repository.pack import Kind
from tests.services.backup.destinations.backups import (
    FOLDER,
    ME,
    PLAIN,
    back_up,
    blocks,
    name_of,
    read_back,
    writer_of,
)
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost

OLD, DATA = blocks(100), blocks(*range(25))


@pytest.fixture(autouse=True)
def a_pack_for_each_block(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, Kind.DATA, 4000)


def packs_of(host):
    return list(host.contents(f"{FOLDER}/packs"))


async def add_all(writer, data):
    for content in data:
        await writer.add(Kind.DATA, *stored_form(content))


async def groups_of(location):
    """Return how many packs were renamed together while DATA was written."""
    host, calls = SimHost(), []
    async with claim_repository(host, location, ME) as repository, writer_of(repository) as writer:
        host.files.fail_if(lambda call, _: calls.append(call) or 0)
        await add_all(writer, DATA)
        await writer.flush()
        assert calls.count("sync") == calls.count("wait_for_writeback") == len(DATA)
    return [len(list(run)) for call, run in itertools.groupby(calls) if call == "rename"]


@simulated
async def test_ten_packs_share_their_syncs():
    assert await groups_of(PLAIN) == [10, 10, 5]


@simulated
async def test_fewer_packs_share_them_if_they_have_many_blobs(monkeypatch):
    monkeypatch.setattr(pack, "BLOBS_MAX", 5)
    assert await groups_of(PLAIN) == [5] * 5


@simulated
async def test_a_limit_on_the_bandwidth_still_sees_every_pack():
    assert await groups_of(replace(PLAIN, bandwidth="1M")) == [1] * 25


@simulated
async def test_a_pack_is_in_the_index_only_once_it_survives_a_power_cut():
    host = SimHost()
    async with claim_repository(host, PLAIN, ME) as repository, writer_of(repository) as writer:
        blobs = repository.blobs
        for count, content in enumerate(DATA, 1):
            await add_all(writer, [content])
            pending = [c for c in DATA if writer.is_pending(name_of(c))]
            indexed = [c for c in DATA if await blobs.scratch.run(blobs.has, name_of(c))]
            assert {*pending, *indexed} == {*DATA[:count]}
            files = SimHost(host.files.crash(random.Random(count), keep=0)).contents(FOLDER)
            kept = b"".join(data for path, data in files.items() if not path.endswith(".new"))
            assert all(each in kept for each in indexed)
        assert len(indexed) == 20


@simulated
async def test_staged_packs_are_kept_when_a_writer_settles_or_is_abandoned():
    host = SimHost()
    async with claim_repository(host, PLAIN, ME) as repository, writer_of(repository) as writer:
        await add_all(writer, DATA[:4])
        await writer.settle()
        kept = packs_of(host)
        assert len(kept) == 3 and not any(path.endswith(".new") for path in kept)
        await add_all(writer, DATA[4:9])
        await asyncio.sleep(1)
        assert sum(path.endswith(".new") for path in packs_of(host)) == 5
    assert [path.endswith(".new") for path in packs_of(host)] == [False] * 8


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
@pytest.mark.parametrize("call", ["start_writeback", "wait_for_writeback", "sync", "rename"])
@simulated
async def test_a_failure_in_a_group_fails_the_run_and_the_next_one_completes(call, code):
    host = SimHost()
    me = await back_up(host, OLD)
    host.files.fail_nth(13, code, only=call)
    with pytest.raises(BackupFailed):
        await back_up(host, DATA, claimant=me)
    assert not any(path.endswith(".new") for path in packs_of(host))
    assert await read_back(host) == [set(OLD)]
    await back_up(host, DATA, claimant=me)
    after_a_cut = SimHost(host.files.crash(random.Random(1), keep=0))
    assert (await read_back(after_a_cut))[0] == set(DATA)
