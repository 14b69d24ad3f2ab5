"""Tests that a node is not called healthy while something is wrong or unknown."""

from __future__ import annotations

import errno
import os
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
from blake3 import blake3

from garage_lite.core.disk.fs.files import LocalFile, LocalFiles
from garage_lite.core.errors import DiskFull, StorageFailed, Unavailable
from garage_lite.core.health.conditions import KIND_OF_LOSS
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.ids import BlockHash
from garage_lite.core.layout.lookup import NodeSet
from garage_lite.core.limits import BLOCK_BYTES
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.ports import VolumeState
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.wire.pairing.recovery_kit import unseal
from garage_lite.core.workers.block import presence
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.web.admin.handlers.event_messages import message_of, sample_message
from garage_lite.web.admin.handlers.health import FaultProbe
from garage_lite.web.admin.handlers.health_probes import observe
from garage_lite.web.admin.handlers.redundancy import live_copies
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.status_page import health_summary
from garage_lite.web.s3.protocol.errors import as_s3_error
from tests.core.blocks_on_disk import put_batch
from tests.core.net.mesh.mesh_world import nodes
from tests.support.stored_blocks import Stored, stored_blocks
from tests.support.waiting import until_async
from tests.web.admin.conftest import HERE, lone, metadata_volume
from tests.web.admin.handlers.peers import beside
from tests.web.admin.health.layouts import lay_out

__all__ = ["lone"]

CONTENT = b"x" * 100_000
BLOCK = BlockHash(blake3(CONTENT).digest())


async def verdicts(context):
    """Return the kinds of troubles and notices, the health, and the tone of the status page."""
    found = await call(context, "ListClusterTroubles", None)
    kinds = {each["kind"] for each in (*found["troubles"], *found["notices"])}
    status = (await call(context, "GetClusterHealth", None))["status"]
    tone, _, remarks = await health_summary(context)
    if kinds & {"disk_low", "disk_full"}:  # the disk of the machine that runs the tests
        tone = "good" if len(remarks) == 1 else tone
    return kinds - {"disk_low", "disk_full"}, status, tone


ALL_WELL = (set(), "healthy", "good")


async def test_a_node_without_a_layout_is_not_well(lone):
    assert await verdicts(lone.context) == ({"no_layout"}, "unavailable", "warn")
    await lay_out(lone, "z")
    assert await verdicts(lone.context) == ALL_WELL


@pytest.mark.parametrize(
    ("volume", "kind"),
    [(VolumeState(True, 0, 600), "no_inodes"), (VolumeState(False), "disk_read_only")],
)
async def test_a_disk_that_takes_no_files(lone, volume, kind, monkeypatch):
    await lay_out(lone, "z")
    metadata_volume(lone).state = volume
    assert await verdicts(lone.context) == ({kind}, "degraded", "warn")
    metadata_volume(lone).state = VolumeState()
    assert await verdicts(lone.context) == ALL_WELL
    monkeypatch.setattr(LocalFiles, "volume", lambda *_: volume)
    assert await verdicts(lone.context) == ({kind}, "degraded", "warn")
    safety = (await lone.do("ListClusterTroubles"))["safety"]
    assert safety["readable"] and not safety["writable"]


async def test_a_disk_whose_writes_fail(lone, monkeypatch):
    await lay_out(lone, "z")
    files = lone.context.blocks.files

    def fail(*_):
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    with monkeypatch.context() as patch:
        patch.setattr(LocalFile, "write_at", fail)
        with pytest.raises(StorageFailed):
            await put_batch(files, [(BLOCK, [CONTENT])], compress=False)
        assert await verdicts(lone.context) == ({"disk_failed"}, "degraded", "warn")
        safety = (await lone.do("ListClusterTroubles"))["safety"]
        assert safety["readable"] and not safety["writable"]
    await put_batch(files, [(BLOCK, [CONTENT])], compress=False)
    assert await verdicts(lone.context) == ({"disk_failing"}, "healthy", "warn")
    await lone.here("AcknowledgeDisk", {"disk": files.directories[0].path})
    assert await verdicts(lone.context) == ALL_WELL


