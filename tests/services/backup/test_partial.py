"""Restores, listings and exports of a generation whose metadata is partly unreadable."""

import asyncio
import errno

import pytest

from garage_lite.core.health.losses import LossKind
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.rowkeys import Table, object_name_of
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.services.backup.contents import TABLES
from garage_lite.services.backup.files import browsing
from garage_lite.services.backup.files.export_source import backup_source
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import tables
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.pack import path_of
from garage_lite.services.backup.restore import run as restore
from garage_lite.services.backup.restore.run import DataMissing
from garage_lite.services.export.source import Unreadable, entries
from tests.services.backup.round_trip import simulated
from tests.services.backup.varied_data import doctor, read, rows_of, write_varied
from tests.services.backup.world import FOLDER, LOCATION, SimHost, content
from tests.support.objects import put

REPORT = "/node/meta/restore-report.txt"
PHOTOS = {f"{number:02}": content(number, 1) for number in range(24)}


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch):
    monkeypatch.setattr(tables, "CHUNK_BYTES", 1200)


async def chunks_of(host, table):
    async with open_repository(host, LOCATION) as repository:
        manifest = await tables.read_manifest(
            repository.blobs, repository.root.generations[0].manifest
        )
    return manifest.tables.get(table, [])


async def lose(host, *blobs):
    """Damage every copy of some blobs."""
    statement = "SELECT kind, name, offset FROM blobs JOIN packs ON id = pack WHERE blob = ?"
    async with open_repository(host, LOCATION) as repository:
        for blob in blobs:
            for kind, name, offset in await repository.blobs.scratch.query(statement, blob):
                host.files.rot(f"{FOLDER}/{path_of(kind, name)}", offset)


async def with_photos():
    host = SimHost()
    async with host.running() as running:
        await running.put(**PHOTOS)
        await running.back_up()
    return host


async def exported(host):
    """Return the content of the current objects or None, those in doubt, and the damage."""
    found, doubtful = {}, set()
    async with (
        open_repository(host, LOCATION) as repository,
        backup_source(
            repository, repository.root.generations[0], "photos", ClusterKeys()
        ) as source,
    ):
        async for entry in entries(source):
            if entry.current and entry.version.has_data:
                key = entry.key.decode()
                try:
                    chunks = (await source.read(entry, False, None)).chunks
                    found[key] = b"".join([each async for each in chunks])
                except Unreadable:
                    found[key] = None
                doubtful |= {key} if source.may_be_outdated(entry) else set()
        return found, doubtful, source.bucket.damage


def named(host, label):
    lines = host.read(REPORT).decode().splitlines()
    return {line.split(": ")[1].removeprefix("photos/") for line in lines if line.startswith(label)}


@simulated
async def test_a_lost_chunk_of_objects_costs_only_its_range_which_is_named():
    other = (await with_photos()).new_machine()
    chunks = await chunks_of(other, Table.OBJECT)
    first, end = (object_name_of(each.first).decode() for each in chunks[1:3])
    await lose(other, chunks[1].base)
    left = {key: data for key, data in PHOTOS.items() if not first <= key < end}
    lost = f'Objects from "{first}" to "{end}" may be missing'
    with pytest.raises(DataMissing, match=f"photos: {lost}.*Nothing was changed.*--partial"):
        await other.restore()
    assert not other.files.exists("/node")

    found, _, damage = await exported(other)
    assert found == left and [each[: len(lost)] for each in damage] == [lost]
    async with open_repository(other, LOCATION) as repository:
        page = await browsing.list_folder(repository, repository.root.generations[0], "photos", b"")
    assert [key.decode() for key, _ in page.objects] == list(left) and page.damage == damage

    done = await other.restore(partial=True)
    assert not done.is_complete and done.lacking[0].startswith(f"photos: {lost}")
    assert doctor(other).reported == []
    async with other.running() as running:
        assert await running.objects() == left
        assert len(rows_of(running.node, Table.BLOCK_REF)) == len(left)
        assert any(lost in each for each in running.node.losses.get(LossKind.ROWS_LOST).details)


