"""A generation reads the same in both formats, and reading changes nothing in the backup."""

import json

import pytest

from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.services.backup.check.verify import check_generation
from garage_lite.services.backup.files.browsing import list_buckets, list_folder
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository.root import ROOT
from garage_lite.services.backup.restore.run import DataMissing
from tests.services.backup.format1_folder import with_folder_of_format_1
from tests.services.backup.round_trip import restored, simulated
from tests.services.backup.world import FOLDER, LOCATION, SimHost, content

FILES = {"2026/cat": content(1, 1), "2026/note": b"inline", "dog": content(2, 1)}

pytestmark = pytest.mark.tier("medium")


async def backed_up(backup_format):
    if backup_format == 1:
        return await with_folder_of_format_1(FILES, {"later": b"later"})
    host = SimHost()
    async with host.running() as node:
        await node.put(**FILES)
        await node.back_up()
    return host


@pytest.mark.parametrize("backup_format", [1, 2])
@simulated
async def test_a_generation_is_listed_verified_and_restored_without_a_write(backup_format):
    host = await backed_up(backup_format)
    make_directory_durably(host.files, host.temporary_directory())
    before = host.contents(FOLDER)
    async with open_repository(host, LOCATION) as repository:
        (generation,) = repository.root.generations
        assert list((await list_buckets(repository, generation)).values()) == [["photos"]]
        top = await list_folder(repository, generation, "photos", b"")
        inner = await list_folder(repository, generation, "photos", b"2026/")
    assert (top.folders, [name for name, _ in top.objects]) == ([b"2026/"], [b"dog"])
    assert [name for name, _ in inner.objects] == [b"2026/cat", b"2026/note"]
    assert (await host.verify()).damage.count == 0

    other = host.new_machine()
    await other.restore()
    assert await other.objects() == FILES
    assert host.contents(FOLDER) == other.contents(FOLDER) == before


@simulated
async def test_a_restore_from_format_1_finds_a_missing_block_before_it_changes_the_node(
    monkeypatch,
):
    """Only a small backup of the current format is read first, but format 1 has no index."""
    monkeypatch.setattr("garage_lite.services.backup.restore.run.READ_FIRST_BYTES_MAX", 0)
    host = await backed_up(1)
    host.files.remove(min(host.contents(f"{FOLDER}/blocks")))
    with pytest.raises(DataMissing, match="Nothing was changed"):
        await restored(host)


async def without_piece(choose):
    """Return a host whose backup of format 1 has lost the piece that `choose` takes from it."""
    host = await backed_up(1)
    (generation,) = json.loads(host.read(f"{FOLDER}/{ROOT}").splitlines()[-1])
    host.files.remove(f"{FOLDER}/metadata/{choose(generation)}")
    return host


@simulated
async def test_format_1_is_unusable_without_a_piece_of_its_metadata():
    host = await without_piece(lambda generation: generation["metadata"]["manifest"][0])
    async with open_repository(host, LOCATION) as repository:
        (generation,) = repository.root.generations
        assert (await check_generation(repository, generation, lambda _: None)).is_manifest_lost


@simulated
async def test_a_lost_list_of_blocks_of_format_1_is_damage():
    host = await without_piece(lambda generation: generation["block_list"][0])
    damage = (await host.verify()).damage
    assert damage.count == 1 and "is missing" in damage.named[0]


@simulated
async def test_a_restore_from_format_1_counts_the_blocks_that_the_node_had_lost():
    host = await with_folder_of_format_1(FILES, {}, lost_blocks=2)
    assert (await host.new_machine().restore(partial=True)).missing_blocks == 2
