"""Tests when a node raises data of format 1 to the current format, and what it does until then."""

import asyncio
import errno
from contextlib import asynccontextmanager, closing
from pathlib import PurePath

import pytest

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.block.format import StoredBlock
from garage_lite.core.disk.lsm.repair import repair
from garage_lite.core.disk.pack.move import PackMover
from garage_lite.core.errors import DiskUnavailable, Unavailable
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.node import Platform, running_node
from tests.core.block_files import (
    lower_manifest,
    lower_marker,
    manifest_format,
    marker_format,
    write_block_file,
)
from tests.core.blocks_on_disk import named, noise, put_batch
from tests.core.disk.lsm.examination import look
from tests.core.disk.lsm.metadata_world import DIRECTORY, open_store
from tests.core.pack_world import packed_blocks
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, SimEntropy, run
from tests.support.node_settings import settings

METALOG = "/node/meta/metalog"
A, B = "/node/a", "/node/b"
OLD = {A: [noise(1), b"compressible " * 500], B: [noise(2)]}
NEW = noise(3)
RETRY_SECONDS = 70
"""Long enough for the test write to a faulty disk, and for the next attempt after it."""
CHANGES = ("write", "sync", "rename", "sync_directory")


@asynccontextmanager
async def running(files, paths=(A,), *, final=None, read_only=()):
    """Run a node with its workers, and yield its block store. With `final`, it is on trial."""
    listed = [{"path": path, "capacity": "1G"} for path in paths]
    listed += [{"path": path, "read_only": True} for path in read_only]
    config = from_table(settings(PurePath("/node"), data_dir=listed), None, GlobalFlags())
    files.make_directory(config.metadata_dir)
    platform = Platform(files, SimClock(), SimEntropy(len(files.journal)), update_final=final)
    async with running_node(config, key_from_seed(b"k" * 32), platform, 64 * KIB) as node:
        await node.layout.use_single_node(1 << 30)
        yield node.storage.blocks.store.files


async def in_format_1(paths=(A,), old=OLD):
    files = SimFiles()
    async with running(files, paths):
        pass
    lower_manifest(files, METALOG)
    for path in paths:
        lower_marker(files, path)
        for content in old.get(path, ()):
            write_block_file(files, path, named(content), content, compress=True)
    return files


def formats(files, paths=(A,)):
    return [manifest_format(files, METALOG), *(marker_format(files, path) for path in paths)]


def block_files(files, directory):
    below = (path for path in files.paths() if path.startswith(f"{directory}/"))
    return sorted(path for path in below if len(PurePath(path).name) >= 64)


def has_packs(files, directory):
    return any(path.startswith(f"{directory}/packs/") for path in files.paths())


def directory_at(store, path):
    return next(each for each in store.directories if each.path == path)


async def put_block(store, content=NEW):
    await put_batch(store, [(named(content), [content])], compress=False)


async def assert_stored(store, contents):
    assert [await store.get(named(each)) for each in contents] == contents


async def assert_recovers(files, store):
    """Without a restart, the node raises the format, converts its files and takes writes."""
    await asyncio.sleep(RETRY_SECONDS)
    assert formats(files) == [2, 2] and not block_files(files, A)
    await put_block(store)
    await assert_stored(store, [*OLD[A], NEW])


def test_format_1_is_raised_at_the_start_and_converted():
    async def main():
        files = await in_format_1((A, B))
        async with running(files, (A, B)) as store:
            assert formats(files.crash(None, 0.0), (A, B)) == [2, 2, 2]
            await put_block(store)
            await asyncio.sleep(RETRY_SECONDS)
            assert not block_files(files, "/node") and store.is_fully_indexed
            await assert_stored(store, [*OLD[A], *OLD[B], NEW])

    run(main())


def test_a_trial_serves_reads_and_keeps_format_1_until_it_ends():
    async def main():
        files, final = await in_format_1(), asyncio.Event()
        before = block_files(files, A)
        files.make_directory(f"{A}/ab/cd")
        async with running(files, final=final) as store:
            await asyncio.sleep(10 * RETRY_SECONDS)
            await assert_stored(store, OLD[A])
            with pytest.raises(Unavailable, match="the update is still on trial"):
                await put_block(store)
            with pytest.raises(Unavailable, match="the update is still on trial"):
                await store.check_room()
            await store.index.metadata.flush()
        assert formats(files) == [1, 1] and not has_packs(files, A)
        assert block_files(files, A) == before and files.exists(f"{A}/ab/cd")
        async with running(files, final=final) as store:
            final.set()
            await assert_recovers(files, store)

    run(main())


