"""Restores of a single node on a simulated disk."""

import pytest

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.server.doctor import OfflineNode, examine_node
from garage_lite.services.backup.folder import describe
from garage_lite.services.backup.format import BackupFailed, block_path
from tests.services.backup.round_trip import OBJECTS, backed_up, first_block, restored, simulated
from tests.services.backup.world import BLOCK_BYTES, CONFIG, CONFIG_FILE, FOLDER


def piece_of(data):
    return f"{FOLDER}/{block_path(first_block(data))}"


def doctor(host):
    config = host.config()
    node = OfflineNode(host.files, host.clock, host.entropy, config.metadata_dir, config.data_dir)
    return examine_node(node, False).findings


@simulated
async def test_a_restored_node_has_its_objects_key_and_settings():
    host = await backed_up()
    other = host.new_machine()
    await other.restore()
    assert doctor(other).sound
    assert await other.objects() == OBJECTS
    for path in (CONFIG_FILE, "/node/meta/node_key", "/node/meta/node_key.pub"):
        assert other.read(path) == host.read(path)
    found = describe(other.files, FOLDER)
    assert (found.summary.objects, found.summary.hostname) == (4, "attic")
    assert found.node == host.read("/node/meta/node_key.pub").hex()
    assert not host.files.exists("/node/meta/backup-snapshot")


@simulated
async def test_a_damaged_backup_changes_nothing_unless_a_partial_restore_is_wanted():
    other = (await backed_up()).new_machine()
    other.files.rot(piece_of(OBJECTS["a"]), 100)
    before = other.contents()
    with pytest.raises(BackupFailed, match=r"is damaged.*--partial"):
        await other.restore()
    assert other.contents() == before and not other.files.exists("/node")
    assert (await other.restore(partial=True)).missing_blocks == 1
    other = other.new_machine()
    other.files.remove(next(iter(other.contents(f"{FOLDER}/metadata"))))
    with pytest.raises(BackupFailed, match="can't be restored: metadata/"):
        await other.restore(partial=True)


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
