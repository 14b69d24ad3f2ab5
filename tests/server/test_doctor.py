"""Tests `doctor --repair` on whole simulated nodes, with damage that no parity can repair."""

from __future__ import annotations

import random
import re
from collections.abc import Iterator

import pytest

from garage_lite.core.block.resync import deletion_rows
from garage_lite.core.disk.losses import read_losses
from garage_lite.core.errors import StorageFailed
from garage_lite.core.health.losses import unaccepted
from garage_lite.core.lsm.doctor import FoundBlock, block_at
from garage_lite.core.model.rowkeys import Table, block_of, object_name_of
from garage_lite.node import Node
from garage_lite.server.doctor import DoctorResult
from tests.durability.damage_world import (
    META,
    METALOG,
    REDUNDANT_FILES,
    Site,
    matching,
    stored_on,
)
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run


def data_blocks(files: SimFiles) -> Iterator[tuple[str, FoundBlock]]:
    for path in matching(files, rf"{METALOG}/segment-[0-9a-f]+"):
        view, offset = memoryview(bytes(files.disk.file(path).content)), 0
        while block := block_at(view, offset):
            if not isinstance(block.values, bytes):
                yield path, block
            offset = block.end


def lose(files: SimFiles, path: str, block: FoundBlock) -> None:
    for redundant in matching(files, REDUNDANT_FILES):
        files.remove(redundant)
    files.rot(path, block.offset + 8)


def lose_rows_of(files: SimFiles, table: Table) -> FoundBlock:
    """Damage a block of an SSTable that lies among the live rows of one table."""
    blocks = list(data_blocks(stored_on(1).disks[0]))
    for (_, before), (path, block), (_, after) in zip(blocks, blocks[1:], blocks[2:], strict=False):
        if before.keys[-1][0] == after.keys[0][0] == table and any(block.values):
            lose(files, path, block)
            return block
    raise AssertionError(f"no block has only rows of {table.name}")


def simulate(test, size: int = 1, copies: int | None = None) -> None:
    stored = stored_on(size, copies)

    async def main() -> None:
        site = Site(size, 1, stored)
        await test(site)
        await site.stop()

    run(main())


async def lasting(site: Site) -> set:
    """Start the node, and return the objects that are readable after every delay."""
    await site.start_as_advised()
    await site.follow_troubles()
    await site.pass_time()
    return await site.readable()


def test_lost_references_cost_nothing() -> None:
    async def test(site: Site) -> None:
        lose_rows_of(site.first.files, Table.BLOCK_REF)
        result = site.first.doctor(repair=True)
        assert "reference" in result.damaged_checks and not result.has_lost_data
        assert not result.open_losses and site.first.doctor(repair=False).findings.sound
        assert await lasting(site) == set(site.stored.objects)

    simulate(test)


def test_lost_objects_are_recorded_with_their_range_and_keep_their_blocks() -> None:
    async def test(site: Site) -> None:
        machine, intact = site.first, site.clone()
        await lasting(intact)
        await intact.stop()
        blocks = intact.first.doctor(repair=False).facts["blockFiles"]
        block = lose_rows_of(machine.files, Table.OBJECT)
        assert machine.doctor(repair=True).has_lost_data
        loss = unaccepted(read_losses(machine.files, META))
        (bounds,) = filter(
            None, (re.match("objects from (.+) up to (.+) may", x) for x in loss.details)
        )
        first, last = (name.partition("/")[2].encode() for name in bounds.groups())
        assert first <= object_name_of(block.keys[0]) and object_name_of(block.keys[-1]) <= last
        assert await lasting(site) < set(site.stored.objects) and await machine.troubles()
        await machine.stop()
        again = machine.doctor(repair=True)
        assert again.facts["blockFiles"] >= blocks and again.open_losses

    simulate(test)


@pytest.mark.tier("slow")
def test_objects_that_are_listed_but_unreadable_are_named() -> None:
    async def test(site: Site) -> None:
        lose_rows_of(site.first.files, Table.INLINE)
        site.first.doctor(repair=True)
        loss = unaccepted(read_losses(site.first.files, META))
        lost = set(site.stored.objects) - await lasting(site)
        assert lost and loss.object_count == len(loss.objects)
        assert {name.partition("/")[2].encode() for name in loss.objects} == {n.key for n in lost}

    simulate(test)


async def repair_like_release_ee5fa55e(site: Site) -> None:
    """Leave objects without references, their blocks queued, and a quarantined file."""

    async def forget_references(node: Node) -> None:
        start, end = bytes((Table.BLOCK_REF,)), bytes((Table.BLOCK_REF + 1,))
        blocks = {block_of(key) for keys, _ in node.metadata.scan(start, end) for key in keys}
        await node.metadata.drop_range(start, end)
        now_us = node.platform.clock.now_us()
        await node.storage.blocks.store.write([r for b in blocks for r in deletion_rows(b, now_us)])

    await site.first.start()
    await site.first.run(forget_references)
    await site.first.stop()
    site.first.host.write(f"{METALOG}/damaged/segment-0000000000000001.damaged", b"?")