@pytest.mark.parametrize("is_new", [True, False])
def test_a_trial_does_not_affect_a_store_of_the_current_format(is_new):
    async def main():
        files = SimFiles() if is_new else await in_format_1()
        if not is_new:
            async with running(files):
                write_block_file(files, A, named(b"left"), b"left")
        async with running(files, (A, B), final=asyncio.Event()) as store:
            await put_block(store)
            await asyncio.sleep(RETRY_SECONDS)
            await assert_stored(store, [NEW] if is_new else [*OLD[A], b"left", NEW])
            assert formats(files, (A, B)) == [2, 2, 2] and not block_files(files, A)

    run(main())


def test_a_trial_adds_no_pack_to_a_directory_that_alone_has_format_1():
    async def main():
        files = SimFiles()
        async with running(files) as store:
            await put_block(store)
        async with running(files, (A, B)):
            pass
        lower_marker(files, B)
        async with running(files, (A, B), final=asyncio.Event()) as store:
            source, target = directory_at(store, A), directory_at(store, B)
            target.keeps_partial_extents = True  # as on btrfs, where the packs have a reserve
            store.compaction.forget_directories([target])
            await asyncio.gather(*(put_block(store, noise(seed)) for seed in range(10, 30)))
            with pytest.raises(DiskUnavailable, match="on trial"), store.begin_write() as write:
                await write.copy(target, [(named(NEW), StoredBlock(False, [NEW]))])
            pack = store.index.location(named(NEW)).pack
            with (
                pytest.raises(DiskUnavailable, match="on trial"),
                closing(PackMover(store)) as mover,
            ):
                await mover.copy(pack, source, target)
            await asyncio.sleep(RETRY_SECONDS)
        assert formats(files, (A, B)) == [2, 2, 1] and not has_packs(files, B)

    run(main())


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EIO, errno.EACCES])
@pytest.mark.parametrize("call", ["open", "write", "sync", "rename"])
@pytest.mark.parametrize("name", ["manifest", "marker"])
def test_a_disk_error_delays_only_the_writes(error, call, name, caplog):
    def fault(called, path):
        is_replacement = name in path and ("/tmp/" in path or ".new" in path or call == "rename")
        return error * (called == call and is_replacement)

    async def main():
        files = await in_format_1()
        files.fail_if(fault)
        async with running(files) as store:
            # The other faults must end before the next flush, whose failure stops the store.
            if name == "marker" or error == errno.ENOSPC:
                await asyncio.sleep(RETRY_SECONDS)
            await assert_stored(store, OLD[A])
            with pytest.raises(Unavailable, match=f"{name} can't be written|disk full"):
                await put_block(store)
            assert formats(files) == [1 if name == "manifest" else 2, 1]
            assert not has_packs(files, A)
            files.fail_if(None)
            await assert_recovers(files, store)

    run(main())
    assert caplog.text.count(f"{A} takes no data until the data format has been raised") == 1


def test_a_full_disk_is_read_and_is_raised_once_it_has_room():
    async def main():
        files = await in_format_1()
        files.fail_if(lambda call, path: errno.ENOSPC * (call == "write" and path.startswith(A)))
        async with running(files) as store:
            await assert_stored(store, OLD[A])
            with pytest.raises(Unavailable, match="disk full"):
                await put_block(store)
            await store.delete(named(OLD[A][0]))
            assert len(block_files(files, A)) == 1 and formats(files) == [2, 1]
            files.fail_if(None)
            await asyncio.sleep(RETRY_SECONDS)
            await put_block(store)
            await assert_stored(store, [OLD[A][1], NEW])
            assert formats(files) == [2, 2]

    run(main())


def test_a_read_only_file_system_is_read_and_is_raised_once_it_is_writable():
    async def main():
        files = await in_format_1()
        files.fail_if(lambda call, path: errno.EROFS * (call in CHANGES and path.startswith(A)))
        async with running(files) as store:
            await asyncio.sleep(RETRY_SECONDS)
            await assert_stored(store, OLD[A])
            with pytest.raises(DiskUnavailable, match=f"no data can be written to {A}"):
                await put_block(store)
            assert formats(files) == [2, 1]
            files.fail_if(None)
            await assert_recovers(files, store)

    run(main())


