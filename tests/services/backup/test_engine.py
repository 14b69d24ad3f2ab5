"""Backups of a single node on a simulated disk."""

import asyncio
import errno

import pytest

from garage_lite.core.errors import DataDirError, InvalidArgument
from garage_lite.core.health.losses import ACCEPTED_STATE, LossKind
from garage_lite.core.layout.roles import NodeRole
from garage_lite.core.model.guests import GUEST_TAG
from garage_lite.core.store.k2v.service import Insert
from garage_lite.core.store.objects.requests import PutRequest
from garage_lite.core.tasks import in_background
from garage_lite.core.workers.block import snapshot_hold
from garage_lite.server.doctor import OfflineNode, examine_node
from garage_lite.services.backup.create import staging
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.history import UNREADABLE_ADVICE, NodeHistory, Saved
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import describe
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY
from garage_lite.services.backup.sources import source as source_module
from garage_lite.services.backup.sources.source import stopped_node
from tests.services.backup.round_trip import OBJECTS, backed_up, first_block, restored, simulated
from tests.services.backup.world import (
    BLOCK_BYTES,
    CONFIG,
    CONFIG_FILE,
    FOLDER,
    LOCATION,
    SimHost,
    content,
    ignore,
)
from tests.support.objects import Bytes

HOUR = 3600
PAST_DELETION = 700
"""Seconds after which a block that nothing holds has been deleted."""


def packed_bytes(host):
    """Metadata counts once."""
    files = host.contents(f"{FOLDER}/{pack.PACKS}").values()
    return sum(len(f) / (1 + (pack.contents_at_end(f)[0] == pack.Kind.METADATA)) for f in files)


def doctor(host):
    config = host.config()
    node = OfflineNode(host.files, host.clock, host.entropy, config.metadata_dir, config.data_dir)
    return examine_node(node, False).findings


@simulated
async def test_a_second_run_copies_and_removes_only_what_changed(monkeypatch):
    monkeypatch.setattr(source_module, "PAGE_ROWS", 2)
    monkeypatch.setattr(staging, "_ROWS_PER_STEP", 2)
    host = await backed_up()
    host.write(f"{FOLDER}/packs/00/notes.txt", b"not ours")
    async with host.running() as node:
        await node.put(a=content(3))
        await node.delete("b")
        created = await node.back_up()
        assert (created.copied_blocks, created.generation.summary.blocks) == (2, 3)
        older = created.root.generations[1].summary
        assert await restored(host, at_ms=older.made_ms) == OBJECTS
        assert packed_bytes(host) > 6 * BLOCK_BYTES
        assert (await node.back_up(retention=ONLY_THE_LAST)).copied_blocks == 0
    assert packed_bytes(host) < 3 * BLOCK_BYTES
    assert host.read(f"{FOLDER}/packs/00/notes.txt") == b"not ours"
    assert await restored(host) == {"a": content(3), "small": b"inline", "text": OBJECTS["text"]}


@simulated
async def test_long_values_are_stored_once_however_their_rows_change():
    host, bodies = SimHost(), {f"{seed}": content(seed)[:3000] for seed in range(20)}
    async with host.running() as node:
        await node.put(**bodies, twin=bodies["0"])
        assert 60_000 < (await node.back_up()).copied_bytes < 70_000
        await node.put(**bodies)
        assert (await node.back_up()).copied_bytes < 10_000
    assert await restored(host) == {**bodies, "twin": bodies["0"]}


@simulated
async def test_an_encrypted_backup_shows_neither_names_nor_content():
    host, location = SimHost(), Location(FOLDER, "a passphrase", encrypt=True)
    objects = {"secret-name": content(1), "small": b"secret content"}
    async with host.running() as node:
        await node.put(**objects)
        await node.back_up(path=location)
    stored = b"".join(host.contents(FOLDER).values())
    assert not any(each in stored for each in (b"secret", b"photos", b"attic", content(1)[:32]))
    assert await restored(host, path=location) == objects


