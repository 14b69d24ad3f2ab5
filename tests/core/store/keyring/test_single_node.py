"""The keyring of a single node: first use, rotation, and a lost or damaged key file."""

import asyncio

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ClusterKeyUnavailable, StorageFailed
from garage_lite.core.store.keyring.key_file import load_cluster_keys
from garage_lite.core.store.keyring.keys import wrapping_id
from tests.core.store.world import World

OBJECT_KEY = bytes(range(32))


async def wrapped_in(directory):
    async with World(directory) as world:
        return await world.storage.keyring.wrap(OBJECT_KEY)


async def test_concurrent_first_uses_create_one_key_which_only_its_file_holds(tmp_path):
    async with World(tmp_path) as world:
        keyring = world.storage.keyring
        assert not (tmp_path / "cluster_keys").exists()
        wrapped = await asyncio.gather(*(keyring.wrap(OBJECT_KEY) for _ in range(5)))
        (record,) = keyring.records()
        (secret,) = await keyring.keys_for_kit()
    assert {wrapping_id(each) for each in wrapped} == {record.id}
    assert len(set(wrapped)) == 5
    assert (tmp_path / "cluster_keys").stat().st_mode & 0o777 == 0o600
    contents = {path.name: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    holding = [n for n, data in contents.items() if secret in data or secret.hex().encode() in data]
    assert holding == ["cluster_keys"]
    offline = load_cluster_keys(LocalFiles(), [str(tmp_path / "cluster_keys")])
    assert offline.keys.unwrap(wrapped[0]) == OBJECT_KEY


async def test_rotation_changes_the_key_of_new_objects_and_keeps_the_old_one(tmp_path):
    old = await wrapped_in(tmp_path)
    async with World(tmp_path) as world:
        keyring = world.storage.keyring
        record = await keyring.rotate()
        assert wrapping_id(await keyring.wrap(OBJECT_KEY)) == record.id != wrapping_id(old)
        assert await keyring.unwrap(old) == OBJECT_KEY


async def test_a_lost_key_is_reported_and_not_replaced(tmp_path):
    wrapped = await wrapped_in(tmp_path)
    (tmp_path / "cluster_keys").rename(tmp_path / "away")
    async with World(tmp_path) as world:
        keyring = world.storage.keyring
        for attempt in (keyring.unwrap(wrapped), keyring.wrap(OBJECT_KEY)):
            with pytest.raises(ClusterKeyUnavailable, match=wrapping_id(wrapped)):
                await attempt
        (tmp_path / "away").rename(tmp_path / "cluster_keys")
        assert await keyring.unwrap(wrapped) == OBJECT_KEY


async def test_a_damaged_file_is_kept_and_its_intact_keys_are_used(tmp_path):
    wrapped = await wrapped_in(tmp_path)
    damaged = (tmp_path / "cluster_keys").read_bytes() + b"0123456789abcdef " + b"0" * 64
    (tmp_path / "cluster_keys").write_bytes(damaged)
    async with World(tmp_path) as world:
        assert await world.storage.keyring.unwrap(wrapped) == OBJECT_KEY
        with pytest.raises(ClusterKeyUnavailable, match="is damaged"):
            await world.storage.keyring.rotate()
    assert (tmp_path / "cluster_keys").read_bytes() == damaged


async def test_a_file_that_was_deleted_under_a_running_node_is_written_again(tmp_path):
    async with World(tmp_path) as world:
        await world.storage.keyring.wrap(OBJECT_KEY)
        before = (tmp_path / "cluster_keys").read_bytes()
        (tmp_path / "cluster_keys").unlink()
        await world.storage.keyring.synchronize()
    assert (tmp_path / "cluster_keys").read_bytes() == before


async def test_a_damaged_object_key_is_an_error(tmp_path):
    async with World(tmp_path) as world:
        wrapped = await world.storage.keyring.wrap(OBJECT_KEY)
        for damaged in (b"", wrapped[:30], wrapped[:-1], b"\x02" + wrapped[1:]):
            with pytest.raises(StorageFailed, match="damaged"):
                await world.storage.keyring.unwrap(damaged)


async def test_an_import_into_a_damaged_file_says_what_it_did(tmp_path):
    wrapped, path = await wrapped_in(tmp_path), tmp_path / "cluster_keys"
    secrets = [bytes.fromhex(path.read_text().split()[-1])]
    path.write_bytes(b"damaged")
    async with World(tmp_path) as world:
        keyring = world.storage.keyring
        with pytest.raises(ClusterKeyUnavailable, match=r"in use now.*is damaged.*rename it"):
            await keyring.restore(secrets)
        assert await keyring.unwrap(wrapped) == OBJECT_KEY
        path.rename(tmp_path / "kept")
        await keyring.restore(secrets)
    async with World(tmp_path) as world:
        assert await world.storage.keyring.unwrap(wrapped) == OBJECT_KEY
