"""Workloads for the pack store on a simulated disk, and the checks after a crash.

A workload marks each acknowledgement in the disk's journal, so a check knows which blocks a crash
at any point must keep. The metadata store is the real one, on the same disk.
"""

from __future__ import annotations

import asyncio
import gc
import itertools
import os
import random
from collections import Counter
from contextlib import asynccontextmanager, contextmanager

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_index import location_row
from garage_lite.core.errors import DataDirError, NodeError, StartupError
from garage_lite.core.ports import OpenMode
from garage_lite.core.table.schema import Removal
from garage_lite.core.workers.block_files.convert import convert, finish_conversion
from tests.core.block_files import put_files
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.pack_world import maintain, move_packs, packed_blocks
from tests.sim.harness.blocks import PADDING_BYTES, index_errors, locations, packs
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, SimEntropy

PACK_BYTES = 64 * 1024
SIZES = (3100, 21_000, 5000, 9000, 3500, 26_000, 7000, 4032, 6000, 5500)
CONTENTS = [*(noise(seed, size) for seed, size in enumerate(SIZES)), b"compressible " * 900]
SMALL = [noise(100 + seed, 3900) for seed in range(16)]
"""Too small to cover a page, so only moving their neighbours frees their space."""
ONE, TWO = ("data",), ("data", "more")
CHANGES = ("write", "sync", "sync_directory", "truncate", "punch_hole", "remove")
REPEATS = 1 if os.environ.get("HYPOTHESIS_PROFILE") == "deep" else 4
"""Of the calls of one kind on one path, one in so many fails. Each of the `CHANGES` fails."""


class World:
    """A disk, and operations that record what the store has acknowledged."""

    def __init__(self, files=None, *, holes=True, boots=0, snapshots=True):
        self.files = files or SimFiles()
        self.files.has_holes &= holes
        self.refused = 0
        self.store = None
        self._boots = itertools.count(boots)
        self._takes_snapshots = snapshots

    @asynccontextmanager
    async def running(self, names=ONE):
        self.files.mark(("directories", names))
        options = {"clock": SimClock(), "entropy": SimEntropy(next(self._boots))}
        async with packed_blocks(
            self.files, "", names=names, pack_bytes=PACK_BYTES, **options
        ) as self.store:
            self.snapshot()
            yield self.store

    async def play(self, workload):
        with self._may_fail(DataDirError, StartupError):
            await workload(self)

    @contextmanager
    def _may_fail(self, *others):
        try:
            yield
        except (NodeError, *others):
            self.refused += 1
            self.files.mark(("refused", None))

    def snapshot(self):
        if not self._takes_snapshots:
            return
        paths = self.files.disk.cut(None, 0).paths().items()
        saved = {path: bytes(inode.content) for path, inode in paths if path.startswith("/meta/")}
        self.files.mark(("snapshot", saved))

    async def put(self, *contents):
        await asyncio.gather(*map(self._put, contents))

    async def _put(self, content):
        self.files.mark(("putting", content))
        with self._may_fail():
            await put_batch(self.store, [(named(content), [content])], compress=True)
            self.files.mark(("put", content))

    async def put_files(self, *contents):
        for one in contents:
            self.files.mark(("putting", one))
            with self._may_fail(OSError):
                await put_files(self.store, [(named(one), [one])], compress=True)
                self.files.mark(("put", one))

    async def put_batch(self, contents):
        """Store blocks in this order. That of concurrent puts is up to the event loop."""
        for one in contents:
            self.files.mark(("putting", one))
        with self._may_fail():
            await put_batch(self.store, [(named(one), [one]) for one in contents], compress=True)
            for one in contents:
                self.files.mark(("put", one))

    async def put_slowly(self, contents, meanwhile):
        """Append without a sync, and commit the rows only after other work and a snapshot."""
        with self._may_fail(), self.store.begin_write() as write:
            await write.add([(named(one), [one]) for one in contents], compress=True, sync=False)
            await meanwhile()
            self.snapshot()
            await write.sync()
            await self.store.index.write(write.rows())
            for one in contents:
                self.files.mark(("put", one))

    async def delete(self, *contents):
        await asyncio.gather(*map(self._delete, contents))

    async def _delete(self, content):
        self.files.mark(("deleting", content))
        with self._may_fail():
            await self.store.delete(named(content))

    async def maintain(self):
        with self._may_fail():
            await maintain(self.store)

    async def copies(self):
        found = []
        for directory in self.store.directories:
            leaf = 0
            while (batch := await self.store.next_leaf(directory, leaf)) is not None:
                leaf, found = batch[0] + 1, found + batch[1]
        return found


# --- workloads


async def appends(world):
    async with world.running():
        await world.put(CONTENTS[0])
        await world.put(*CONTENTS[:4])
        await world.put_slowly([CONTENTS[4], CONTENTS[7]], lambda: world.put(CONTENTS[6]))
        await world.put(CONTENTS[5], *CONTENTS[8:])
        await world.maintain()


