"""The last complete backup outlasts every loss of the node, until the owner accepts that loss."""

import asyncio

import pytest

from garage_lite.console_files import SETUP_NAME
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.model.rowkeys import Table, after_prefix, block_refs_prefix, in_bucket
from garage_lite.core.tasks import in_background
from garage_lite.services.backup import due
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.history import UNREADABLE_ADVICE
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST
from garage_lite.services.backup.restore.destination import Destination
from garage_lite.services.backup.restore.run import restore
from garage_lite.services.backup.sources.source import stopped_node
from garage_lite.services.friends.hosting import prepare_bucket
from tests.services.backup.round_trip import OBJECTS, backed_up, first_block, restored, simulated
from tests.services.backup.world import (
    CONFIG_FILE,
    FOLDER,
    LOCATION,
    LOG_FILE_BYTES,
    SimHost,
    content,
    ignore,
    located,
)

NEW = {"new": content(9)}
either_state = pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])


async def back_up(host, is_running, path=FOLDER):
    """Keep as few generations as possible, so that only the rules of losses keep others."""
    await asyncio.sleep(1)
    if is_running:
        async with host.running() as node:
            return await node.back_up(path=path, retention=ONLY_THE_LAST)
    async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
        return await create(host, source, located(path), ignore, retention=ONLY_THE_LAST)


async def start_and_put(host, **objects):
    async with host.running() as node:
        await node.put(**objects)


async def accept(host):
    async with host.running() as node:
        assert await node.node.workers.losses.accept(set(LossKind))


async def lose_an_object(host, kind=LossKind.ROWS_LOST):
    async with host.running() as node:
        await node.delete("b")
        await node.node.losses.record(Loss(kind, 1, ("a detail",), is_final=True))


async def check_kept_until_accepted(host, is_running, expected):
    await start_and_put(host, **NEW)
    for _ in range(2):
        (problem,) = (await back_up(host, is_running)).generation.problems
        assert "garage-lite loss accept" in problem
        assert (await host.verify()).problems == [problem]
        assert await restored(host, last_complete=True) == expected
    current = await host.objects()
    assert await restored(host, partial=True) == current and "new" in current
    await accept(host)
    assert len((await back_up(host, is_running)).root.generations) == 1
    assert await restored(host) == current


@either_state
@pytest.mark.parametrize("kind", [LossKind.ROWS_LOST, LossKind.DAMAGED_WAL])
@simulated
async def test_a_recorded_loss(kind, is_running):
    host = await backed_up()
    await lose_an_object(host, kind)
    await check_kept_until_accepted(host, is_running, OBJECTS)


@simulated
async def test_a_repair_without_loss_holds_nothing_back():
    host = await backed_up()
    await lose_an_object(host, LossKind.REPAIRED)
    assert (await back_up(host, True)).generation.is_complete


async def gone_back_to_a_snapshot():
    host = SimHost()
    async with host.running() as node:
        await node.put(a=OBJECTS["a"])
        snapshot = host.contents(await node.node.metadata.snapshot("earlier", "/node"))
        await node.put(**{key: body for key, body in OBJECTS.items() if key != "a"})
        await node.back_up()
    for path in host.contents("/node/meta/metalog"):
        host.files.remove(path)
    for path, data in snapshot.items():
        host.write(f"/node/meta/metalog/{path.rpartition('/')[2]}", data)
    return host


@either_state
@simulated
async def test_an_older_snapshot(is_running):
    host = await gone_back_to_a_snapshot()
    assert not (await back_up(host, is_running, "/usb/other")).generation.is_complete
    assert not (await back_up(host, is_running)).generation.is_complete
    await check_kept_until_accepted(host, is_running, OBJECTS)


@simulated
async def test_a_loss_that_is_accepted_before_the_next_run_is_not_raised_again():
    host = await gone_back_to_a_snapshot()
    await accept(host)
    assert (await back_up(host, True)).generation.is_complete