@pytest.mark.parametrize("harm", [Stored.lose, Stored.damage, lambda copy: copy.path.unlink()])
async def test_a_read_that_finds_a_block_lost_is_reported_at_once(lone, harm, tmp_path):
    await lay_out(lone, "z")
    bucket = await lone.bucket()
    await lone.put(bucket, b"a", CONTENT)
    harm(stored_blocks(tmp_path / "data")[BLOCK])
    with pytest.raises(StorageFailed) as caught:
        await lone.context.storage.blocks.get(BLOCK)
    answer = as_s3_error(caught.value)
    assert answer.status == 500 and "missing or damaged" in answer.message
    assert await verdicts(lone.context) == ({"blocks_missing"}, "degraded", "warn")
    found = await lone.do("ListClusterTroubles")
    assert (found["safety"]["leastCopies"], found["safety"]["readable"]) == (0, False)
    assert found["resyncQueueLens"] == {HERE.hex(): 1}
    await lone.put(bucket, b"b", CONTENT)
    assert await verdicts(lone.context) == ALL_WELL, "storing the content again repairs it"


async def until_loss_is_checked(workers):
    """A lost block is followed by a thorough check of the others."""
    await until_async(lambda: workers.losses.tracker.record.open)
    await workers.losses.refresh()
    await until_async(lambda: not workers.is_checking())


@pytest.mark.tier("medium")
async def test_missing_blocks_are_found_after_a_start(lone, tmp_path):
    await lay_out(lone, "z")
    await lone.put(await lone.bucket(), b"a", CONTENT)
    stored_blocks(tmp_path / "data")[BLOCK].path.unlink()
    workers = lone.context.workers
    workers.check_presence()
    assert await verdicts(lone.context) == ({"checking"}, "healthy", "warn")
    workers.start()
    await until_loss_is_checked(workers)
    assert await verdicts(lone.context) == ({"blocks_missing"}, "degraded", "warn")


@pytest.mark.tier("slow")
async def test_missing_blocks_are_found_again_after_the_queue_is_cleared(lone, tmp_path):
    await lay_out(lone, "z")
    await lone.put(await lone.bucket(), b"a", CONTENT)
    stored_blocks(tmp_path / "data")[BLOCK].path.unlink()
    await lone.context.blocks.queue_resync(BLOCK)
    workers = lone.context.workers
    workers.start()
    await until_async(lambda: workers.resync.persistent_errors)
    await lone.here("LaunchRepairOperation", {"repairType": "clearResyncQueue"})
    await until_async(lambda: workers.resync.failed >= 2)
    await until_loss_is_checked(workers)
    assert await verdicts(lone.context) == ({"blocks_missing"}, "degraded", "warn")


async def test_a_check_that_is_under_way_starts_again(lone, monkeypatch):
    await lay_out(lone, "z")
    await lone.put(await lone.bucket(), b"a", CONTENT)
    monkeypatch.setattr(presence, "BATCH_BLOCKS", 1)
    workers = lone.context.workers
    workers.check_presence()
    check = workers._presence
    await check.work()
    await lone.context.blocks.files.delete(BLOCK)
    workers.check_presence()
    await check.work()
    assert (check.checked, check.missing, workers.resync.length) == (1, 1, 1)


async def test_an_interrupted_upload_is_no_missing_block(lone):
    await lay_out(lone, "z")
    workers, bucket = lone.context.workers, await lone.bucket()
    async with lone.context.storage.data_writer(bytes.fromhex(bucket), bytes(16)) as writer:
        await writer.add(CONTENT)
        await writer.end()
        writer._flush()
        await writer._wait_below(1)
        (block,) = [block async for block in lone.context.blocks.referenced()]
        await lone.context.blocks.files.delete(block)
        workers.check_presence()
        await workers._presence.work()
        assert (workers._presence.checked, workers._presence.missing) == (1, 0)


async def test_two_spellings_of_a_zone_are_kept_and_warned_about(lone, caplog):
    applied = await lay_out(lone, "Lyon 7", "lyon  7", "Paris")
    command = f"garage-lite layout assign -z 'Lyon 7' {'ab' * 8}"
    assert command in caplog.text and command in applied["message"][-1]
    layout = await lone.do("GetClusterLayout")
    assert {role["zone"] for role in layout["roles"]} == {"Lyon 7", "lyon  7", "Paris"}
    assert "zoneWarnings" not in layout, "clients of Garage's API may reject other fields"
    (warning,) = (await lone.do("ListClusterTroubles"))["zoneWarnings"]
    assert warning["command"] == command