@simulated
async def test_the_bucket_with_the_backup_of_a_friend_is_backed_up_empty():
    host = SimHost()
    async with host.running() as node:
        await node.put(**OBJECTS)
        bucket = (await node.bucket()).id
        await node.node.k2v.insert(bucket, [Insert(b"p", b"s", b"value")])
        await node.node.buckets.configure(bucket, {"tags": [[GUEST_TAG, "00"]]})
        summary = (await node.back_up()).generation.summary
    assert (summary.buckets, summary.objects, summary.blocks) == (1, 0, 0)
    assert await restored(host) == {}


@simulated
async def test_a_destination_that_went_back_is_refused_unless_forced():
    host = await backed_up()
    earlier = host.contents(FOLDER)
    async with host.running() as node:
        await node.back_up()
        for path, data in earlier.items():
            host.write(path, data)
        with pytest.raises(BackupFailed, match="--force"):
            await node.back_up()
        assert (await node.back_up(force=True)).generation.is_complete
        assert (await node.back_up()).generation.is_complete


@simulated
async def test_a_node_that_went_back_in_time_reports_a_loss():
    host = await backed_up()
    twin = host.new_machine()
    await twin.restore()
    async with host.running() as node:
        await node.put(x=b"1111")
        await node.node.metadata.flush()
        await node.back_up()
    for path in twin.contents("/usb"):
        twin.files.remove(path)
    for path, data in host.contents("/usb").items():
        twin.write(path, data)
    async with twin.running() as node:
        await node.put(x=b"2222")
        await node.node.metadata.flush()
        assert "holds a newer backup" in (await node.back_up()).generation.problems[0]
        await node.node.workers.losses.accept(set(LossKind))
        await node.back_up()
    assert await restored(twin) == {**OBJECTS, "x": b"2222"}


@simulated
async def test_a_loss_that_was_accepted_in_the_future_covers_no_later_backup():
    host, future = await backed_up(), b"4000000000000"
    async with host.running() as node:
        await node.node.state.set(ACCEPTED_STATE, future)
        saved = Saved.of((await node.back_up()).generation)
    rolled_back = NodeHistory({ACCEPTED_STATE: future}.get, lambda: 1, tuple)
    assert rolled_back.is_behind("/usb", saved)
    twin = host.new_machine()
    await twin.restore()
    async with twin.running() as node:
        assert not node.node.state.get(ACCEPTED_STATE)


@simulated
async def test_blocks_are_held_for_as_long_as_the_run_takes():
    host = SimHost()
    async with host.running() as node:
        await node.put(**OBJECTS)
        async with node.service.source() as source:
            read = source.rows

            async def slow_read(start, end):
                source.rows = read
                await node.put(a=content(3))
                await node.delete("b")
                await asyncio.sleep(PAST_DELETION)
                return await read(start, end)

            source.rows = slow_read
            await create(host, source, LOCATION, ignore)
        await asyncio.sleep(PAST_DELETION)
        assert not node.node.storage.blocks.store.files.has(first_block(OBJECTS["b"]))
    assert await restored(host) == OBJECTS


@simulated
async def test_an_unfinished_write_may_lack_its_blocks():
    class Stalled(Bytes):
        async def read(self):
            return await super().read() or await asyncio.Event().wait()

    host = SimHost()
    async with host.running() as node:
        request = PutRequest(await node.bucket(), b"k", Stalled(content(5, 3)))
        async with in_background(node.node.objects.put(request)):
            await asyncio.sleep(10)  # until the rows of the blocks so far are committed
            files = node.node.storage.blocks.store.files
            assert files.has(first_block(content(5)))
            await files.delete(first_block(content(5)))
            assert (await node.back_up()).generation.is_complete
    assert await restored(host) == {}


