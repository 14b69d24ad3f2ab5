"""Tests that `doctor` tells a replica that is behind from a damaged one, on simulated nodes."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.cli.local import doctor as command
from garage_lite.core.findings import Severity
from garage_lite.core.model.rowkeys import Table
from tests.durability.damage_world import (
    DATA,
    METALOG,
    REDUNDANT_FILES,
    Machine,
    Site,
    Writer,
    matching,
    stored_on,
)
from tests.sim.harness.loop import run

pytestmark = pytest.mark.tier("simulated-disks")

THREE_COPIES, ONE_COPY, SINGLE = (3, 3), (3, 1), (1, 1)
PACK_TABLES = (Table.BLOCK_LOCATION, Table.PACK_RECORD, Table.PACK_STATE, Table.PACK_GARBAGE)
ABSENT = {
    "pages": ((Table.PAGE,), "object"),
    "part lists": ((Table.PART_LIST,), "object"),
    "inline data": ((Table.INLINE,), "object"),
    "references": ((Table.BLOCK_REF,), "reference"),
    "blocks": (PACK_TABLES, "block"),
}
"""For each thing that a replica may lack, the tables without which it does, and the check."""


def simulate(test, layout=THREE_COPIES):
    size, copies = layout
    stored = stored_on(size, copies, few=True)

    async def main():
        site = Site(size, 1, stored, copies)
        await test(site)
        await site.stop()

    run(main())


async def remove_rows(machine, *tables):
    """Leave the machine stopped, with intact files that have no row of these tables."""

    async def remove(node):
        for table in tables:
            await node.metadata.drop_range(bytes((table,)), bytes((table + 1,)))

    if Table.BLOCK_LOCATION in tables:
        remove_packs(machine)
    await machine.start()
    await machine.run(remove)
    await machine.stop()


def remove_packs(machine):
    for path in matching(machine.files, rf"{DATA}/packs/.*\.pack"):
        machine.files.remove(path)


def checks(result, severity):
    return {check for check, kind in result.findings.counts if kind == severity.value}


@pytest.mark.parametrize("what", ABSENT)
@pytest.mark.parametrize("layout", [THREE_COPIES, ONE_COPY, SINGLE], ids=str)
def test_what_is_absent_is_damage_only_without_other_copies(layout, what):
    tables, check = ABSENT[what]

    async def test(site):
        for machine in site.nodes:  # With one copy, any of them may be the one that has the rows.
            await remove_rows(machine, *tables)
        results = [machine.doctor(repair=False, verify=True) for machine in site.nodes]
        behind, damaged = (
            set().union(*(checks(result, severity) for result in results))
            for severity in (Severity.BEHIND, Severity.DAMAGE)
        )
        if layout == THREE_COPIES:
            assert behind == {check} and not damaged
        else:
            assert check in damaged and not behind

    simulate(test, layout)


@pytest.mark.parametrize("what", ["pages", "part lists", "references", "blocks"])
def test_a_repair_records_no_loss_and_the_replica_catches_up(what, capsys):
    async def test(site):
        await remove_rows(site.first, *ABSENT[what][0])
        result = site.first.doctor(repair=True)
        assert result.findings.sound and result.findings.is_behind
        assert not (result.has_lost_data or result.open_losses or result.unreadable)
        command._print(result, repaired=True, verified=False)
        await site.start_others()
        await site.start_as_advised()
        await site.pass_time((660,))
        assert not await site.first.troubles()
        await site.stop()
        assert not checks(site.first.doctor(repair=False), Severity.BEHIND)

    simulate(test)
    shown = capsys.readouterr().out
    assert "not caught up: " in shown and "but this copy is incomplete" in shown
    assert "cannot see whether the other nodes have" in shown and "damage" not in shown


def test_a_replica_is_sound_at_every_moment_of_catching_up():
    """It has missed writes of every kind. The doctor checks a copy of its disk after each step."""

    async def test(site):
        late, writer = site.first, site.nodes[1]

        async def write(node):
            client = Writer(site, node)
            async with client.uploading("plain", "missed parts"):
                await client.add("missed", 2)
            await node.objects.delete(client.bucket("plain"), b"block/a/01")

        await site.start_others()
        await asyncio.sleep(40)
        await writer.run(write)
        await late.start()
        behind, position = set(), None
        for _ in range(30_000):
            await asyncio.sleep(0.002)
            if position != (position := late.running.metadata.position):
                copy = Machine(site, late.number)
                copy.files, copy.clock = late.files.copy(), late.clock
                result = copy.doctor(repair=False)
                assert result.findings.sound, result.findings.reported
                behind |= checks(result, Severity.BEHIND)
        assert "block" in behind and not result.findings.is_behind

    simulate(test)


def test_a_block_that_the_index_has_is_damage_when_it_is_gone():
    async def test(site):
        remove_packs(site.first)
        result = site.first.doctor(repair=False)
        assert checks(result, Severity.DAMAGE) == {"block"} and not result.findings.is_behind

    simulate(test)


def test_a_corrupt_block_is_damage_on_a_replica_that_is_behind():
    async def test(site):
        await remove_rows(site.first, Table.PART_LIST)
        pack = matching(site.first.files, rf"{DATA}/packs/.*\.pack")[-1]
        site.first.files.rot(pack, len(site.first.files.disk.file(pack).content) // 2)
        result = site.first.doctor(repair=False, verify=True)
        assert "block file" in checks(result, Severity.DAMAGE) and result.findings.is_behind

    simulate(test)


def test_wrong_counters_are_damage_because_each_replica_counts_its_own_rows():
    async def test(site):
        await remove_rows(site.first, Table.COUNTER)
        assert checks(site.first.doctor(repair=False), Severity.DAMAGE) == {"counter"}

    simulate(test)


def test_a_replica_without_catalog_rows_is_not_damaged():
    async def test(site):
        await remove_rows(site.first, Table.BUCKET, Table.ALIAS, Table.KEY, Table.SETTING)
        assert site.first.doctor(repair=False).findings.sound

    simulate(test)


def test_nothing_counts_as_behind_once_damage_has_cost_rows():
    async def test(site):
        await remove_rows(site.first, Table.BLOCK_REF)
        files = site.first.files
        for path in matching(files, REDUNDANT_FILES):
            files.remove(path)
        files.rot(matching(files, rf"{METALOG}/segment-[0-9a-f]+")[0], 8)
        result = site.first.doctor(repair=False)
        assert "reference" in checks(result, Severity.DAMAGE) and not result.findings.is_behind

    simulate(test)