@pytest.mark.parametrize("with_doctor", [False, True])
def test_what_an_older_doctor_has_left_is_healed(with_doctor: bool) -> None:
    async def test(site: Site) -> None:
        await repair_like_release_ee5fa55e(site)
        site.first.clock.skew_us += 3600 * 10**6
        if with_doctor:
            assert not site.first.doctor(repair=True).has_lost_data
            assert site.first.doctor(repair=False).findings.sound
        assert await lasting(site) == set(site.stored.objects)
        assert not await site.first.troubles()

    simulate(test)


def test_references_of_objects_on_other_nodes_are_restored() -> None:
    async def test(site: Site) -> None:
        await site.start_others()
        await repair_like_release_ee5fa55e(site)
        await site.first.start()
        await site.pass_time()
        assert await site.readable() == set(site.stored.objects)

    simulate(test, size=2, copies=1)


def metadata_files(files: SimFiles) -> dict[str, bytes]:
    return {p: bytes(files.disk.file(p).content) for p in matching(files, f"{METALOG}/[^/]+")}


@pytest.mark.tier("slow")
def test_a_repair_on_a_full_disk_leaves_the_metadata_as_it_was() -> None:
    async def test(site: Site) -> None:
        files = site.first.files
        lose_rows_of(files, Table.BLOCK_REF)
        before, failures = metadata_files(files), 0
        for room in range(0, 1 << 20, 4096):
            files.capacity = files.used_bytes() + room
            try:
                site.first.doctor(repair=True)
                break
            except StorageFailed as error:
                assert "Free some space" in error.message and metadata_files(files) == before
                failures += 1
        files.capacity = 1 << 40
        assert failures > 5 and await lasting(site) == set(site.stored.objects)

    simulate(test)


@pytest.mark.tier("simulated-disks")
def test_a_repair_can_be_interrupted_anywhere() -> None:
    async def test(site: Site) -> None:
        machine = site.first
        lose_rows_of(machine.files, Table.OBJECT)
        lose_rows_of(machine.files, Table.BLOCK_REF)
        machine.files = files = machine.files.crash(random.Random(0), 1.0)
        expected = machine.doctor(repair=True).facts["rows"]["object"]
        for crash in files.crashes(0, variants=0):
            machine.files = crash.files
            machine.doctor(repair=True)
            result = machine.doctor(repair=False)
            assert result.findings.sound and result.open_losses, crash.kind
            assert result.facts["rows"]["object"] == expected, crash.kind

    simulate(test)


def is_reported(key: str, result: DoctorResult) -> bool:
    """Return whether a key is named, or may lie in a range that is given."""
    for line in result.lost:
        if found := re.fullmatch(
            r"objects(?: from (.+?)/(.+?))?(?: up to (.+?)/(.+?))? may.*", line
        ):
            one, first, other, last = found.groups()
            if one != other or not one or first <= key <= last:
                return True
    return any(name.partition("/")[2] == key for name in result.unreadable)


@pytest.mark.tier("simulated-disks")
def test_every_block_of_every_sstable_can_be_lost() -> None:
    for path, block in data_blocks(stored_on(1).disks[0]):

        async def test(site: Site, path: str = path, block: FoundBlock = block) -> None:
            machine, where = site.first, f"{path} at byte {block.offset}"
            lose(machine.files, path, block)
            damaged = bytes(machine.files.disk.file(path).content)
            result = machine.doctor(repair=True)
            after = machine.host.contents("/node")
            assert damaged in after.values(), "the damaged file is kept"
            again = machine.doctor(repair=True)
            assert not again.repairs and machine.host.contents("/node") == after, where
            assert again.open_losses == result.open_losses, where
            await site.start_as_advised()
            await site.follow_troubles()
            readable = await site.readable()
            assert result.open_losses or readable == set(site.stored.objects), where
            for name in set(site.stored.objects) - readable:
                assert is_reported(name.key.decode(), result), (where, name)
            assert machine.running.storage.keyring.records(), where
            await site.pass_time()
            assert await site.readable() >= readable, where
            if not result.has_lost_data:
                assert await site.finish_upload(), where

        simulate(test)


def test_a_rebuilt_manifest_is_not_older_metadata() -> None:
    async def test(site: Site) -> None:
        files = site.first.files
        for path in matching(files, rf"{METALOG}/manifest.*"):
            files.remove(path)
        site.first.doctor(repair=True)
        await site.start_as_advised()
        assert [loss.kind.value for loss in read_losses(files, META)] == ["rows_lost"]

    simulate(test)