@either_state
@simulated
async def test_an_older_backup_although_the_node_has_written_much_since(is_running):
    host = await backed_up()
    await start_and_put(host, later=content(5))
    await back_up(host, is_running, "/usb/newer")
    other = host.new_machine()
    await other.restore()
    await start_and_put(other, **{f"filler{number}": b"x" for number in range(50)})
    assert (await back_up(other, is_running)).generation.is_complete
    for path in other.contents(FOLDER):
        other.files.remove(path)
    for path, data in other.contents("/usb/newer").items():
        other.write(path.replace("/usb/newer", FOLDER), data)
    await check_kept_until_accepted(other, is_running, {**OBJECTS, "later": content(5)})


@simulated
async def test_restoring_the_incomplete_backup_brings_its_loss_along():
    host = await backed_up()
    await lose_an_object(host)
    await back_up(host, True)
    other = host.new_machine()
    await other.restore(partial=True)
    await check_kept_until_accepted(other, True, OBJECTS)


@simulated
async def test_restoring_the_complete_backup_does_not_cost_the_newer_incomplete_one():
    host = await backed_up()
    await lose_an_object(host)
    await start_and_put(host, **NEW)
    await back_up(host, True)
    other = host.new_machine()
    await other.restore(last_complete=True)
    before = other.contents(FOLDER)
    for is_running in (False, True):
        with pytest.raises(BackupFailed, match=r"left unchanged.*loss accept"):
            await back_up(other, is_running)
    assert other.contents(FOLDER) == before
    await accept(other)
    assert (await back_up(other, True)).generation.is_complete


@simulated
async def test_a_complete_backup_that_cannot_be_read_for_a_while_is_kept():
    host = await backed_up()
    piece = await host.pack_of(bytes.fromhex((await host.root()).generations[0].manifest[0]))
    await lose_an_object(host)
    await start_and_put(host, **NEW)
    host.files.rename(piece, "/usb/unreadable")
    await back_up(host, True)
    host.files.rename("/usb/unreadable", piece)
    assert await restored(host, last_complete=True) == OBJECTS


@simulated
async def test_an_object_without_its_block_references_is_backed_up_whole():
    host = SimHost()
    async with host.running() as node:
        await node.put(**OBJECTS)
        references = block_refs_prefix(first_block(OBJECTS["b"]))
        await node.node.metadata.drop_range(references, after_prefix(references))
        assert (await node.back_up()).generation.is_complete
    assert await restored(host) == OBJECTS


@pytest.mark.parametrize(
    ("table", "problem"),
    [
        (Table.PAGE, "Incomplete object: photos/a (its list of blocks ends at byte 0)"),
        (Table.OBJECT, "Metadata rows that can't be decoded: 1"),
        (Table.ALIAS, "Metadata rows that can't be decoded: 1"),
    ],
)
@simulated
async def test_a_malformed_row_is_left_out_and_reported(table, problem):
    host = SimHost()
    async with host.running() as node:
        await node.put(a=content(1, 1))
        async with node.service.source() as source:
            read = source.rows

            async def rows(start, end):
                page = await read(start, end)
                spoiled = [(key, b"\xc1" if key[0] == table else row) for key, row in page.rows]
                return page._replace(rows=spoiled)

            source.rows = rows
            assert (await create(host, source, LOCATION, ignore)).generation.problems[0] == problem
    assert (await host.verify()).damage.count == 0


@simulated
async def test_blocks_are_read_in_the_order_of_their_pack():
    host, bodies, asked = SimHost(), [content(seed, 1) for seed in range(40)], []
    async with host.running() as node:
        for number, body in enumerate(bodies):
            await node.put(**{str(number): body})
        await node.put(**{"0": bodies[0]})  # Its version is now the newest, but its block stays.
        async with node.service.source() as source:
            read = source.blocks
            source.blocks = lambda blocks: asked.extend(blocks) or read(blocks)
            await create(host, source, LOCATION, ignore)
    assert asked == [first_block(body) for body in bodies]


@pytest.mark.parametrize("remedy", ["upload", "delete"])
@simulated
async def test_an_unreadable_object_is_named_with_a_remedy_that_works(remedy):
    host = SimHost()
    async with host.running() as node:
        await node.put(small=b"inline")
        await node.back_up()
        rows = in_bucket(Table.INLINE, (await node.bucket()).id)
        await node.node.metadata.drop_range(rows, after_prefix(rows))
        assert (await node.back_up()).generation.problems == [
            "Incomplete object: photos/small (its content is missing)",
            UNREADABLE_ADVICE,
        ]
        await (node.put(small=b"inline") if remedy == "upload" else node.delete("small"))
        assert len((await node.back_up(retention=ONLY_THE_LAST)).root.generations) == 1


