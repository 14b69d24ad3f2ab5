"""The doctor, offline reads and restores on a simulated node with pack files."""

import random

import pytest

from garage_lite.core.block.pack_format import pack_path
from garage_lite.core.block.pack_index import INDEX_TABLES
from garage_lite.core.disk.lsm import repair
from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
from garage_lite.core.lsm.manifest import FORMAT, decode_manifest
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.server.doctor import OfflineNode, examine_node
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.sources.source import stopped_node
from tests.services.backup.round_trip import OBJECTS, first_block, simulated
from tests.services.backup.world import BLOCK_BYTES, LOCATION, SimHost, content, ignore

DATA, METALOG = "/node/data", "/node/meta/metalog"
BLOCK = first_block(OBJECTS["a"])


def doctor(host, *, mend=False, verify=False):
    directories = host.config().data_dir
    node = OfflineNode(host.files, host.clock, host.entropy, "/node/meta", directories, verify)
    return examine_node(node, mend)


def damage(result):
    return {(f.check, f.where) for f in result.findings.reported if f.severity.value == "damage"}


async def stored(without=()):
    """Return a stopped node that has lost the rows of some tables, and the location of BLOCK."""
    host = SimHost()
    async with host.running() as running:
        await running.put(**OBJECTS)
        at = running.node.storage.blocks.store.files.index.location(BLOCK)
    async with host.running() as running:
        await running.node.workers.stop()  # Compaction would index the blocks again.
        for table in without:
            start = local_row(table, b"")
            await running.node.metadata.drop_range(start, after_prefix(start))
    return host, at


def read_offline(host):
    rows = ReadableRows(host.files, METALOG, SUFFIX_BYTES)
    try:
        return ReadOnlyBlocks(host.files, [DATA], rows.get).get(BLOCK).content
    finally:
        rows.close()


@pytest.mark.parametrize(
    ("tables", "is_sound"),
    [
        (INDEX_TABLES, True),
        ((Table.BLOCK_LOCATION, Table.PACK_RECORD), False),
        ((Table.PACK_RECORD,), False),
    ],
)
@simulated
async def test_a_lost_index_is_rebuilt_from_the_packs(tables, is_sound, monkeypatch):
    monkeypatch.setattr(repair, "_RUN_ROWS", 4)
    host, _ = await stored(without=tables)
    before = host.contents("/node")
    found = doctor(host)
    assert found.findings.sound == is_sound
    assert {check for check, _ in damage(found)} <= {"pack index"}
    assert read_offline(host) == OBJECTS["a"][:BLOCK_BYTES]
    assert host.contents("/node") == before
    assert doctor(host, mend=True).repairs
    assert all(before[path] == data for path, data in host.contents(DATA).items())
    after = doctor(host, mend=True, verify=True)
    assert after.findings.sound and not after.repairs
    assert not any(check == "pack index" for check, _ in after.findings.counts)
    assert await host.objects() == OBJECTS


@pytest.mark.tier("medium")
@simulated
async def test_a_power_cut_during_a_rebuild_loses_nothing():
    host, _ = await stored(without=INDEX_TABLES)
    host = SimHost(host.files.copy())
    doctor(host, mend=True)
    for point in range(len(host.files.journal) + 1):
        other = SimHost(host.files.crash(random.Random(point), point=point), seed=point + 1)
        assert not damage(doctor(other))
        assert await other.objects() == OBJECTS


@simulated
async def test_a_corrupt_record_costs_only_its_object():
    host, at = await stored()
    path = pack_path(DATA, at.pack)
    host.files.rot(path, at.start + 9)
    assert damage(doctor(host, mend=True, verify=True)) == {
        ("block file", path),
        ("block", "photos/a"),
    }
    assert damage(doctor(host)) == {("block", "photos/a")}


@simulated
async def test_a_damaged_header_and_a_torn_tail_cost_nothing():
    host, at = await stored()
    path = pack_path(DATA, at.pack)
    host.write(path, host.read(path) + host.read(path)[:100])
    host.files.rot(path, at.offset + 30)
    found = doctor(host, mend=True, verify=True)
    assert found.findings.sound and found.findings.counts["pack header", "note"] == 1
    assert await host.objects() == OBJECTS


@simulated
async def test_a_deleted_record_is_noticed_without_verifying_all_blocks():
    host, at = await stored()
    path = pack_path(DATA, at.pack)
    pack = host.read(path)
    host.write(path, pack[: at.offset] + bytes(at.end - at.offset) + pack[at.end :])
    assert ("block", "photos/a") in damage(doctor(host))


@simulated
async def test_a_stopped_node_without_an_index_is_backed_up_whole():
    host, _ = await stored(without=INDEX_TABLES)
    async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
        assert (await create(host, source, LOCATION, ignore)).generation.is_complete
    other = host.new_machine()
    await other.restore()
    assert await other.objects() == OBJECTS


@pytest.mark.tier("medium")
@simulated
async def test_a_restore_writes_packs_with_few_syncs_and_no_old_rows():
    host = SimHost()
    async with host.running() as running:
        await running.put(large=content(5, 300))
        await running.back_up()
    other, syncs = host.new_machine(), []
    other.files.fail_if(lambda call, path: syncs.append((call, path)) or 0)
    await other.restore()
    assert sum(call == "sync" and path.endswith(".pack") for call, path in syncs) == 2
    assert decode_manifest(other.read(f"{METALOG}/manifest")).format == FORMAT
    found = doctor(other, verify=True)
    assert found.facts["packedBlocks"] == found.facts["blockFiles"] == 300
    assert found.findings.sound and ("pack index", "note") not in found.findings.counts
