"""Tests how an appliance sets a node's directories aside, finds them again and deletes them."""

from __future__ import annotations

import asyncio
import errno
import shutil
import threading
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from garage_lite.appliance.data_locations import describe_location
from garage_lite.appliance.old_data import OldDataKeeper
from garage_lite.core.block.markers import MARKER_NAME, marker_text
from garage_lite.core.disk.block.directories import is_unused
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.errors import Conflict
from garage_lite.core.layout.membership import Membership
from garage_lite.core.limits import GIB, MIB
from garage_lite.core.tasks import in_background
from garage_lite.system import SystemClock
from garage_lite.web.console.state.machine import DataLocation
from garage_lite.web.console.state.old_data import OldFolder, OldNode
from garage_lite.web.console.wizard.add_disk import _leftover_disks
from garage_lite.web.console.wizard.offline_jobs import _leaving_intro
from garage_lite.web.console.wizard.old_data import offer
from garage_lite.web.console.wizard.storage import capacity_of
from garage_lite.web.i18n import translate
from tests.support.waiting import until_async

NODE = "ab" * 32
OLD = ".old-node-abababababababab"


class PowerCut(BaseException):
    pass


class Disks(LocalFiles):
    """Real files, of which some directories act as mount points."""

    def __init__(self):
        self.mount_points = set()
        self.before_change = lambda path: None

    def rename(self, source, target):
        self._change(source)
        super().rename(source, target)

    def remove(self, path):
        self.before_change(path)
        super().remove(path)

    def remove_directory(self, path):
        self._change(path)
        super().remove_directory(path)

    def _change(self, path):
        self.before_change(path)
        if path in self.mount_points:
            raise OSError(errno.EBUSY, "Device or resource busy", path)

    def sync_directory(self, path):
        """The tests cut no real power."""

    sync_file_system = sync_directory


class Box:
    """A card, and a node on two disks."""

    def __init__(self, root: Path):
        self.root, self.files, self.in_use = root, Disks(), []
        self.meta, self.data, self.second = root / "a/meta", root / "a/data", root / "b/data"
        self.fill()

    def fill(self):
        (self.meta / "metalog").mkdir(parents=True)
        (self.meta / "metalog/segment-1").write_bytes(b"rows")
        (self.meta / "node_key.pub").write_bytes(bytes.fromhex(NODE))
        for digit, data in (("1", self.data), ("2", self.second)):
            (data / "packs").mkdir(parents=True)
            (data / "packs/one.pack").write_bytes(b"x" * MIB)
            (data / MARKER_NAME).write_text(marker_text(bytes.fromhex(digit * 32), NODE))

    async def start(self):
        card = str(self.root / "card")
        self.keeper = OldDataKeeper(self.files, SystemClock(), card, lambda: self.in_use)
        await self.keeper.load()
        return self

    async def abandon(self):
        data_dirs = {str(self.data): "1" * 32, str(self.second): "2" * 32}
        async with self.keeper.setting_aside(NODE, str(self.meta), data_dirs):
            self.in_use = []

    async def shown(self):
        nodes = await self.keeper.refresh()
        return [[self.short(each.path) for each in node.folders] for node in nodes]

    def short(self, path):
        return str(Path(path).relative_to(self.root))

    def form(self, number=0):
        node = self.keeper.nodes[number]
        return node.name, node.at_ms, [each.path for each in node.folders]

    async def delete(self, *form):
        await self.keeper.delete(*(form or self.form()))
        await until_async(lambda: not self.keeper.is_deleting, 10)

    def packs(self):
        return sorted(self.short(each.parents[1]) for each in self.root.rglob("one.pack"))


ALL = [f"a/data{OLD}", f"a/meta{OLD}", f"b/data{OLD}"]


@pytest.fixture
async def box(tmp_path):
    return await Box(tmp_path).start()