def test_a_directory_that_is_configured_as_read_only_keeps_its_format_and_files(caplog):
    async def main():
        files = await in_format_1((A, B))
        before = block_files(files, B)
        async with running(files, read_only=[B]) as store:
            await assert_recovers(files, store)
            await assert_stored(store, OLD[B])
        assert marker_format(files, B) == 1 and block_files(files, B) == before

    run(main())
    assert "takes no data" not in caplog.text


def test_a_disk_of_format_1_that_returns_later_is_raised_and_converted():
    async def main():
        files = await in_format_1((A, B))
        files.rename(B, "/away")
        async with running(files, (A, B)) as store:
            await assert_recovers(files, store)
            with pytest.raises(DiskUnavailable):
                await store.get(named(OLD[B][0]))
            files.rename("/away", B)
            returned = directory_at(store, B)
            while not returned.is_available:
                await returned.disk.examine()
            with pytest.raises(DiskUnavailable, match="until the data format has been raised"):
                returned.check_room(1)
            await asyncio.sleep(RETRY_SECONDS)
            assert marker_format(files, B) == 2 and not block_files(files, B)
            await assert_stored(store, OLD[B])

    run(main())


def test_files_that_are_added_after_a_failed_trial_are_not_taken_for_lost():
    """The program that the node falls back to may fill a directory that the trial saw empty."""

    async def main():
        files = await in_format_1((A, B), old={})
        async with running(files, (A, B), final=asyncio.Event()):
            pass
        write_block_file(files, B, named(NEW), NEW)
        files.rename(B, "/away")
        async with running(files, (A, B)) as store:
            await asyncio.sleep(RETRY_SECONDS)
            with pytest.raises(DiskUnavailable):
                store.has(named(NEW))

    run(main())


@pytest.mark.tier("simulated-disks")
def test_a_power_cut_between_the_steps_loses_nothing():
    def opened(files, boot):
        options = {"clock": SimClock(), "entropy": SimEntropy(boot)}
        return packed_blocks(files, "/node", names=("a", "b"), **options)

    async def raised():
        files = SimFiles()
        async with opened(files, 0):
            pass
        lower_manifest(files, "/node/meta")
        for path, contents in OLD.items():
            lower_marker(files, path)
            write_block_file(files, path, named(contents[0]), contents[0])
        files.mark("in format 1")
        async with opened(files, 1) as store:
            await put_block(store)
            files.mark("acknowledged")
        return files

    async def check(crash):
        files = crash.files
        markers = [marker_format(files, path) for path in OLD]
        found = manifest_format(files, "/node/meta"), sum(each == 2 for each in markers)
        assert all(
            each == 2 for each, path in zip(markers, OLD, strict=True) if has_packs(files, path)
        )
        async with opened(files, 2) as store:
            new = [NEW] if "acknowledged" in crash.marks else []
            await assert_stored(store, [OLD[A][0], OLD[B][0], *new])
            await put_block(store, noise(4))
        return found

    crashes = run(raised()).crashes(0, variants=1)
    found = {run(check(crash)) for crash in crashes if "in format 1" in crash.marks}
    assert found == {(1, 0), (2, 0), (2, 1), (2, 2)}


@pytest.mark.parametrize("damage", ["flipped bit", "lost manifest"])
def test_a_repair_keeps_the_format(damage):
    async def create():
        store = await open_store(files)
        await store.commit([(b"\x20\x00row", b"value")])
        await store.flush()
        await store.close()

    files = SimFiles()
    run(create())
    if damage == "flipped bit":
        files.rot(f"{DIRECTORY}/manifest", 40)
    else:
        files.remove(f"{DIRECTORY}/manifest")
    found, _ = look(files)
    assert repair(found)
    found.close()
    assert manifest_format(files, DIRECTORY) == 2


def test_a_node_without_block_files_does_not_look_for_them_or_load_their_upkeep():
    async def main():
        files, paths = SimFiles(), []
        async with running(files) as store:
            files.fail_if(lambda _, path: paths.append(path))
            await put_block(store)
            assert store.has(named(NEW)) and not store.has(named(b"other"))
            await assert_stored(store, [NEW])
            await store.delete(named(NEW))
            async for _ in store.recount():
                pass
            assert "changes" not in vars(store.unindexed)
        names = {PurePath(path).relative_to(A).parts[0] for path in paths if f"{A}/" in path}
        assert "packs" in names and not [name for name in names if len(name) == 2]

    run(main())
