"""Choosing, pruning and verifying generations, with damaged files and a full disk."""

import asyncio
import errno

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.services.backup.check.verify import check_generation
from garage_lite.services.backup.generations import (
    UNREADABLE_RUNS_MAX,
    DataMissing,
    choose,
    format_utc,
    prune_repository,
    set_retention,
)
from garage_lite.services.backup.opening.connect import claim_repository, describe, open_repository
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationFull
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST, Retention
from garage_lite.services.backup.repository.root import ROOT_COPY, Generation, Root, Summary
from tests.services.backup.destinations.backups import (
    ENCRYPTED,
    FOLDER,
    ME,
    PLAIN,
    add_generation,
    back_up,
    block,
    blocks,
    name_of,
    path_holding,
    read_back,
    verified,
    writer_of,
)
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost

DAY = 86_400


def made(at_ms, *problems):
    return Generation(Summary(at_ms, "", "", 0, 0, 0, 0), [], 0, 0, problems=list(problems))


def test_the_newest_generation_at_or_before_a_time_is_chosen():
    found = (made(5000, "A loss"), made(1000), made(4000), made(2000))
    root = Root("id", 1, ME.owner, Retention(), found)
    assert [choose(root, at_ms=at) for at in (1000, 3999, 4000)] == [found[1], found[3], found[2]]
    assert choose(root, partial=True) == choose(root, at_ms=9000, partial=True) == found[0]
    assert choose(root, last_complete=True) == found[1]
    with pytest.raises(DataMissing, match=r"newest backup is incomplete. A loss.*--last-complete"):
        choose(root)
    with pytest.raises(BackupFailed, match="oldest one is from 1970-01-01T00:00:01Z"):
        choose(root, at_ms=999)
    with pytest.raises(BackupFailed, match="no complete backup"):
        choose(Root("id", 1, ME.owner, Retention(), found[:1]), last_complete=True)


def stored_bytes(host):
    return sum(map(len, host.contents(f"{FOLDER}/packs").values()))


@simulated
async def test_a_full_disk_drops_no_generation_until_the_owner_keeps_fewer():
    host = SimHost()
    kept = [[block(seed, 100_000)] for seed in range(3)]
    for data in kept:
        await back_up(host, data)
    host.files.capacity = host.files.used_bytes()
    with pytest.raises(DestinationFull, match="is full"):
        await back_up(host, [block(9, 100_000)])
    with pytest.raises(InvalidArgument, match="at least the last"):
        await set_retention(host, PLAIN, ME, Retention(0, 1, 1, 1))
    assert await read_back(host) == [set(data) for data in reversed(kept)]
    assert len((await set_retention(host, PLAIN, ME, ONLY_THE_LAST)).generations) == 1
    assert (await verified(host)).damage.count == 0 and stored_bytes(host) < 110_000
    await back_up(host, [block(9, 100_000)])
    assert await read_back(host) == [{block(9, 100_000)}]


@simulated
async def test_a_root_that_was_replaced_despite_an_error_keeps_its_packs():
    host = SimHost()
    await back_up(host, blocks(1))
    old = host.read(f"{FOLDER}/{ROOT_COPY}")

    def fail(call, path):
        is_due = call == "sync_directory" and host.read(f"{FOLDER}/{ROOT_COPY}") != old
        return errno.ENOSPC if is_due else 0

    async with claim_repository(host, PLAIN, ME) as repository, writer_of(repository) as writer:
        host.files.fail_if(fail)
        with pytest.raises(DestinationFull):
            await add_generation(repository, blocks(2))
        host.files.fail_if(None)
        assert not await prune_repository(repository, writer, rewrite=False)
    assert await read_back(host) == [{block(2)}, {block(1)}]


def alter(host, path, other):
    host.files.rot(path, 100)


def shorten(host, path, other):
    host.write(path, host.read(path)[:200])


def remove(host, path, other):
    host.files.remove(path)


def spoil(host, path, other):
    host.files.spoil(path, 100)


def swap(host, path, other):
    host.write(path, host.read(other))


