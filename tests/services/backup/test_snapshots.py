"""The snapshots of backups that run at once, and the blocks that they hold."""

import contextlib

from garage_lite.core.tasks import gather_or_cancel
from garage_lite.services.backup.running import node_source
from garage_lite.services.backup.snapshot import discard_snapshot
from tests.services.backup.round_trip import OBJECTS, simulated
from tests.services.backup.world import FOLDER, SimHost


def snapshots(host):
    return [name for name in host.files.names("/node/meta") if name.startswith("backup-snapshot")]


@contextlib.asynccontextmanager
async def source_of(running):
    async def note(change):
        """The node has no schedule."""

    async with node_source(running.host, running.node, "attic", "/node/meta", note) as source:
        yield source


@simulated
async def test_each_run_has_its_own_snapshot_and_those_of_a_crash_are_removed():
    host = SimHost()
    async with host.running() as running:
        await running.put(**OBJECTS)
        async with source_of(running) as first:
            async with source_of(running) as second:
                await gather_or_cancel(each.begin(FOLDER, None) for each in (first, second))
                used = snapshots(host)
                assert len(used) == 2
                for name in ("backup-snapshot", "backup-snapshot-0"):
                    host.write(f"/node/meta/{name}/manifest", b"left by a crash")
                discard_snapshot(host, "/node/meta")
                assert snapshots(host) == used
            assert len(snapshots(host)) == 1
            assert (await first.rows(b"\x01", b"\xff")).rows
        assert not snapshots(host)
