"""Restores of a single node on a simulated disk."""

import asyncio
import contextlib
import errno

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.errors import DataDirError
from garage_lite.core.health.losses import LossKind
from garage_lite.core.model.rowkeys import Table
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.restore.run import DataMissing
from tests.services.backup.packs import Offsite, damage, pack_with
from tests.services.backup.round_trip import OBJECTS, backed_up, restored, simulated
from tests.services.backup.varied_data import (
    MEDIUM,
    check_varied,
    continue_varied,
    derived_rows,
    doctor,
    rows_of,
    write_varied,
)
from tests.services.backup.world import BLOCK_BYTES, CONFIG, CONFIG_FILE, SimHost, content
from tests.sim.index import SIZE, Question, ask

PAST_DELETION = 700
"""Seconds after which a block that nothing holds has been deleted."""


@simulated
async def test_a_restored_node_has_its_objects_key_and_settings():
    host = await backed_up()
    other = host.new_machine()
    done = await other.restore()
    assert doctor(other).sound
    assert await other.objects() == OBJECTS
    for path in (CONFIG_FILE, "/node/meta/node_key", "/node/meta/node_key.pub"):
        assert other.read(path) == host.read(path)
    assert (done.generation.summary.objects, done.generation.summary.hostname) == (4, "attic")
    assert done.node == host.read("/node/meta/node_key.pub").hex()
    assert not [name for name in host.files.names("/node/meta") if "backup-snapshot" in name]


@simulated
async def test_the_file_index_is_left_out_and_built_again():
    host = SimHost()
    async with host.running() as running:
        await running.put(a=b"one", b=b"two")
        size = Question(SIZE, await running.bucket())
        await ask(running.node, size)
        assert rows_of(running.node, Table.FILE_INDEX)
        await running.back_up()
    other = host.new_machine()
    await other.restore()
    async with other.running() as running:
        assert not rows_of(running.node, Table.FILE_INDEX)
        assert await ask(running.node, size) == ((2, 6), False)


@simulated
async def test_every_kind_of_data_comes_back_and_can_be_deleted_again():
    host = SimHost()
    async with host.running() as running:
        written = await write_varied(running.node)
        await asyncio.sleep(10)  # until the parts of the completed upload are removed
        await running.back_up()
        derived = derived_rows(running.node)
    assert {key[0] for key in derived} == {Table.COUNTER, Table.K2V_COUNTER, Table.DEEP_VERSION}
    other = host.new_machine()
    await other.restore()
    assert doctor(other).reported == []
    async with other.running() as running:
        node = running.node
        assert derived_rows(node) == derived
        await check_varied(node, written)
        await continue_varied(node, written)
        for name in ("files", "history"):
            bucket = await node.catalog.find(name)
            for entry in (await node.listing.versions(bucket.id)).entries:
                await node.objects.delete(bucket, entry.key, entry.version_id)
        await asyncio.sleep(PAST_DELETION)
        assert rows_of(node, Table.BLOCK_LOCATION, Table.PAGE, Table.PART_LIST, Table.PART) == {}
        assert not node.losses.open
    assert doctor(other).reported == []


@simulated
async def test_the_store_continues_where_the_backup_was_made():
    host = await backed_up()
    other = host.new_machine()
    done = await other.restore()
    async with host.running() as running:
        store_id = running.node.metadata.position[0]
    async with other.running() as running:
        metadata = running.node.metadata
        assert metadata.position[0] == store_id
        assert metadata.opened_at == done.generation.history["sequence"] + 1
        await running.put(c=content(3))
        assert (await running.back_up()).generation.is_complete
    assert await restored(other) == {**OBJECTS, "c": content(3)}


@simulated
async def test_a_time_chooses_the_generation_and_the_newer_one_is_then_protected():
    host = await backed_up()
    await asyncio.sleep(60)
    between_ms = host.clock.now_ms()
    async with host.running() as running:
        await asyncio.sleep(1)
        await running.put(a=content(3))
        await running.back_up()
    assert await restored(host) == {**OBJECTS, "a": content(3)}
    other = host.new_machine()
    with pytest.raises(BackupFailed, match="no backup from"):
        await other.restore(at_ms=between_ms - 3_600_000)
    await other.restore(at_ms=between_ms)
    async with other.running() as running:
        assert await running.objects() == OBJECTS
        assert "holds a newer backup" in (await running.back_up()).generation.problems[0]


@simulated
async def test_a_damaged_backup_changes_nothing_unless_a_partial_restore_is_wanted():
    other = (await backed_up()).new_machine()
    damage(other, OBJECTS["a"])
    before = other.contents()
    with pytest.raises(
        DataMissing, match=r"is damaged.*Nothing was changed.*--partial.*backup verify"
    ):
        await other.restore()
    assert other.contents() == before and not other.files.exists("/node")
    assert (await other.restore(partial=True)).missing_blocks == 1
    assert [each.where for each in doctor(other).reported] == ["photos/a"]


@simulated
async def test_without_its_metadata_a_generation_is_not_restored():
    other = (await backed_up()).new_machine()
    data = pack_with(other, OBJECTS["a"])
    for path in other.contents("/usb/backup/packs").keys() - {data}:
        other.files.remove(path)
    with pytest.raises(BackupFailed, match=r"can't be restored: .*missing.*Nothing was changed"):
        await other.restore(partial=True)
    assert not other.files.exists("/node")