@pytest.mark.tier("medium")
@simulated
async def test_each_object_without_its_block_list_is_named(monkeypatch):
    monkeypatch.setattr("garage_lite.services.backup.restore.report.SHOWN_MAX", 3)
    other = (await with_photos()).new_machine()
    await lose(other, (await chunks_of(other, Table.PAGE))[0].base)
    found = (await exported(other))[0]
    lost = {key for key, data in found.items() if data is None}
    assert 3 < len(lost) < len(PHOTOS) and found == PHOTOS | dict.fromkeys(lost)
    assert len((await other.restore(partial=True)).lacking) == 5
    assert named(other, "Can't be read") == lost
    assert {each.where for each in doctor(other).reported} == {f"photos/{key}" for key in lost}


@pytest.mark.tier("medium")
@pytest.mark.parametrize("part", ["base", "changes"])
@simulated
async def test_an_old_or_deleted_version_never_comes_back_unannounced(part):
    host = SimHost()
    async with host.running() as running:
        await running.node.buckets.set_versioning((await running.bucket()).id, Versioning.ENABLED)
        await running.put(**PHOTOS)
        await running.back_up()
        await running.put(**{"03": b"newer"})
        await running.delete("13")
        await running.back_up()
    truth = {key: data for key, data in PHOTOS.items() if key != "13"} | {"03": b"newer"}
    other = host.new_machine()
    changed = [each for each in await chunks_of(other, Table.OBJECT) if each.changes]
    await lose(other, *(getattr(each, part) for each in changed))
    found, doubtful, _ = await exported(other)
    wrong = {key for key, data in found.items() if data != truth.get(key)}
    assert changed and wrong <= doubtful and bool(wrong) == (part == "changes")
    await other.restore(partial=True)
    assert named(other, "May be out of date") == doubtful
    assert doctor(other).reported == []
    assert await other.objects() == found


@pytest.mark.tier("slow")
@pytest.mark.parametrize("table", TABLES, ids=lambda table: table.name)
@simulated
async def test_a_node_works_whichever_table_was_lost(table):
    host = SimHost()
    async with host.running() as running:
        await write_varied(running.node)
        await asyncio.sleep(10)
        await running.back_up()
    other = host.new_machine()
    chunks = await chunks_of(other, table)
    await lose(other, *(each.base for each in chunks))
    assert (await other.restore(partial=True)).is_complete == (not chunks)
    report = (other.read(REPORT) or b"").decode()
    for each in doctor(other).reported:
        assert each.check == "object" and f"Can't be read: {each.where}:" in report
    async with other.running() as running:
        node = running.node
        assert bool(node.losses.get(LossKind.ROWS_LOST)) == bool(chunks)
        await put(node, "files", "new", content(1), sse_s3=True)
        assert await read(node, "files", "new") == content(1)
        if table not in (Table.OBJECT, Table.PAGE):
            assert await read(node, "files", "sse-s3") == content(13)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("is_wiped", [False, True])
@simulated
async def test_a_second_attempt_reads_only_what_the_first_has_not_restored(is_wiped, monkeypatch):
    monkeypatch.setattr(restore, "READ_FIRST_BYTES_MAX", 0)
    host, objects = SimHost(), {"large": content(1, 40), "small": content(2)[:2000]}
    async with host.running() as running:
        await running.put(**objects)
        await running.back_up()
    other = host.new_machine()
    other.files.fail_if(lambda call, path: errno.ENOSPC * path.startswith("/node/meta/node_key"))
    with pytest.raises(BackupFailed, match="disk is full"):
        await other.restore()
    packs = [path for path, data in other.contents().items() if objects["large"][:64] in data]
    small = [path for path, data in other.contents(FOLDER).items() if objects["small"] in data]
    for path in packs if is_wiped else ():
        if path.startswith("/node"):
            other.files.remove(path)
    read_paths = set()
    other.files.fail_if(lambda call, path: read_paths.add(path) if "read" in call else None)
    assert (await other.restore()).is_complete
    assert bool(read_paths & {*packs, *small}) == is_wiped
    assert doctor(other).reported == [] and await other.objects() == objects