@pytest.mark.parametrize("is_appliance", [False, True])
@simulated
async def test_a_rescue_copy_changes_nothing_of_the_node_that_is_set_up(is_appliance):
    host = SimHost()
    if is_appliance:
        host.write(f"/node/meta/{SETUP_NAME}", b"{}")
        host.write(f"/node/{SETUP_NAME}", b"{}")
    await start_and_put(host, **OBJECTS)
    await back_up(host, True)
    before = host.contents()
    wanted = Destination(CONFIG_FILE, "/rescue", may_leave_config=True)
    done = await restore(host, LOCATION, wanted, ignore, log_file_bytes=LOG_FILE_BYTES)
    assert done.plan.start_command == "garage-lite -c /rescue/garage.toml server"
    assert host.contents() == before | host.contents("/rescue")
    with pytest.raises(BackupFailed, match="already hold"):
        await restore(host, LOCATION, wanted, ignore)


@simulated
async def test_the_node_reports_damage_that_the_command_has_found():
    host = await backed_up()
    async with host.running() as node, in_background(node.service.run_schedule()):
        await node.service.set_schedule(FOLDER, 86_400, False)
        await asyncio.sleep(60)
        await host.damage(first_block(OBJECTS["b"]))
        assert (await host.verify()).damage.count == 1
        await asyncio.sleep(11)
        assert "found damage" in node.service.record.schedule.failure.message
        await asyncio.sleep(3700)
        assert node.service.record.schedule.failure is None
        assert (await host.verify()).damage.count == 0


@simulated
async def test_a_lost_node_key_is_named_and_comes_back_from_the_backup():
    host = await backed_up()
    host.files.remove("/node/meta/node_key")
    with pytest.raises(BackupFailed, match="node_key was lost or replaced"):
        await back_up(host, True)
    wanted = Destination(CONFIG_FILE, "/rescue", may_leave_config=True)
    await restore(host, LOCATION, wanted, ignore, log_file_bytes=LOG_FILE_BYTES)
    for name in ("node_key", "node_key.pub"):
        host.write(f"/node/meta/{name}", host.read(f"/rescue/meta/{name}"))
    assert (await back_up(host, True)).generation.is_complete
    assert await host.objects() == OBJECTS


@pytest.mark.tier("slow")
@simulated
async def test_incomplete_runs_are_soon_not_retried_until_the_loss_is_accepted(monkeypatch):
    monkeypatch.setattr(due, "RETRY_SECONDS", 60)
    host = await backed_up()
    await lose_an_object(host)
    async with host.running() as node, in_background(node.service.run_schedule()):
        await node.service.set_schedule(FOLDER, 86_400, False)
        node.service.run_now()
        await asyncio.sleep(1200)
        assert node.service.record.find(FOLDER).incomplete_runs == 3
        await node.node.workers.losses.accept(set(LossKind))
        await asyncio.sleep(120)
        assert node.service.record.find(FOLDER).failure is None


@either_state
@pytest.mark.parametrize(
    ("names", "count", "is_complete"),
    [
        (["friend-anna/lock"], 1, True),
        (["friend-anna/lock"], 2, False),
        (["friend-anna/lock", "photos/a"], 2, False),
        ([], 0, False),
    ],
    ids=["only a friend's", "not all named", "also own", "unknown"],
)
@simulated
async def test_blocks_that_only_a_friend_misses_leave_the_hosts_backup_complete(
    is_running, names, count, is_complete
):
    host = SimHost()
    async with host.running() as node:
        await node.put(**NEW)
        await prepare_bucket(node.node, "anna", 10**7)
        await node.node.workers.stop()  # They would find that no block is missing.
        await node.node.losses.record(Loss(LossKind.MISSING_BLOCKS, 1, (), (*names,), count, True))
        created = await node.back_up() if is_running else None
    created = created or await back_up(host, False)
    assert created.generation.is_complete == is_complete