@pytest.mark.tier("medium")
@pytest.mark.parametrize("location", [PLAIN, ENCRYPTED], ids=["plain", "encrypted"])
@pytest.mark.parametrize("harm", [alter, shorten, remove, spoil, swap])
@simulated
async def test_damage_is_named_spares_other_generations_and_is_repaired(harm, location):
    host = SimHost()
    await back_up(host, blocks(1), location)
    await back_up(host, blocks(2), location)
    path, other = [await path_holding(host, name_of(block(n)), location) for n in (2, 1)]
    harm(host, path, other)
    found = await verified(host, location)
    assert (found.damage.blocks, found.damage.count, found.older_damage.count) == (1, 1, 0)
    assert ("is missing" if harm is remove else path.removeprefix(f"{FOLDER}/")) in (
        found.damage.named[0]
    )
    assert found.is_noted and (await describe(host, location)).damage_found
    assert await read_back(host, location) == [set(), {block(1)}]
    async with open_repository(host, location) as repository:
        for generation, count in zip(repository.root.generations, (1, 0), strict=True):
            assert (await check_generation(repository, generation, lambda _: None)).blocks == count
    await back_up(host, blocks(2), location)
    found = await verified(host, location)
    assert (found.damage.named, found.advice, found.is_noted) == ([], [], False)
    assert await read_back(host, location) == [{block(2)}, {block(2)}, {block(1)}]


@simulated
async def test_shared_damage_is_not_said_to_spare_the_newest_generation():
    host = SimHost()
    await back_up(host, blocks(1))
    await back_up(host, blocks(1))
    host.files.rot(await path_holding(host, name_of(block(1))), 100)
    assert (await verified(host)).advice[-1].endswith("The newest generation is damaged too.")


def test_a_time_in_a_message_is_exact():
    assert format_utc(86_400_007) == "1970-01-02T00:00:00.007Z"


@simulated
async def test_damage_that_no_run_can_repair_is_explained_and_not_noted():
    host = SimHost()
    await back_up(host, blocks(1, 2))
    await back_up(host, blocks(2))
    host.files.rot(await path_holding(host, name_of(block(1))), 100)
    found = await verified(host)
    assert "is damaged or altered" in found.older_damage.named[0]
    await back_up(host, blocks(2))
    found = await verified(host)
    assert (found.damage.count, found.older_damage.blocks, found.is_noted) == (0, 1, False)
    assert "--partial" in found.advice[0] and "No run can repair" in found.advice[1]
    assert await read_back(host) == [{block(2)}] * 3
    await back_up(host, blocks(2))
    assert (await verified(host)).older_damage.count == 0


@simulated
async def test_blocks_that_the_node_had_lost_are_not_damage():
    host = SimHost()
    await back_up(host, blocks(1), lost_blocks=1, problems=["Lost"])
    host.files.remove(await path_holding(host, name_of(block(1))))
    found = await verified(host)
    assert (found.damage.count, found.problems) == (0, ["Lost"])


@pytest.mark.parametrize("is_put_back", [False, True])
@simulated
async def test_unreadable_metadata_puts_pruning_off_but_not_for_ever(is_put_back):
    host = SimHost()
    await back_up(host, blocks(1))
    await set_retention(host, PLAIN, ME, Retention(1, 2, 0, 0))
    manifest = (await describe(host, PLAIN)).newest.manifest
    path = await path_holding(host, bytes.fromhex(manifest[0]))
    only_copy, saved = await path_holding(host, name_of(block(1))), host.read(path)
    host.files.remove(path)
    await asyncio.sleep(DAY)
    for number in range(UNREADABLE_RUNS_MAX):
        await back_up(host, blocks(10 + number))
        assert host.files.exists(only_copy)
        assert (await describe(host, PLAIN)).damage_found == (number == 0)
    assert "can't be restored" in (await verified(host)).advice[0]
    garbage = await path_holding(host, name_of(block(10)))
    if is_put_back:
        host.write(path, saved)
    await back_up(host, blocks(20))
    assert not host.files.exists(garbage)
    found = await verified(host)
    assert (found.damage.count, found.older_damage.metadata) == (0, not is_put_back)
    if is_put_back:
        assert await read_back(host) == [{block(20)}, {block(1)}]


@simulated
async def test_a_damaged_index_file_loses_nothing_and_is_replaced():
    host = SimHost()
    await back_up(host, blocks(1))
    (index,) = host.contents(f"{FOLDER}/indexes")
    host.files.rot(index, 5)
    assert (await verified(host)).damage.indexes == 1 and await read_back(host) == [{block(1)}]
    await back_up(host, blocks(1))
    assert (await verified(host)).damage.count == 0
