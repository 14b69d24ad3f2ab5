"""A node that starts or runs without one of its data disks, or with a read-only one."""

import contextlib
import errno
import os
import shutil
from pathlib import Path

import pytest

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.block.format import BlockName, StoredBlock
from garage_lite.core.block.markers import MARKER_NAME, POSITION_NAME, marker_text
from garage_lite.core.disk.block.directories import BLOCKS_LOST, offer_directory
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.pack.writes import PackWrite
from garage_lite.core.errors import (
    BlockMissing,
    DataDirError,
    DiskUnavailable,
    NodeError,
    StorageFailed,
    Unavailable,
)
from garage_lite.core.health.disks import DiskEvent, DiskRole, DiskState
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.tasks import in_background
from garage_lite.core.workers.block.usage import UsageWorker
from garage_lite.core.workers.registry import Workers
from garage_lite.core.workers.runtime.runner import IDLE
from garage_lite.node import Platform, running_node
from garage_lite.server import restarts
from garage_lite.server.cached_keys import keys_cached
from garage_lite.system import SystemClock, SystemEntropy
from tests.core.blocks_on_disk import allow_freeing, damage, named, noise, put_batch
from tests.core.pack_world import compact_once
from tests.disks.faulty_files import FaultyFiles
from tests.support.node_settings import settings
from tests.support.waiting import until_async

pytestmark = pytest.mark.tier("medium")
FIRST, SECOND, LATER = (noise(seed, 9000) for seed in range(3))


class Box:
    """A node with the data directories `first` and `second`. The test does its workers' steps."""

    def __init__(self, root):
        self.root, self.files = root, FaultyFiles(LocalFiles())
        self.first, self.second = (self.files.disk(root / name) for name in ("first", "second"))

    @contextlib.asynccontextmanager
    async def running(self, names=("first", "second"), survey=None, card=None, **more):
        listed = [{"path": f"{self.root}/{name}", "capacity": "1G"} for name in names]
        config = from_table(settings(self.root, data_dir=listed, **more), None, GlobalFlags())
        LocalFiles().make_directory(config.metadata_dir)
        survey = survey or DirectorySurvey()
        platform = Platform(
            self.files, SystemClock(), SystemEntropy(), survey=survey, card_dir=card
        )
        async with running_node(config, key_from_seed(b"k" * 32), platform, 256 * KIB) as node:
            self.node, self.store = node, node.storage.blocks.store.files
            allow_freeing(self.store)
            yield self.store

    def directory(self, name="second"):
        return next(each for each in self.store.directories if each.path.endswith(name))

    async def put(self, content, name):
        with PackWrite(self.store.packs) as write:
            blocks = [(named(content), StoredBlock(False, [content]))]
            await write.copy(self.directory(name), blocks)
            await self.store.index.write(write.rows())

    async def catch_up(self):
        await self.directory().disk.examine(30)
        await self.store.use_returned_disks()
        await compact_once(self.store)

    async def assert_stored(self, *contents):
        assert [await self.store.get(named(each)) for each in contents] == list(contents)

    async def assert_unavailable(self, content):
        """The block can't be read, but nothing takes it for lost."""
        await compact_once(self.store)
        assert self.store.index.location(named(content)) is not None
        for ask in (self.store.get, lambda block: self.store.absent([block])):
            with pytest.raises(NodeError) as raised:
                await ask(named(content))
            assert not isinstance(raised.value, BlockMissing)
        assert self.node.state.get(BLOCKS_LOST) is None and not self.node.losses.open

    async def is_working(self, role):
        await self.node.disks.examine()
        return all(d.state is DiskState.WORKING for d in self.node.disks if d.role is role)

    def contents(self, name="second"):
        return {p: p.is_file() and p.read_bytes() for p in (self.root / name).rglob("*")}

    def unmount(self, name="second"):
        (self.root / name).rename(self.root / f"{name} away")
        (self.root / name).mkdir()

    def mount(self, name="second"):
        shutil.rmtree(self.root / name, ignore_errors=True)
        (self.root / f"{name} away").rename(self.root / name)


@pytest.fixture
async def box(tmp_path, monkeypatch):
    monkeypatch.setattr(Workers, "start", lambda self: None)
    box = Box(tmp_path)
    async with box.running():
        await box.put(FIRST, "first")
        await box.put(SECOND, "second")
    yield box
    box.files.recover()