@simulated
async def test_a_small_object_that_is_damaged_in_the_backup_is_reported_as_a_loss():
    host = SimHost()
    async with host.running() as running:
        await running.put(medium=MEDIUM, **OBJECTS)
        await running.back_up()
    other = host.new_machine()
    damage(other, MEDIUM)
    assert (await other.restore(partial=True)).missing_blocks == 1
    async with other.running() as running:
        await asyncio.sleep(20)
        assert running.node.losses.get(LossKind.ROWS_LOST).objects == ("photos/medium",)


@contextlib.asynccontextmanager
async def offsite_backup():
    """Yield an empty machine, a remote place with a backup, and its location."""
    host, place = SimHost(), Offsite()
    location = Location("friend:ann", "correct horse", connect=place.connect)
    async with host.running() as running:
        for number in range(2):  # Each run writes its own packs.
            await running.put(**{f"big{number}": content(number, 100)})
            await running.back_up(path=location)
    place.read_bytes.clear()
    yield SimHost(seed=1), place, location


@simulated
async def test_an_offsite_backup_is_downloaded_once_even_if_the_restore_is_repeated():
    async with offsite_backup() as (other, place, location):
        name, intact = place.largest_files()[:2]
        place.content[name] = good = bytearray(place.content[name])
        good[1000] ^= 1
        with pytest.raises(DataMissing, match=r"damaged or altered.*will not start.*--partial"):
            await other.restore(path=location)
        assert 100 * BLOCK_BYTES < place.read_bytes[intact] < 1.2 * len(place.content[intact])
        with pytest.raises(DataDirError, match="has not finished"):
            await other.objects()
        good[1000] ^= 1
        place.read_bytes.clear()
        await other.restore(path=location)
        assert place.read_bytes[intact] == 0
        assert doctor(other).sound
        assert await other.objects() == {f"big{n}": content(n, 100) for n in range(2)}


@simulated
async def test_an_offsite_backup_with_a_missing_file_changes_nothing():
    async with offsite_backup() as (other, place, location):
        del place.content[place.largest_files()[0]]
        with pytest.raises(DataMissing, match=r"missing.*affected: 100\). Nothing was changed"):
            await other.restore(path=location)
        assert not other.files.exists("/node")
        assert (await other.restore(path=location, partial=True)).missing_blocks == 100


@simulated
async def test_the_blocks_of_an_abandoned_restore_are_freed():
    host = await backed_up()
    earlier_ms = host.clock.now_ms()
    async with host.running() as running:
        await asyncio.sleep(1)
        await running.put(later=content(3))
        await running.back_up()
    other = host.new_machine()
    other.files.fail_if(lambda call, path: errno.ENOSPC * path.startswith("/node/meta/node_key"))
    with pytest.raises(BackupFailed, match=r"disk is full.*run it again"):
        await other.restore()
    other.files.fail_if(None)
    await other.restore(at_ms=earlier_ms)
    async with other.running() as running:
        assert len(rows_of(running.node, Table.BLOCK_LOCATION)) == 7
        await asyncio.sleep(2 * PAST_DELETION)
        assert len(rows_of(running.node, Table.BLOCK_LOCATION)) == 5
        assert await running.objects() == OBJECTS


@simulated
async def test_a_restore_replaces_an_unused_node_but_never_data():
    host = await backed_up()
    before = host.contents()
    with pytest.raises(BackupFailed, match=r"mv /node/meta /node/meta\.old; mv /node/data"):
        await host.restore()
    assert host.contents() == before
    host.files.rename("/node/meta", "/node/meta.old")
    with pytest.raises(BackupFailed, match="/node/data already holds data"):
        await host.restore()
    other = host.new_machine()
    async with other.running():
        pass
    await other.restore()
    assert await other.objects() == OBJECTS


@simulated
async def test_a_restore_that_is_not_allowed_or_does_not_fit_changes_nothing():
    other = (await backed_up()).new_machine()
    other.files.make_directory("/usr")
    with pytest.raises(BackupFailed, match="needs to write to /usr/garage/meta"):
        await other.restore(into="/usr/garage")
    other.files.capacity = other.files.used_bytes() + BLOCK_BYTES
    with pytest.raises(BackupFailed, match="is free"):
        await other.restore()
    assert not other.files.exists("/node")


@simulated
async def test_a_node_moves_between_one_and_several_data_directories():
    other = (await backed_up()).new_machine()
    several = """[{ path = "/d1", capacity = "1G" }, { path = "/d2", capacity = "1G" },
        { path = "/old", read_only = true }]"""
    other.write(CONFIG_FILE, CONFIG.replace('"/node/data"', several).encode())
    await other.restore()
    async with other.running() as node:
        assert await node.objects() == OBJECTS
        await node.back_up()
    assert list(other.contents("/old")) == [f"/old/{MARKER_NAME}"]
    assert await restored(other) == OBJECTS
    third = other.new_machine()
    await third.restore(into='/srv/my "garage"')
    assert [each.path for each in third.config().data_dir] == ['/srv/my "garage"/data']
    assert await third.objects() == OBJECTS