@simulated
async def test_lost_blocks_are_named_and_displace_nothing():
    host = await backed_up()
    async with host.running() as node:
        await node.put(a=content(3))
        for data in (content(3), OBJECTS["b"]):
            await node.node.storage.blocks.store.files.delete(first_block(data))
        good = node.service.record.last_good
        for _ in range(2):
            created = await node.back_up(check_all=True, retention=ONLY_THE_LAST)
        assert node.service.record.last_good == good
        assert created.generation.problems == [
            "Blocks that the node has lost: 1",
            "Incomplete object: photos/a",
            UNREADABLE_ADVICE,
        ]
        with pytest.raises(BackupFailed, match=r"incomplete.*--partial.*--last-complete"):
            await restored(host)
        assert await restored(host, last_complete=True) == OBJECTS
        other = host.new_machine()
        assert (await other.restore(partial=True)).missing_blocks == 1
        assert [f.where for f in doctor(other).reported if f.check == "block"] == ["photos/a"]
        await node.put(a=content(4))
        await asyncio.sleep(PAST_DELETION)
        assert len((await node.back_up(retention=ONLY_THE_LAST)).root.generations) == 1
    assert await restored(host) == {**OBJECTS, "a": content(4)}


@simulated
async def test_damaged_metadata_does_not_displace_a_complete_backup():
    host = await backed_up()
    async with host.running() as node:
        await node.node.metadata.flush()
        segment = next(path for path in host.files.paths() if "/segment-" in path)
        host.files.remove(segment.replace("/segment-", "/parity-"))
        host.files.rot(segment, 20)
        created = await node.back_up()
    assert "metadata is damaged" in created.generation.problems[0]
    assert await restored(host, last_complete=True) == OBJECTS


@simulated
async def test_metadata_that_parity_restores_gives_a_complete_backup():
    host = await backed_up()
    async with host.running() as node:
        await node.node.metadata.flush()
        host.files.rot(next(path for path in host.files.paths() if "/segment-" in path), 20)
        created = await node.back_up()
        assert node.node.metadata.status().repairs == 1
    assert not created.generation.problems
    assert await restored(host) == OBJECTS