async def test_a_second_node_with_the_same_id_is_kept_and_deleted_separately(box):
    await box.abandon()
    box.fill()
    await box.abandon()
    assert await (await box.start()).shown() == [ALL, [f"{path}-2" for path in ALL]]
    assert 2 * MIB <= box.keeper.nodes[0].size < 3 * MIB
    await box.delete()
    assert box.packs() == [f"a/data{OLD}-2", f"b/data{OLD}-2"]
    assert len(await box.shown()) == 1


@pytest.mark.parametrize("kind", ["mount point", "link"])
async def test_a_directory_that_has_to_stay_is_emptied(box, kind):
    if kind == "link":
        box.second.rename(box.root / "elsewhere")
        box.second.symlink_to(box.root / "elsewhere")
    else:
        box.files.mount_points.add(str(box.second))
    (box.second / "lost+found").mkdir()
    await box.abandon()
    assert await box.shown() == [[*ALL[:2], f"b/data/{OLD}"]]
    assert (box.second / OLD / "packs/one.pack").exists()
    assert is_unused(box.files, str(box.second)) and not (box.second / MARKER_NAME).exists()
    box.in_use = [str(box.second)]  # by the next node
    (box.second / "new").touch()
    await box.delete()
    assert sorted(each.name for each in box.second.iterdir()) == ["lost+found", "new"]


@pytest.mark.parametrize("renames", range(6))
async def test_setting_aside_goes_on_after_a_power_cut(box, renames):
    box.files.mount_points.add(str(box.second))
    left = iter(range(renames))

    def cut(path):
        has_begun = (box.root / "card/old-data.json").exists()
        if has_begun and next(left, None) is None:
            raise PowerCut

    box.files.before_change = cut
    with pytest.raises(PowerCut):
        await box.abandon()
    box.files.before_change = lambda path: None
    assert await (await box.start()).shown() == [[*ALL[:2], f"b/data/{OLD}"]]
    assert box.packs() == [f"a/data{OLD}", f"b/data/{OLD}"]


async def test_a_node_that_is_still_configured_after_a_power_cut_stays(box):
    with pytest.raises(PowerCut):
        async with box.keeper.setting_aside(NODE, str(box.meta), {str(box.data): "1" * 32}):
            raise PowerCut
    box.in_use = [str(box.meta), str(box.data)]
    assert await (await box.start()).shown() == []
    box.in_use = []
    assert await (await box.start()).shown() == []
    assert box.packs() == ["a/data", "b/data"]


async def test_the_blocks_stay_while_the_metadata_cannot_move(box):
    def fail(path):
        if path == str(box.meta):
            raise OSError(errno.EIO, "Input/output error")

    box.files.before_change = fail
    await box.abandon()
    assert box.packs() == ["a/data", "b/data"]


async def test_a_missing_disk_is_set_aside_when_that_very_disk_returns(box):
    (box.root / "b").rename(box.root / "unplugged")
    await box.abandon()
    assert box.keeper.nodes[0].absent == (str(box.second),)
    form = box.form()
    box.second.mkdir(parents=True)
    (box.second / MARKER_NAME).write_text(marker_text(b"3" * 16, "cd" * 32))
    assert await box.shown() == [ALL[:2]]
    shutil.rmtree(box.root / "b")
    (box.root / "unplugged").rename(box.root / "b")
    with pytest.raises(Conflict, match="have changed"):  # The owner has not seen that folder.
        await box.delete(*form)
    assert await box.shown() == [ALL]


async def test_folders_of_an_earlier_release_are_found_and_count_as_room(box):
    for directory in (box.meta, box.data):
        directory.rename(f"{directory}{OLD}")
    (box.root / "a/photos.old-node-mine").mkdir()
    before_ms = SystemClock().now_ms()
    (node,) = await box.keeper.refresh([str(box.root / "a")])
    assert [box.short(each.path) for each in node.folders] == ALL[:2]
    assert before_ms - 60_000 < node.at_ms <= before_ms
    place = describe_location(box.files, str(box.root / "a"))
    more = capacity_of(await box.keeper.with_old_bytes(place), 10) - capacity_of(place, 10)
    assert MIB // 20 <= more < MIB // 5


