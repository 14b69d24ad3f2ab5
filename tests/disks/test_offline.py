"""The doctor, the export and backups with a data directory that is missing or emptied."""

import asyncio
import contextlib

import pytest

from garage_lite.core.block.markers import MARKER_NAME, marker_text
from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
from garage_lite.core.errors import DataDirError, DiskUnavailable, GarageLiteError
from garage_lite.core.health.disks import DiskEvent
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.server.doctor import OfflineNode, examine_node
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.sources.source import stopped_node
from tests.services.backup.round_trip import first_block, restored, simulated
from tests.services.backup.world import CONFIG, CONFIG_FILE, LOCATION, SimHost, content, ignore

METALOG = "/node/meta/metalog"
OLD, NEW = {"old": content(1)}, {"new": content(2)}


def configure(host, *paths):
    listed = ", ".join(f'{{ path = "{path}", capacity = "1G" }}' for path in paths)
    host.write(CONFIG_FILE, CONFIG.replace('"/node/data"', f"[{listed}]").encode())


async def with_added_disk():
    """Return a stopped node that has OLD in /one, and nothing in /two."""
    host = SimHost()
    configure(host, "/one")
    async with host.running() as running:
        await running.put(**OLD)
    configure(host, "/one", "/two")
    async with host.running():
        pass
    return host


def doctor(host, *, repair=False):
    directories = host.config().data_dir
    node = OfflineNode(host.files, host.clock, host.entropy, "/node/meta", directories)
    return examine_node(node, repair)


@contextlib.contextmanager
def exported(host):
    with contextlib.closing(ReadableRows(host.files, METALOG, SUFFIX_BYTES)) as rows:
        yield ReadOnlyBlocks(host.files, ["/one", "/two"], rows.get)


async def back_up_stopped(host):
    async with stopped_node(host, host.config(), "attic", "/node/meta") as source:
        await create(host, source, LOCATION, ignore)


@pytest.mark.parametrize("has_other_disk", [False, True])
@simulated
async def test_the_offline_tools_take_no_block_of_a_missing_disk_for_lost(has_other_disk):
    host = await with_added_disk()
    host.files.rename("/one", "/away")
    if has_other_disk:
        host.write(f"/one/{MARKER_NAME}", marker_text(b"o" * 16, "another node").encode())
    before = host.contents("/one")
    for repair in (False, True):
        result = doctor(host, repair=repair)
        assert result.damaged_checks == {"data directory"} and not result.has_lost_data
        assert not result.unreadable and not result.open_losses and not result.repairs
    with exported(host) as blocks, pytest.raises(DiskUnavailable, match="may be in /one"):
        blocks.get(first_block(OLD["old"]))
    with pytest.raises(GarageLiteError, match="/one"):
        await back_up_stopped(host)
    assert host.contents("/one") == before and not host.contents("/usb")
    if has_other_disk:
        host.files.rename("/one", "/other")
    host.files.rename("/away", "/one")
    assert doctor(host).findings.sound and await host.objects() == OLD


@simulated
async def test_damaged_metadata_is_not_rebuilt_without_a_missing_disk():
    host = await with_added_disk()
    host.files.rename("/one", "/away")
    host.files.remove(max(path for path in host.contents(METALOG) if "/log-" in path))
    before = host.contents("/node")
    with pytest.raises(DataDirError, match="nothing was repaired.*/one"):
        doctor(host, repair=True)
    assert host.contents("/node") == before


@pytest.mark.parametrize("is_present", [False, True])
@simulated
async def test_the_offline_tools_do_not_need_an_emptied_disk(is_present):
    host = await with_added_disk()
    async with host.running() as running:
        (disk,) = (each for each in running.node.disks if each.path == "/two")
        disk.note(DiskEvent.EMPTYING_FINISHED)
    if not is_present:
        host.files.rename("/two", "/away")
    before = host.contents("/two")
    assert doctor(host, repair=True).findings.sound
    with exported(host) as blocks:
        assert not blocks.unusable_directories()
    await back_up_stopped(host)
    assert host.contents("/two") == before and await restored(host, into="/new") == OLD


@simulated
async def test_a_running_node_records_no_backup_that_lacks_a_missing_disk():
    host = await with_added_disk()
    configure(host, "/one")
    async with host.running() as running:
        await running.back_up()
        await running.put(**NEW)
    configure(host, "/one", "/two")
    host.files.rename("/one", "/away")
    async with host.running():
        pass  # The next start finds nothing new about the disk, and must still look for it.
    async with host.running() as running:
        with pytest.raises(GarageLiteError, match="/one is missing"):
            await running.back_up()
        assert len((await host.root()).generations) == 1
        host.files.rename("/away", "/one")
        await asyncio.sleep(15)
        await running.back_up()
    assert await restored(host, into="/new") == OLD | NEW