async def test_a_kit_says_that_it_is_no_backup(lone):
    await lay_out(lone, "z")
    async with nodes(1) as (node,):
        made = await call(beside(lone, node), "CreateRecoveryKit", None)
    for text in (made["scope"], " ".join(made["kit"].split())):
        assert "not a backup of your files" in text and "garage-lite backup create" in text
    assert unseal(made["kit"], made["phrase"]).copies == 1


async def test_a_bucket_says_that_it_keeps_versions(lone):
    bucket = await lone.bucket()
    assert "versioning" not in await lone.do("GetBucketInfo", {"id": bucket})
    await lone.context.buckets.set_versioning(bytes.fromhex(bucket), Versioning.ENABLED)
    assert (await lone.do("GetBucketInfo", {"id": bucket}))["versioning"] == "Enabled"


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        (PeerFailed("NoSuchEndpoint", "There is no operation", 404), {"no_report"}),
        (Unavailable("no answer"), {"no_report"}),
        ({"checking": True}, {"checking"}),
        ({"forwardBacklogBytes": 5}, {"forwarding"}),
        ({"troubles": [{"kind": "no_inodes", "detail": {}}, {"kind": "newer"}]}, {"no_inodes"}),
        ({"troubles": [{"kind": "newer", "detail": {}}]}, {"newer"}),
        (
            {
                "checking": True,
                "troubles": [{"kind": "disk_failed", "detail": {"state": "missing"}}],
            },
            {"disk_failed"},
        ),
        (
            {"fetching": True, "troubles": [{"kind": "limit_reached", "detail": {}}]},
            {"limit_reached", "copying_paused"},
        ),
    ],
    ids=[
        "starting",
        "silent",
        "checking",
        "backlog",
        "trouble",
        "newer",
        "missing disk",
        "no room",
    ],
)
async def test_what_another_node_reports(lone, answer, expected):
    await lay_out(lone, "a", "b")
    peer = bytes.fromhex("ab" * 32)

    async def ask(*_, **__):
        if isinstance(answer, Exception):
            raise answer
        return SimpleNamespace(payload={"result": {"success": {peer.hex(): answer}}, "codes": {}})

    peers = SimpleNamespace(connected=lambda: [peer])
    cluster = SimpleNamespace(peers=peers, call=ask, clock_is_sane=lambda: True)
    found = await call(replace(lone.context, cluster=cluster), "ListClusterTroubles", None)
    kinds = {each["kind"] for each in (*found["troubles"], *found["notices"])}
    assert kinds - {"disk_low", "disk_full"} == expected


async def test_the_file_systems_of_other_nodes_are_warnings(lone):
    await lay_out(lone, "a", "b")
    peer = "ab" * 32
    warning = {"paths": ["/usb/data"], "fileSystem": "exFAT", "risk": "no_journal"}
    report = {"fileSystemWarnings": [warning, warning | {"risk": "newer"}, None]}

    async def ask(*_, **__):
        return SimpleNamespace(payload={"result": {"success": {peer: report}}, "codes": {}})

    peers = SimpleNamespace(connected=lambda: [bytes.fromhex(peer)])
    cluster = SimpleNamespace(peers=peers, call=ask, clock_is_sane=lambda: True)
    found = await call(replace(lone.context, cluster=cluster), "ListClusterTroubles", None)
    (shown,) = found["fileSystemWarnings"]
    assert shown.items() >= {"node": peer, **warning}.items() and not found["notices"]


@pytest.mark.parametrize("room", [0, 4000, BLOCK_BYTES])
async def test_a_disk_without_room_for_a_block_does_not_take_writes(lone, room, monkeypatch):
    """The disk may have plenty of free space, if that is reserved."""
    await lay_out(lone, "z")
    (directory,) = lone.context.blocks.files.directories
    monkeypatch.setattr(directory, "has_room", lambda size: size <= room)
    with pytest.raises(DiskFull):
        await lone.put(await lone.bucket(), b"a", os.urandom(BLOCK_BYTES))
    found = await lone.do("ListClusterTroubles")
    assert [each["kind"] for each in found["troubles"]] == ["disk_full"]
    assert not found["safety"]["writable"]
    assert (await lone.do("GetClusterHealth"))["status"] == "degraded"
    assert await FaultProbe(lone.context).any()