async def test_only_what_was_shown_and_is_unused_is_deleted(box):
    await box.abandon()
    name, at_ms, paths = box.form()
    for form in (
        (name, at_ms, [*paths, str(box.root / "card")]),
        (name, at_ms - 1, paths),
        ("other", at_ms, paths),
        (name, at_ms, []),
    ):
        with pytest.raises(Conflict, match="have changed"):
            await box.delete(*form)
    with locked(f"{box.meta}{OLD}"), pytest.raises(Conflict, match="an export uses"):
        await box.delete()
    box.data.symlink_to(f"{box.data}{OLD}")
    box.in_use = [str(box.data)]
    with pytest.raises(Conflict, match="a node or"):
        await box.delete()
    assert box.packs() == [f"a/data{OLD}", f"b/data{OLD}"]


async def test_a_deletion_enters_no_link_and_no_mount_point(box):
    (box.root / "mine").mkdir()
    (box.root / "mine/photo").touch()
    (box.data / "link").symlink_to(box.root / "mine")
    await box.abandon()
    box.files.mount_points.add(f"{box.second}{OLD}/packs")
    await box.delete()
    assert "busy" in box.keeper.failure
    assert box.packs() == [f"b/data{OLD}"] and (box.root / "mine/photo").exists()


async def test_a_deletion_leaves_the_loop_free_and_can_be_repeated(box):
    await box.abandon()
    is_slow, may_go_on = threading.Event(), threading.Event()

    def hold(path):
        if path.endswith(f"b/data{OLD}/packs"):
            is_slow.set()
            assert may_go_on.wait(10)

    box.files.before_change = hold
    async with in_background(box.keeper.run()):
        await box.keeper.delete(*box.form())
        await until_async(is_slow.is_set, 10)
        assert await box.shown() == [ALL[2:]]
        with pytest.raises(Conflict, match="already"):
            await box.keeper.delete(*box.form())
    may_go_on.set()  # The process is stopping.
    await asyncio.sleep(0.05)
    assert await (await box.start()).shown() == [ALL[2:]]
    assert box.keeper.nodes[0].is_partly_deleted and box.packs() == [f"b/data{OLD}"]
    await box.delete()
    assert await box.shown() == [] and box.packs() == []


@pytest.mark.parametrize(("free", "size", "warns"), [(1, 0, True), (9, 10, True), (9, 8, False)])
def test_the_wizard_warns_if_the_old_data_takes_the_room(free, size, warns):
    node = OldNode("ab", 0, (OldFolder(f"/disk/data{OLD}", size * GIB, 1, free * GIB),))
    machine = SimpleNamespace(old_data=SimpleNamespace(nodes=[node]))
    ctx = SimpleNamespace(machine=machine, language="en", t=partial(translate, "en"))
    markup = offer(ctx)
    assert f"/disk/data{OLD}" in markup and ("Little room is left" in markup) is warns


async def test_a_disk_of_the_earlier_node_can_be_added_although_it_is_mounted():
    def place(mount, **more):
        return DataLocation(f"{mount}/garage-lite", GIB, GIB, **more)

    used, left = place("/srv/disk-aaaaaaaa"), place("/srv/disk-bbbbbbbb")
    others = [place("/srv/disk-cccccccc", existing_node=NODE), place("/mnt/photos")]
    machine = AsyncMock()
    machine.settings.data_directories.return_value = [f"{used.path}/data"]
    machine.locations.return_value = [used, left, *others]
    assert await _leftover_disks(SimpleNamespace(machine=machine)) == {left.path: left}


@pytest.mark.parametrize("state", ["retiring", "stalled", "retired", "split"])
def test_the_page_says_what_the_other_boxes_lose(state):
    page = _leaving_intro(SimpleNamespace(t=partial(translate, "en")), Membership(state))
    assert "go out of reach" in page and "uses the disk" in page
    assert ("the cluster may still need it" in page) is (state == "retiring")
    assert ("may have the only copy of your files" in page) is (state == "stalled")
    assert ("lose its copies" in page) is (state == "split")