async def deletes(world):
    """In this order, the pack keeps enough records that compaction only punches holes in it."""
    async with world.running():
        await world.put_batch([CONTENTS[number] for number in (5, 4, 3, 0, 2, 1)])
        world.snapshot()
        await world.delete(CONTENTS[1], CONTENTS[2])
        await world.put(CONTENTS[1])
        await world.delete(CONTENTS[5])
        await world.maintain()


async def compaction(world):
    async with world.running():
        await world.put_batch(SMALL)
        world.snapshot()
        await world.delete(*SMALL[::2])
        await asyncio.gather(world.maintain(), world.put(SMALL[0], CONTENTS[2]))


async def deletes_during_a_move(world):
    """Delete a block, and replace another, after compaction has read them."""
    async with world.running():
        await world.put_batch(SMALL)
    async with world.running() as store:
        await world.delete(*SMALL[::2])
        appender = store.packs.appender
        original = appender.submit

        def submit(directory, job, **options):
            if not options.get("durable"):
                return original(directory, job, **options)
            del appender.submit

            async def later():
                await world.delete(SMALL[15], SMALL[13])
                await world.put(SMALL[13])
                await original(directory, job, **options)

            return asyncio.ensure_future(later())

        appender.submit = submit
        await world.maintain()
        if not (world.refused or store.rescan.unreadable):
            assert store.compaction.moved_bytes
            assert not store.has(named(SMALL[15])), "a deleted block came back"


async def compaction_on_a_full_disk(world):
    async with world.running():
        await world.put_batch(SMALL)
        await world.delete(*SMALL[::2])
        world.files.capacity = world.files.used_bytes() + 3 * 4096
        try:
            await world.maintain()
            assert world.refused or world.store.compaction.moved_bytes
        finally:
            world.files.capacity = 1 << 40


async def merging(world):
    for content in CONTENTS[2:5]:
        async with world.running():
            await world.put(content)
    async with world.running() as store:
        for pack in store.pack_sizes():
            with world._may_fail():
                async for _ in store.compaction.compact(pack, merge=True):
                    pass
        assert world.refused or store.rescan.unreadable or len(packs(world.files)) == 1


async def rebalance(world):
    async with world.running():
        await world.put(*CONTENTS[:6])
    async with world.running(TWO) as store:
        with world._may_fail(OSError):
            await move_packs(store, *sorted(store.directories, key=lambda each: each.path))
        await world.maintain()


async def conversion(world):
    async with world.running():
        await world.put_files(*CONTENTS[:3], CONTENTS[-1])
    async with world.running() as store:
        copies = await world.copies()
        await convert(store, store.directories[0], copies[:2])
        await asyncio.gather(
            convert(store, store.directories[0], copies[2:]),
            world.put(CONTENTS[0], CONTENTS[4]),
            world.delete(CONTENTS[2]),
        )
        await finish_conversion(store)


async def rescan(world):
    """Rebuild a lost index, with a pack that has holes."""
    async with world.running():
        await world.put(*CONTENTS[:8])
        await world.delete(CONTENTS[1])
    world.files.mark(("losing", None))
    replace_metadata(world.files, {}, ONE)
    world.files.mark(("lost", None))
    async with world.running():
        await world.put(CONTENTS[0])
        await world.maintain()


WORKLOADS = (
    appends,
    deletes,
    compaction,
    deletes_during_a_move,
    compaction_on_a_full_disk,
    merging,
    rebalance,
    conversion,
    rescan,
)


# --- checks


class Promises:
    """What the marks before a crash say."""

    def __init__(self, marks):
        self.kept, self.begun = {}, {}
        self.names, self.snapshots, self.is_losing = ONE, [], False
        for kind, value in marks:
            if kind == "put":
                self.kept[value] = None
            elif kind == "putting":
                self.begun[value] = None
            elif kind == "deleting":
                self.kept.pop(value, None)
            elif kind == "snapshot":
                self.snapshots.append(value)
            elif kind == "directories" and value != self.names:
                self.names, self.snapshots = value, []
            elif kind in ("losing", "lost"):
                self.snapshots, self.is_losing = [], kind == "losing"

    def fingerprint(self):
        """Differs between two points of one workload if `check` expects something else there."""
        return frozenset(self.kept), self.names, len(self.snapshots), self.is_losing


def replace_metadata(files, saved, names):
    """Install a snapshot. Without one, empty the markers, so that the node accepts its data."""
    fault, files._fault = files._fault, None
    contents = dict(saved)
    for path in files.paths():
        is_marker = path in [f"/{name}/{MARKER_NAME}" for name in names]
        if path.startswith("/meta/") or (is_marker and not saved):
            files.remove(path)
            files.sync_directory(path.rpartition("/")[0])
            contents |= {path: b""} if is_marker else {}
    for path, content in contents.items():
        files.make_directory(path.rpartition("/")[0])
        file = files.open(path, OpenMode.CREATE)
        file.write_at(0, [content])
        file.sync()
        files.sync_directory(path.rpartition("/")[0])
    files.fail_if(fault)


async def _assert_intact(store, contents):
    for content in contents:
        assert store.has(named(content)), "an acknowledged block is missing"
        assert await store.get(named(content)) == content