@pytest.mark.parametrize(
    ("peers_ahead", "reported"),
    [([90], -90), ([0, 90], 0), ([90, 92], -90), ([0, 0, 300], 0), ([], 0)],
)
async def test_the_whole_difference_between_clocks_is_reported(lone, peers_ahead, reported):
    await lay_out(lone, "z")
    mesh = MagicMock(skews_us=lambda: [seconds * 10**6 for seconds in peers_ahead])
    assert (await observe(replace(lone.context, mesh=mesh))).skew_seconds == reported


async def test_a_distrusted_clock_does_not_take_writes(lone, monkeypatch):
    await lay_out(lone, "z")
    monkeypatch.setattr(lone.context.cluster, "clock_is_sane", lambda: False)
    assert await verdicts(lone.context) == ({"clock_wrong"}, "degraded", "warn")
    assert not (await lone.do("ListClusterTroubles"))["safety"]["writable"]


@pytest.mark.tier("medium")
@pytest.mark.parametrize("kind", [each for each in LossKind if each is not LossKind.MISSING_BLOCKS])
async def test_a_loss_is_reported_and_alerted_until_it_is_accepted(lone, kind):
    await lay_out(lone, "z")
    workers, monitor = lone.context.workers, HealthMonitor(lone.context)
    record, shown = workers.losses.tracker.record, KIND_OF_LOSS[kind].name

    async def alerts(language):
        events = [each for each in await monitor.check() if each.about.kind.name == shown]
        return [message_of(each, language, "").text for each in events]

    await record.record(Loss(kind, 1000, ("a cause",)))
    (first,) = await alerts("en")
    assert "a cause" in first and "garage-lite troubles" in first
    await record.record(Loss(kind, 2000, (), tuple(f"b/{n}\n" for n in range(60)), 70))
    (named,) = await alerts("fr")
    assert "b/0 , b/1 , b/2 , et 67 autres" in named and not await alerts("en")
    (event,) = (each for each in await lone.do("ListClusterEvents") if each["kind"] == shown)
    assert event["detail"]["objectCount"] == 70
    workers.start()
    await until_async(lambda: not workers.is_checking())
    status = "healthy" if kind is LossKind.REPAIRED else "degraded"
    assert await verdicts(lone.context) == ({shown}, status, "warn")
    (loss,) = (await lone.here("ListLosses"))["losses"]
    assert (loss["kind"], len(loss["objects"]), loss["objectCount"]) == (kind.value, 60, 70)
    refusal = await lone.refused("AcceptLosses", {"node": "self", "body": {"kinds": ["x"]}})
    assert "kinds may contain only" in refusal.message
    assert (await lone.here("AcceptLosses", {}))["losses"] == [loss]
    assert await verdicts(lone.context) == ALL_WELL
    assert len(await alerts("en")) == 1


def test_the_test_alert_uses_the_name_of_the_other_alerts():
    message = sample_message("en", "", "vm", "attic")
    assert "from attic." in message.text and message.event["node"] == "vm"


@pytest.mark.parametrize(
    ("intact", "behind", "receiving", "copies"),
    [
        ("abc", "", "", 3),
        ("abc", "", "c", 2),
        ("abc", "", "bc", 2),
        ("bc", "", "bc", 1),
        ("abc", "b", "c", 1),
        ("abc", "c", "c", 2),
        ("c", "", "c", 0),
    ],
)
def test_a_forwarded_block_lacks_at_most_one_of_three_copies(intact, behind, receiving, copies):
    replicas = NodeSet(1, ("a", "b", "c"), 2)
    assert live_copies(replicas, set(intact), set(behind), set(receiving)) == copies


async def test_a_backlog_is_shown_and_is_no_fault(lone):
    await lay_out(lone, "z")
    lone.context.storage.blocks.service.expected[BLOCK] = 2_500_000
    assert await verdicts(lone.context) == ({"forwarding"}, "healthy", "warn")
    (notice,) = (await lone.do("ListClusterTroubles"))["notices"]
    assert notice["megabytes"] == 3
    assert "has yet to receive 3 MB of recent uploads" in " ".join(
        (await health_summary(lone.context))[2]
    )
