"""Tests that `doctor` tells a replica that is behind from a damaged one, on simulated nodes."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.cli.local import doctor as command
from garage_lite.core.block.pack_index import INDEX_TABLES
from garage_lite.core.block.resync import ARRIVAL_US
from garage_lite.core.disk.losses import record_loss
from garage_lite.core.findings import Severity
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.net.rpc.identity import SECRET_NAME
from garage_lite.core.workers.block.resync import ResyncQueue
from tests.durability.damage_world import (
    DATA,
    META,
    METALOG,
    REDUNDANT_FILES,
    Machine,
    Site,
    Writer,
    matching,
    stored_on,
)
from tests.services.backup.world import CONFIG_FILE
from tests.sim.harness.loop import run

pytestmark = pytest.mark.tier("simulated-disks")

THREE_COPIES, ONE_COPY, SINGLE = (3, 3), (3, 1), (1, 1)
PACK_TABLES = (*INDEX_TABLES, Table.LOST_BLOCK)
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
        if Table.BLOCK_LOCATION in tables:  # as if the references had just arrived
            async for block in node.workers.store.referenced():
                await node.workers.store.queue_resync(block, ARRIVAL_US)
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


async def run_alone(machine, seconds=30):
    await machine.start()
    await asyncio.sleep(seconds)
    await machine.stop()


def verdict(machine, *, repair=False):
    """Return the checks of the rows that found damage, and those that found the node behind."""
    result = machine.doctor(repair=repair, verify=True)
    return checks(result, Severity.DAMAGE) - {"block file"}, checks(result, Severity.BEHIND)


def stored_rows(machine, table):
    return machine.doctor(repair=False).facts["rows"].get(f"{table:#04x}", 0)


LOST, BEHIND, SOUND = ({"block"}, set()), (set(), {"block"}), (set(), set())


def zero_packs(machine):
    for path in matching(machine.files, rf"{DATA}/packs/.*\.pack"):
        machine.host.write(path, bytes(len(machine.files.disk.file(path).content)))


@pytest.mark.parametrize(("lose", "is_repaired_first"), [(remove_packs, False), (zero_packs, True)])
def test_a_block_that_was_here_is_damage_until_it_is_back(lose, is_repaired_first):
    async def test(site):
        machine = site.first
        lose(machine)
        assert verdict(machine, repair=is_repaired_first) == LOST
        for repair in (False, True, False):
            await run_alone(machine)
            assert verdict(machine, repair=repair) == LOST
        await site.start_others()
        await machine.start()
        await site.pass_time((660, 660))
        await site.stop()
        assert verdict(machine) == SOUND and not stored_rows(machine, Table.LOST_BLOCK)

    simulate(test)


def test_a_vanished_block_without_an_index_row_stays_damage():
    """Single block files have no index."""

    async def test(site):
        await remove_rows(site.first, *PACK_TABLES, Table.RESYNC, Table.RESYNC_DUE)
        assert verdict(site.first) == LOST
        await run_alone(site.first)
        assert stored_rows(site.first, Table.RESYNC) and verdict(site.first) == LOST

    simulate(test)


def test_a_block_that_never_arrived_is_damage_once_no_node_has_it():
    async def test(site):
        for machine in site.nodes:
            await remove_rows(machine, *PACK_TABLES)
        await run_alone(site.first)
        assert verdict(site.first) == BEHIND  # The fetches failed only for lack of a connection.
        await site.start_others()
        await site.first.start()
        await site.pass_time((660,))
        await site.stop()
        assert verdict(site.first) == LOST
        await site.first.start()
        await site.accept_losses()
        await site.stop()
        assert not site.first.doctor(repair=False).open_losses and verdict(site.first) == LOST
        await remove_rows(site.first, Table.LOST_BLOCK)  # Version 0.2.0 does not write them.
        assert verdict(site.first) == LOST

    simulate(test)


def test_a_node_with_an_open_loss_is_neither_behind_nor_called_sound(capsys):
    async def test(site):
        loss = Loss(LossKind.MISSING_BLOCKS, 1, ("4 blocks missing or corrupt",))
        await remove_rows(site.first, *PACK_TABLES)
        for machine, expected in zip(site.nodes, (LOST, SOUND), strict=False):
            record_loss(machine.files, META, loss, ())
            assert verdict(machine) == expected
            command._print(machine.doctor(repair=False), repaired=False, verified=False)

    simulate(test)
    shown = capsys.readouterr().out
    assert "has recorded a loss" in shown and "Sound" not in shown and "normal" not in shown


@pytest.mark.parametrize("keeps_old", [True, False])
def test_a_new_node_is_behind_while_the_only_copies_move_to_it(keeps_old, monkeypatch):
    async def no_step(queue):
        return 0

    async def test(site):
        new = Machine(site, 1)
        site.nodes.append(new)
        new.clock.skew_us = site.first.clock.skew_us
        new.host.write(CONFIG_FILE, site.stored.read(CONFIG_FILE))
        new.host.write(f"{META}/{SECRET_NAME}", new.key.secret)
        await site.first.start()
        await new.start()
        await site.spread_layout()
        await asyncio.sleep(40)
        with monkeypatch.context() as patch:
            patch.setattr(ResyncQueue, "step", no_step)
            await site.change_layout(0, (0, 1) if keeps_old else (1,))
            await site.until(lambda: new.running.layout.history.floor == 2, 600)
            await site.stop()
        assert verdict(new) == BEHIND
        await run_alone(new)
        assert verdict(new, repair=True) == BEHIND
        await site.first.start()
        await new.start()
        await site.pass_time((660, 660))
        await site.stop()
        assert verdict(new) == SOUND
        remove_packs(new)
        assert verdict(new) == LOST
        await run_alone(new)
        assert verdict(new) == LOST

    simulate(test, SINGLE)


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