@pytest.mark.parametrize("harm", ["flip", "truncate", "remove", "bad sector"])
@simulated
async def test_damage_to_any_file_is_found_and_repaired(harm):
    host = await backed_up()
    for place in range(len(host.contents(FOLDER))):
        host = await backed_up()
        async with host.running() as node:
            path = sorted(host.contents(FOLDER))[place]
            if harm == "flip":
                host.files.rot(path, host.files.file_size(path) // 2)
            elif harm == "truncate":
                host.write(path, host.read(path)[:-1])
            elif harm == "remove":
                host.files.remove(path)
            else:
                host.files.spoil(path, 0)
            damage = (await host.verify()).damage
            if harm != "remove" and pack.INDEXES not in path:
                assert any(path.removeprefix(f"{FOLDER}/") in each for each in damage.named)
            # Nothing depends on an index file, so a missing one is not noticed.
            assert damage.count or (harm == "remove" and pack.INDEXES in path)
            await node.back_up(retention=ONLY_THE_LAST)  # No run repairs an older generation.
        assert (await host.verify()).damage.count == 0
        assert not (await describe(host, LOCATION)).damage_found
        assert await restored(host) == OBJECTS


@simulated
async def test_one_copy_of_the_index_is_enough_and_a_run_rebuilds_both():
    host = await backed_up()
    host.write(f"{FOLDER}/{ROOT}", b"")
    assert await restored(host) == OBJECTS
    host.write(f"{FOLDER}/{ROOT_COPY}", host.read(f"{FOLDER}/{ROOT_COPY}")[:300])
    with pytest.raises(BackupFailed, match="both copies of its index"):
        await restored(host)
    async with host.running() as node:
        assert (await node.back_up()).copied_blocks == 0
    assert await restored(host) == OBJECTS


@simulated
async def test_bad_folders_are_refused_and_left_unchanged():
    host = await backed_up()
    index = host.read(f"{FOLDER}/{ROOT}")
    host.write(f"/usb/newer/{ROOT}", index.replace(b"format 2", b"format 3"))
    host.write(f"/usb/garbled/{ROOT}", bytes(100))
    host.write("/usb/foreign/letter.txt", b"Dear")
    other = host.new_machine()
    before = other.contents("/usb")
    async with other.running() as node:
        for path, message in {
            FOLDER: "backup of another node",
            "/usb/newer": "newer version",
            "/usb/garbled": "damaged or missing",
            "/usb/foreign": "not empty",
            "/mnt/usb/backup": "/mnt/usb does not exist",
            "/node/data/backup": "inside the node's directory",
        }.items():
            with pytest.raises(BackupFailed, match=message):
                await node.back_up(path=path)
    for path, message in {
        "/usb/newer": "newer version",
        "/usb/foreign": "not a Garage Lite backup",
        "/usb/none": "does not exist",
    }.items():
        with pytest.raises(BackupFailed, match=message):
            await describe(other, Location(path))
    assert other.contents("/usb") == before


@simulated
async def test_parents_are_created_unless_they_may_be_a_missing_disk():
    host = SimHost()
    host.write("/media/ann/other/letter.txt", b"Dear")
    for name in ("._.DS_Store", ".TemporaryItems/x", "desktop.ini"):
        host.write(f"/usb/shared/{name}", b"")
    async with host.running() as node:
        for path in ("/usb/backups/attic/monday", "/usb/shared"):
            assert (await node.back_up(path=path)).generation.is_complete
        host.files.rename("/usb/backups", "/usb/moved")
        for path in ("/usb/backups/attic/monday", "/media/ann/stick/backup"):
            with pytest.raises(BackupFailed, match="does not exist"):
                await node.back_up(path=path)
            assert (await node.back_up(path=path, force=True)).generation.is_complete


@simulated
async def test_a_block_without_permission_is_not_called_lost():
    host = await backed_up()

    def deny(call, path):
        return errno.EACCES * (path.startswith("/node/") and path.endswith(".pack"))

    async with host.running() as node:
        config = node.node.config
        await node.put(c=content(3))
        host.files.fail_if(deny)
        with pytest.raises(BackupFailed, match=r"/node/.*\.pack"):
            await node.back_up()
        host.files.fail_if(None)
    host.files.fail_if(lambda call, path: deny(call, path) * (call in ("open", "read")))
    with pytest.raises(BackupFailed, match=r"/node/.*\.pack"):
        async with stopped_node(host, config, "attic", "/node/meta") as source:
            await source.blocks([first_block(content(3))])


@simulated
async def test_a_node_that_lost_its_metadata_does_not_replace_its_backup():
    host = await backed_up()
    other = host.new_machine()
    other.write("/node/meta/node_key", host.read("/node/meta/node_key"))
    async with other.running() as node:
        with pytest.raises(BackupFailed, match="before this node lost its metadata"):
            await node.back_up()


@pytest.mark.parametrize("failure", [errno.ENOSPC, errno.EIO])
@simulated
async def test_a_failed_write_keeps_the_backup_and_the_next_run_continues(failure, monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, 2 * BLOCK_BYTES)
    host = await backed_up()
    written, before = [], host.contents(FOLDER)

    def fill_up(call, path):
        if call == "write" and path.startswith(FOLDER):
            written.append(path)
            return failure * (len(set(written)) > 3)
        return 0

    async with host.running() as node:
        await node.put(c=content(3, 10))
        host.files.fail_if(fill_up)
        with pytest.raises(
            BackupFailed, match="is full" if failure == errno.ENOSPC else "Can't use"
        ):
            await node.back_up()
        host.files.fail_if(None)
        assert failure != errno.ENOSPC or host.contents(FOLDER) == before
        assert await restored(host) == OBJECTS
        # A full disk gets its space back. After another failure, the copied blocks are kept.
        assert (await node.back_up()).copied_blocks == (10 if failure == errno.ENOSPC else 4)


@pytest.mark.parametrize("phase", ["snapshot", "metadata", "blocks"])
@simulated
async def test_nothing_is_written_into_the_mount_point_of_an_unplugged_disk(phase):
    host = await backed_up()

    def unplug(progress):
        if progress.phase == phase and host.is_mounted:
            host.unplug()

    async with host.running() as node:
        await node.put(c=content(3))
        with pytest.raises(BackupFailed, match="unplugged"):
            await node.back_up(unplug)
        with pytest.raises(BackupFailed, match="not mounted at /usb"):
            await node.back_up()
        assert host.files.names("/usb") == []
        host.plug_in()
        assert await restored(host) == OBJECTS
        host.unplug()
        assert (await node.back_up(force=True)).generation.is_complete


@simulated
async def test_a_stopped_member_of_a_cluster_is_refused():
    host = SimHost()
    async with host.running() as node:
        await node.node.layout.stage({b"o" * 32: NodeRole("far", 1 << 30, ())})
        await node.node.layout.apply(2)
    with pytest.raises(BackupFailed, match=r"member of a cluster.*Start it"):
        async with stopped_node(host, host.config(), "attic", "/node/meta"):
            pass


@simulated
async def test_a_stopped_node_is_backed_up_without_being_changed():
    host = SimHost()
    async with host.running() as node:
        await node.put(**OBJECTS)
    before = host.contents("/node")
    async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
        await create(host, source, LOCATION, ignore)
    assert before.items() <= host.contents("/node").items()
    assert await restored(host) == OBJECTS
    host.unplug()
    async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
        with pytest.raises(BackupFailed, match="not mounted"):
            await create(host, source, LOCATION, ignore)


# --- the schedule


@simulated
async def test_the_schedule_runs_reports_failures_and_survives_a_restart():
    host = SimHost()

    def now_ms():
        return host.clock.now_ms()

    async with host.running() as node, in_background(node.service.run_schedule()):
        await node.put(a=content(1))
        for path, interval_s in (("usb", HOUR), ("/usb/../x", HOUR), (FOLDER, 59), ("/node", HOUR)):
            with pytest.raises(InvalidArgument):
                await node.service.set_schedule(path, interval_s, False)
        await node.service.set_schedule(f"{FOLDER}/", 600, False)
        await asyncio.sleep(60)
        assert node.service.record.last_good.objects == 1
    async with host.running() as node, in_background(node.service.run_schedule()):
        await node.put(b=content(2))
        await asyncio.sleep(60)
        assert node.service.record.last_good.objects == 1
        await asyncio.sleep(600)
        assert node.service.record.last_good.objects == 2
        host.unplug()
        await asyncio.sleep(600)
        assert "missing or empty" in node.service.record.schedule.failure.message
        assert not node.service.record.schedule.is_overdue(now_ms())
        await asyncio.sleep(600)
        assert node.service.record.schedule.is_overdue(now_ms())
        assert host.files.names("/usb") == []
        host.plug_in()
        node.service.run_now()
        await asyncio.sleep(5)
        assert node.service.record.schedule.failure is None
        assert not node.service.record.schedule.is_overdue(now_ms())
        await node.service.clear_schedule()
        assert node.service.record.destinations == ()


@simulated
async def test_the_schedule_of_a_node_that_went_back_in_time_keeps_the_newer_backup():
    host = SimHost()
    async with host.running() as node, in_background(node.service.run_schedule()):
        await node.put(a=content(1))
        await node.service.set_schedule("/usb/scheduled", 120, False)
        await asyncio.sleep(60)
        await node.back_up()
        await node.put(b=content(2))
        await asyncio.sleep(150)
    other = host.new_machine()
    await other.restore()
    newer = (await other.root("/usb/scheduled")).generations[0]
    async with other.running() as node, in_background(node.service.run_schedule()):
        await node.back_up()
        await asyncio.sleep(60)
        assert "holds a newer backup" in node.service.record.schedule.failure.message
        await node.service.set_schedule("/usb/scheduled", 120, False)
        await asyncio.sleep(300)
        assert await restored(other, path="/usb/scheduled", last_complete=True) == {
            "a": content(1),
            "b": content(2),
        }
        await node.node.workers.losses.accept(set(LossKind))
        await asyncio.sleep(150)
        newest, *older = (await other.root("/usb/scheduled")).generations
        assert newest.is_complete and newest.summary.objects == 1 and newer in older


@simulated
async def test_the_schedule_continues_after_a_restore_and_starts_at_once_on_a_new_disk():
    host = SimHost()
    async with host.running() as node, in_background(node.service.run_schedule()):
        await node.service.set_schedule(FOLDER, HOUR, False)
        await asyncio.sleep(60)
    other = host.new_machine()
    await other.restore()
    async with other.running() as node:
        await node.put(a=content(1))
        async with in_background(node.service.run_schedule()):
            await asyncio.sleep(60)
            assert (await other.root()).generations[0].summary.objects == 1
            other.files.rename(FOLDER, "/usb/old")
            await node.service.set_schedule(FOLDER, HOUR, False)
            await asyncio.sleep(60)
            assert (await other.root()).generations[0].summary.objects == 1


@simulated
async def test_a_disk_is_noticed_that_returns_at_once_or_while_the_node_is_off():
    host = SimHost()

    async def fail_without_disk(service):
        host.unplug()
        service.run_now()
        await asyncio.sleep(1)
        assert service.record.schedule.failure is not None

    async with host.running() as node, in_background(node.service.run_schedule()):
        await node.service.set_schedule(FOLDER, HOUR, False)
        await asyncio.sleep(60)
        await fail_without_disk(node.service)
        host.plug_in()
        await asyncio.sleep(15)
        assert node.service.record.schedule.failure is None
        await fail_without_disk(node.service)
    host.plug_in()
    async with host.running() as node, in_background(node.service.run_schedule()):
        await asyncio.sleep(15)
        assert node.service.record.schedule.failure is None


# --- a snapshot and a copy of the data directory


async def copied_by_hand(host, other):
    async with host.running() as node:
        await node.put(**OBJECTS)
        snapshot = await node.node.metadata.snapshot("now")
    for path in other.contents("/node/meta/metalog"):
        other.files.remove(path)
    other.write(CONFIG_FILE, CONFIG.encode())
    for path, data in host.contents(snapshot).items():
        other.write(path.replace(snapshot, "/node/meta/metalog"), data)
    for path, data in host.contents("/node/data").items():
        if not other.files.exists(path):
            other.write(path, data)


@pytest.mark.parametrize("started_empty", [False, True])
@simulated
async def test_a_single_node_takes_over_a_snapshot_under_a_new_key(started_empty):
    host, other = SimHost(), SimHost(seed=1)
    if started_empty:
        async with other.running():
            pass
    await copied_by_hand(host, other)
    findings = doctor(other)
    assert findings.sound, findings.reported
    assert ("node key", "note") in findings.counts
    async with other.running() as node:
        assert await node.objects() == OBJECTS
        await node.put(new=content(9))
        assert node.node.layout.history.nodes() == (node.node.key.node,)
    assert ("node key", "note") not in doctor(other).counts
    assert await other.objects() == {**OBJECTS, "new": content(9)}


@simulated
async def test_the_metadata_of_a_cluster_member_is_refused_under_a_new_key():
    host = SimHost()
    async with host.running() as node:
        await node.node.layout.stage({b"o" * 32: NodeRole("far", 1 << 30, ())})
        await node.node.layout.apply(2)
    host.files.remove("/node/meta/node_key")
    with pytest.raises(DataDirError, match="restore the node_key"):
        await host.objects()
    assert ("node key", "damage") in doctor(host).counts


@pytest.mark.parametrize("end", ["time", "full disk"])
@simulated
async def test_a_snapshot_holds_blocks_across_a_restart(end, monkeypatch):
    monkeypatch.setattr(snapshot_hold, "_HOUR_US", 1000 * 10**6 // snapshot_hold.HOLD_HOURS)
    host = SimHost()
    async with host.running() as node:
        await node.put(a=content(1))
        await node.node.workers.snapshot_hold.begin()
        await node.delete("a")
    async with host.running() as node:
        files = node.node.storage.blocks.store.files
        await asyncio.sleep(PAST_DELETION)
        assert files.has(first_block(content(1)))
        if end == "full disk":
            host.files.capacity = host.files.used_bytes() + (1 << 20)
        await asyncio.sleep(PAST_DELETION if end == "time" else 250)
        assert not files.has(first_block(content(1)))