@pytest.mark.parametrize("fault", ["empty", "absent", "dead", "hung"])
async def test_a_node_starts_without_an_added_disk_and_uses_it_when_it_returns(box, fault):
    if fault in ("empty", "absent"):
        box.unmount()
    if fault == "absent":
        (box.root / "second").rmdir()
    box.second.is_dead = fault == "dead"
    survey = DirectorySurvey()
    if fault == "hung":
        box.second.hang(cached_too=True)
        survey.hung.add(box.second.path)
    before = box.contents()
    async with box.running(survey=survey) as store:
        expected = DiskState.NOT_RESPONDING if fault == "hung" else DiskState.MISSING
        assert box.directory().disk.state is expected
        assert store.is_fully_indexed
        await put_batch(store, [(named(LATER), [LATER])], compress=False)
        await box.assert_stored(FIRST, LATER)
        await box.assert_unavailable(SECOND)
        assert box.contents() == before and (box.root / "second").exists() == (fault != "absent")
        box.files.recover()
        if fault in ("empty", "absent"):
            box.mount()
        await box.catch_up()
        await box.assert_stored(FIRST, SECOND, LATER)
        await box.put(b"again", "second")
        assert box.directory().disk.state in (DiskState.WORKING, DiskState.FAILING)


async def test_a_start_waits_only_once_for_a_disk_that_hangs(box):
    box.second.hang()
    async with box.running(["second"], DirectorySurvey(seconds=0.01)):
        assert box.directory().disk.state is DiskState.NOT_RESPONDING
        await until_async(lambda: box.second.waiting)
        assert box.second.waiting <= 2, "the survey, and the examination that awaits its return"


async def test_a_node_does_not_start_without_any_data_directory(box):
    box.unmount("first")
    box.unmount("second")
    with pytest.raises(DataDirError, match="first was not found.*Is its disk mounted"):
        async with box.running():
            pass
    assert box.contents("first") == box.contents("second") == {}


async def test_a_missing_disk_is_given_up_by_removing_it_from_the_configuration(box):
    box.unmount()
    async with box.running():
        pass
    async with box.running(["first"]) as store:
        assert box.node.state.get(BLOCKS_LOST) is not None
        await compact_once(store)
        assert await store.absent([named(FIRST), named(SECOND)]) == [named(SECOND)]


@pytest.mark.parametrize("other", [None, marker_text(b"o" * 16, "another node")])
async def test_nothing_is_written_where_a_disk_was_unmounted_unnoticed(box, other):
    async with box.running() as store:
        await box.put(LATER, "second")
        box.unmount()
        if other is not None:
            (box.root / "second" / MARKER_NAME).write_text(other)
            (box.root / "second" / POSITION_NAME).write_text("its mark")
            (box.root / "second" / "packs").mkdir()
        before = box.contents()
        with pytest.raises(OSError):
            store.packs.io.files.make_directory(f"{box.root}/second/packs/more")
        await box.node.workers.marks.advance(create=True)
        await box.catch_up()
        assert box.directory().disk.state is DiskState.MISSING
        await box.assert_unavailable(SECOND)
        assert box.contents() == before
        box.mount()
        await box.catch_up()
        await box.put(b"again", "second")
        await box.assert_stored(SECOND, LATER, b"again")
        assert len(list((box.root / "second").glob("packs/*"))) == 3, "an open pack is not reused"


def test_a_folder_is_not_created_in_a_mount_point(tmp_path, monkeypatch):
    (disk := tmp_path / "disk").mkdir()
    with pytest.raises(FileNotFoundError):
        LocalFiles().make_directory_beside(f"{disk}/{MARKER_NAME}", "packs")
    (disk / MARKER_NAME).touch()
    mkdir = os.mkdir

    def unmount_first(*arguments, **options):
        monkeypatch.undo()
        disk.rename(tmp_path / "away")
        disk.mkdir()
        mkdir(*arguments, **options)

    monkeypatch.setattr(os, "mkdir", unmount_first)
    LocalFiles().make_directory_beside(f"{disk}/{MARKER_NAME}", "ab/cd")
    assert not list(disk.iterdir()) and (tmp_path / "away/ab/cd").is_dir()