def _free_closed_stores():
    """The collector is off during a run, and a closed store is a cycle that holds its disk."""
    gc.collect(2 if gc.get_count()[2] >= 9 else 1)


async def check(files, promises, metadata="same", boots=1000):
    """Restart with the "same" metadata, the "oldest" or "newest" snapshot, or "none"."""
    _free_closed_stores()
    if metadata == "none" or promises.is_losing:
        replace_metadata(files, {}, promises.names)
    elif metadata != "same" and promises.snapshots:
        snapshot = promises.snapshots[0 if metadata == "oldest" else -1]
        replace_metadata(files, snapshot, promises.names)
    async with World(files, boots=boots, snapshots=False).running(promises.names) as store:
        rows = store.index._replica.durable
        await _assert_intact(store, promises.kept)
        if metadata in ("same", "none"):  # a snapshot also lists the blocks that were deleted since
            served = [block for block, _ in locations(rows) if store.has(block)]
            found = await store.get_stored_batch(served, map(store.index.location, served))
            assert len(found) == len(served), "a torn block is indexed"
        await maintain(store)
        await _assert_intact(store, promises.kept)
        if metadata in ("same", "none"):
            assert not index_errors(rows, files)
            _assert_compact(rows, files)


def _assert_compact(rows, files):
    for path, inode in packs(files).items():
        live = sum(at.end - at.offset for _, at in locations(rows) if at.pack.hex() in path)
        assert live and inode.allocated - live <= max(live // 4, PADDING_BYTES), "space is wasted"


async def check_after_a_kill(files, promises):
    """Restart on the page cache, store every block again, and then cut the power."""
    if promises.is_losing:
        return
    world = World(files, boots=2000, snapshots=False)
    async with world.running(promises.names):
        await world.put(*promises.begun)
        assert not world.refused
        after = files.crash(random.Random(0), 0.0)
    promises.kept |= promises.begun
    await check(after, promises)


async def check_power_cuts(workload, *, holes=True, variants=1):
    """Check the states after each operation of a workload, and return their number.

    Many power cuts leave the same disk with the same promises. Those are checked once.
    """
    world = World(holes=holes)
    await workload(world)
    assert not world.refused
    kinds, count = itertools.cycle(("newest", "none", "oldest", "same")), 0
    checked = set()
    for crash in world.files.crashes(1, variants):
        if not any(kind == "putting" for kind, _ in crash.marks):
            continue
        promises = Promises(crash.marks)
        state = (crash.files.disk.fingerprint(), promises.fingerprint())
        for kind in dict.fromkeys(("same", next(kinds))):
            count += 1
            if (state, kind) in checked:
                continue
            checked.add((state, kind))
            try:
                await check(crash.files.copy(), promises, kind)
            except Exception as error:
                error.add_note(f"after {crash.kind}, with metadata: {kind}")
                raise
    return count


async def check_kills(workload):
    world = World()
    await workload(world)
    for point, (name, _) in enumerate(world.files.journal, 1):
        promises = Promises(world.files.marks(point))
        if name != "mark" and promises.begun:
            await check_after_a_kill(world.files.copy(point), promises)


async def check_compaction_during_a_rescan():
    """Lose some rows of a sealed pack, and try to compact it before it is scanned again."""
    world = World()
    async with world.running():
        await world.put(*CONTENTS)
    async with world.running() as store:
        await store.index.write([Removal(location_row(named(one))) for one in CONTENTS[1:]])
        store.index.is_damaged = True
        await store.rescan_if_damaged()
        pack = b""
        while (found := store.index.next_garbage(pack)) is not None:
            pack = found[0]
            async for _ in store.compaction.compact(*found):
                pass
        await maintain(store)
        await _assert_intact(store, CONTENTS)


def _first_refusal(files):
    """Return the point at which an operation first failed, or else the end of the journal."""
    refusal = ("mark", (("refused", None),))
    return files.journal.index(refusal) if refusal in files.journal else len(files.journal)


async def check_errors(workload, error, *, forever=False, only=None):
    """Fail each call on the data directories in turn, and return how many runs noticed."""
    noticed = 0
    for nth in itertools.count():
        asyncio.get_running_loop().random.seed(0)  # the same calls in the same order each time
        world, calls, made = World(snapshots=False), itertools.count(), Counter()

        def fault(call, path, nth=nth, calls=calls, made=made):
            if path.startswith("/meta") or (only and call not in only):
                return 0
            made[call, path] += 1
            if call not in CHANGES and (made[call, path] - 1) % REPEATS and not forever:
                return 0
            number = next(calls)
            return error if number == nth or (forever and number > nth) else 0

        world.files.fail_if(fault)
        await world.play(workload)
        if next(calls) <= nth:
            return noticed
        noticed += bool(world.refused)
        marks = world.files.marks(len(world.files.journal))
        try:
            await check(world.files.crash(random.Random(nth), 0.0), Promises(marks))
            point = _first_refusal(world.files)
            await check_after_a_kill(world.files.copy(point), Promises(world.files.marks(point)))
        except Exception as failure:
            failure.add_note(f"after call {nth} failed")
            raise
    raise AssertionError