async def test_packs_that_the_index_lacks_are_found_when_their_disk_returns(box):
    shutil.copytree(box.root / "meta", box.root / "older")
    async with box.running():
        await box.put(LATER, "second")
    shutil.rmtree(box.root / "meta")
    (box.root / "older").rename(box.root / "meta")
    box.unmount()
    async with box.running() as store:
        assert box.node.losses.open, "the other disk shows that the metadata is older"
        box.mount()
        await box.directory().disk.examine(30)
        with pytest.raises(NodeError, match="still indexing"):
            await store.absent([named(LATER)])
        await box.catch_up()
        await box.assert_stored(SECOND, LATER)


@pytest.mark.parametrize("names", [("first", "second"), ("second",)])
async def test_a_read_only_disk_is_read_and_takes_writes_again(box, names):
    box.second.is_read_only = True
    before = box.contents()
    async with box.running(names):
        assert (
            box.directory().disk.state is DiskState.READ_ONLY and box.directory().has_current_format
        )
        await box.assert_stored(SECOND)
        assert box.contents() == before
        box.files.recover()
        await box.catch_up()
        assert box.directory().disk.state is DiskState.WORKING
        await box.put(LATER, "second")


@pytest.mark.parametrize("is_ours", [True, False])
async def test_a_bad_sector_in_the_marker_leaves_the_blocks_readable(box, is_ours):
    box.second.bad_bytes.add((f"{box.root}/second/{MARKER_NAME}", 0))
    if not is_ours:
        (box.root / "second" / POSITION_NAME).write_bytes(b"of another node's metadata")
    async with box.running():
        await (box.assert_stored if is_ours else box.assert_unavailable)(SECOND)
        await box.put(LATER, "first")


async def test_an_emptied_disk_is_neither_needed_nor_used_until_it_is_made_new(box):
    async with box.running() as store:
        await store.delete(named(SECOND))
        await box.put(LATER, "second")
        box.directory().disk.note(DiskEvent.EMPTYING_FINISHED)
        await store.delete(named(LATER))
    before = box.contents()
    box.unmount()
    for names in (("first", "second"), ("first",)):
        async with box.running(names):
            assert box.node.state.get(BLOCKS_LOST) is None and box.contents() == {}
    box.mount()
    async with box.running() as store:
        await box.catch_up()
        assert box.directory().disk.state is DiskState.EMPTIED and not box.node.losses.open
        assert await store.absent([named(FIRST), named(LATER)]) == [named(LATER)]
    assert box.contents() == before
    box.unmount()
    (box.root / "second" / MARKER_NAME).touch()
    async with box.running():
        assert box.node.state.get(BLOCKS_LOST) is None
        await box.put(LATER, "second")
        await box.assert_stored(FIRST, LATER)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("is_mount_point", [True, False])
async def test_a_blank_disk_at_the_path_of_an_emptied_one_is_new(box, is_mount_point, monkeypatch):
    async with box.running():
        box.directory().disk.note(DiskEvent.EMPTYING_FINISHED)
    box.unmount()
    path = str(box.root / "second")
    if is_mount_point:
        monkeypatch.setattr(box.files, "device", lambda each: int(each == path))
    else:
        offer_directory(box.files, path)
    async with box.running():
        assert box.directory().disk.state is DiskState.WORKING
        await box.put(LATER, "second")


async def test_a_missing_disk_may_have_single_files_until_it_is_seen_without(box):
    damage(Path(BlockName(named(b"old")).path_in(box.second.path)), b"old")
    async with box.running():
        pass
    box.unmount()
    async with box.running() as store:
        with pytest.raises(DiskUnavailable):
            store.has(named(b"old"))
        box.mount()
        await box.catch_up()
        await box.assert_stored(b"old")


async def test_a_disk_whose_packs_cannot_be_listed_does_not_stop_the_start(box, monkeypatch):
    def names(self, directory, names=LocalFiles.names):
        if directory.endswith("second/packs"):
            raise OSError(errno.EIO, "Input/output error")
        return names(self, directory)

    monkeypatch.setattr(LocalFiles, "names", names)
    async with box.running():
        assert box.directory().disk.health.evidence.reason == "Input/output error"
        await box.assert_stored(FIRST)
        await box.assert_unavailable(SECOND)


async def test_no_snapshot_is_written_where_a_missing_disk_belongs(box):
    box.unmount()
    async with box.running(metadata_snapshots_dir=f"{box.second.path}/snapshots"):
        with pytest.raises(StorageFailed, match="its disk is missing"):
            await box.node.metadata.snapshot("early")
        assert box.contents() == {}
        box.mount()
        await box.catch_up()
        assert await box.node.metadata.snapshot("late") == f"{box.second.path}/snapshots/late"


async def test_read_only_metadata_is_served_only_by_a_single_node(box, monkeypatch):
    meta, restarted = box.files.disk(box.root / "meta"), []
    meta.is_read_only = True
    with pytest.raises(DataDirError, match="only a single node can start"):
        async with box.running():
            pass
    meta.recover()
    async with box.running():
        await box.node.layout.use_single_node(1 << 30)
    (box.root / "meta/metalog/manifest.copy").unlink()
    meta.is_read_only, before = True, box.contents("meta")
    monkeypatch.setattr(restarts, "RECHECK_SECONDS", 0)
    async with box.running():
        await box.assert_stored(FIRST, SECOND)
        with pytest.raises(Unavailable, match="read-only file system"):
            await box.node.buckets.create(global_alias="photos")
        assert box.contents("meta") == before
        meta.recover()
        await until_async(lambda: box.is_working(DiskRole.METADATA))
        await restarts.restart_when_writable(box.node, lambda: restarted.append(True))
    assert restarted


async def test_the_recount_for_a_storage_limit_waits_for_a_missing_disk(box):
    async with box.running() as store:
        worker, store.space.limit = UsageWorker(store, SystemClock()), 1 << 30
        box.second.is_gone = True
        await box.node.disks.examine()
        assert await worker.work() == IDLE and not store.space.counted.is_set()
        assert worker.progress().freeform == ("waiting for a disk",)
        box.second.recover()
        await box.catch_up()
        assert await worker.work() != IDLE


async def test_failed_metadata_causes_a_limited_number_of_restarts(box, monkeypatch, caplog):
    meta, restarted = box.files.disk(box.root / "meta"), []
    monkeypatch.setattr(restarts, "RECHECK_SECONDS", 0.001)
    monkeypatch.setattr(restarts, "RESTARTS_MAX", 1)

    async def has_outcome():
        await box.node.disks.examine()
        return restarted or "has failed again" in caplog.text

    for expected in ([True], []):
        restarted.clear()
        async with (
            box.running(),
            in_background(restarts.restart_when_writable(box.node, lambda: restarted.append(True))),
        ):
            meta.is_dead = True
            with pytest.raises(NodeError):
                await box.node.state.set("test", b"value")
            assert not restarted
            meta.recover()
            await until_async(has_outcome)
            assert restarted == expected


def test_old_restarts_do_not_count_even_after_the_clock_was_set_back():
    day = restarts.PERIOD_MS
    assert restarts.recent([0, day + 1, 2 * day + 5, 9 * day], 2 * day) == [day + 1, 2 * day + 5]


async def test_the_files_that_commands_read_stay_mapped_while_the_node_runs(tmp_path):
    names = ["garage.toml", "secret", "meta/node_key", "meta/node_key.pub"]
    (tmp_path / "meta").mkdir()
    for name in names:
        (tmp_path / name).write_text(f'rpc_secret_file = "{tmp_path}/secret"')
    (tmp_path / "meta/joined.toml").touch()
    config = from_table(settings(tmp_path), f"{tmp_path}/garage.toml", GlobalFlags())

    def mapped():
        maps = Path("/proc/self/maps").read_text()
        return [name for name in names if f"{tmp_path}/{name}\n" in maps]

    async with keys_cached(config):
        assert mapped() == names
    assert mapped() == []


async def test_a_box_remembers_the_errors_that_left_its_metadata_read_only(box):
    meta, card = box.files.disk(box.root / "meta"), str(box.root)
    async with box.running(card=card):
        meta.is_dead = True
        with pytest.raises(NodeError):
            await box.node.state.set("test", b"value")
        meta.is_dead, meta.is_read_only = False, True
    meta.recover()
    async with box.running(card=card):
        await box.node.disks.examine()
        (own,) = (each for each in box.node.disks if each.role is DiskRole.METADATA)
        assert own.state is DiskState.FAILING
    assert not (box.root / "unsaved-disk-errors").exists()
