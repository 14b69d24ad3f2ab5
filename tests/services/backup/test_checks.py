"""The daily check, a verification that is interrupted, and what a repair transfers."""

import asyncio
import contextlib
from collections import Counter
from dataclasses import replace

import pytest

from garage_lite.services.backup.backends.folder import DAMAGE_FOUND
from garage_lite.services.backup.check import verify as verify_module
from garage_lite.services.backup.check import walk
from garage_lite.services.backup.check.repair import Repair
from garage_lite.services.backup.check.suspects import FALSE_CLAIMS_MAX
from garage_lite.services.backup.check.verify import verify
from garage_lite.services.backup.check.walk import Resumable
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import claim_repository, open_repository
from garage_lite.services.backup.opening.damage_note import NAMES_MAX, DamageNote
from garage_lite.services.backup.repository import keys, pack
from garage_lite.services.backup.repository.backend import ROOT_COPY, BackupFailed, DestinationFull
from garage_lite.services.backup.repository.blobs import Blobs, BlobWriter
from garage_lite.services.backup.repository.caches import Caches, Place
from tests.services.backup.destinations.backups import ME, back_up, block, name_of, read_back
from tests.services.backup.repository.memory import Memory
from tests.services.backup.round_trip import backed_up, simulated
from tests.services.backup.world import SimHost

BLOCK_BYTES = 64_000
PACK_BYTES = 4 * BLOCK_BYTES
DATA = [block(seed, BLOCK_BYTES) for seed in range(24)]


@pytest.fixture(autouse=True)
def small_packs(monkeypatch):
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)
    monkeypatch.setattr(pack, "_SMALLEST_STEP", 1 << 16)
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, PACK_BYTES)


class Friend(Memory):
    """A friend's box that counts what is read, and a guest with a cache and a record."""

    address, is_offsite = "friend:paul", True

    def __init__(self):
        super().__init__()
        self.host, self.read_bytes, self.report = SimHost(), Counter(), []
        self.recorded, self.reads_left, self.progress = None, None, []
        self.host.files.make_directory("/data")
        caches = Caches(self.host, b"secret", lambda: [Place("/data")])
        self.elsewhere = Location(self.address, "words", connect=self.connect)
        self.location = replace(self.elsewhere, cache=caches)

    @contextlib.asynccontextmanager
    async def connect(self):
        yield self

    async def damaged_files(self):
        return self.report

    async def read(self, name, offset, length):
        if self.reads_left is not None and name.startswith("packs/"):
            if not self.reads_left:
                raise BackupFailed("The link is down.")
            self.reads_left -= 1
        data = await super().read(name, offset, length)
        if pack.name_in(name):
            self.read_bytes[name] += len(data or b"")
        return data

    async def run(self, data=DATA, **fields):
        await asyncio.sleep(1)
        await back_up(self.host, data, self.location, **fields)

    async def check(self, size=PACK_BYTES):
        """Make the daily check, or without a size the node's verification."""

        async def save(state):
            self.recorded = state

        self.read_bytes.clear()
        resumable = Resumable(self.recorded, save, size and (lambda total: size))
        return await verify(self.host, self.location, self.progress.append, resumable)

    async def path_of(self, data):
        async with open_repository(self.host, self.elsewhere) as repository:
            statement = "SELECT name FROM blobs JOIN packs ON id = pack WHERE blob = ?"
            ((name,),) = await repository.blobs.scratch.query(statement, name_of(data))
        return pack.path_of(pack.Kind.DATA, name)

    def files_in_turn(self):
        return sorted(filter(pack.name_in, self.stored), key=pack.name_in)

    def lose_cache(self):
        for path in self.host.cache_files():
            path.unlink()

    async def verify_elsewhere(self):
        return await verify(self.host, self.elsewhere, self.progress.append)

    async def repair(self):
        """Do a scheduled run's part of a repair. Return whether it requests a verification."""
        requests = []

        async def verify_later():
            requests.append(True)

        self.read_bytes.clear()
        async with claim_repository(self.host, self.location, ME) as repository:
            repair = Repair(repository, self.progress.append, verify_later)
            await repair.find_damage()
            await repair.committed()
        return bool(requests)


async def with_backup():
    friend = Friend()
    await friend.run()
    return friend


@pytest.fixture
def marks(monkeypatch):
    """The calls that read the rows of generations."""
    calls, mark = [], verify_module.mark

    async def counted(repository, generations):
        calls.append(generations)
        return await mark(repository, generations)

    monkeypatch.setattr(verify_module, "mark", counted)
    return calls


@pytest.fixture
def moved(monkeypatch):
    """The blocks that were read or written, each as often as it was."""
    blocks, read_range, add = [], Blobs.read_range, BlobWriter.add

    def reading(self, wanted):
        blocks.extend(each.blob for each in wanted.entries if wanted.kind == pack.Kind.DATA)
        return read_range(self, wanted)

    def adding(self, kind, blob, stored):
        blocks.extend([blob] * (kind == pack.Kind.DATA))
        return add(self, kind, blob, stored)

    monkeypatch.setattr(Blobs, "read_range", reading)
    monkeypatch.setattr(BlobWriter, "add", adding)
    return blocks


@simulated
async def test_the_daily_checks_read_each_file_once_in_turn_and_no_rows(marks):
    friend, read = await with_backup(), []
    while friend.recorded is None or friend.recorded.position is not None:
        assert not (await friend.check()).damage.count
        assert sum(friend.read_bytes.values()) < 3 * PACK_BYTES
        read += friend.read_bytes
    files, ended = friend.files_in_turn(), friend.recorded
    assert read == files and not marks
    assert ended.checked == ended.total == sum(len(friend.stored[name]) for name in files)
    await friend.run([*DATA, block(99)])
    await friend.check()
    assert next(iter(friend.read_bytes)) == friend.files_in_turn()[0] and not marks
    assert friend.recorded.began_ms > friend.recorded.ended_ms == ended.ended_ms


@pytest.mark.parametrize("lost", ["cache", "record"])
@simulated
async def test_the_position_outlasts_the_cache_or_the_record(lost):
    friend = await with_backup()
    await friend.check()
    first = friend.recorded
    if lost == "cache":
        friend.lose_cache()
    else:
        friend.recorded = None
    await friend.check()
    assert friend.recorded.position > first.position and friend.recorded[:2] == first[:2]


@pytest.mark.tier("slow")
@simulated
async def test_a_pass_finds_damage_in_each_kind_of_file_although_it_is_cached():
    for at in range(3):
        friend = await with_backup()
        small = [name for name in friend.below("packs") if len(friend.stored[name]) < PACK_BYTES]
        name = [ROOT_COPY, small[0], friend.below("indexes")[0]][at]
        friend.flip(name, 600)
        assert (await friend.check(10**9)).damage.count, name
        await friend.run()
        assert not (await friend.check(10**9)).damage.count, name


@pytest.mark.tier("medium")
@simulated
async def test_an_interrupted_verification_continues_after_a_run_and_keeps_its_findings():
    friend = await with_backup()
    paths = sorted([await friend.path_of(each) for each in DATA[::4]])
    friend.flip(paths[0], 100)
    friend.reads_left = 2 * friend.below("packs").index(paths[3])
    with pytest.raises(BackupFailed, match="link is down"):
        await friend.check(None)
    friend.reads_left = None
    assert (await friend.check(None)).damage.packs == 1
    assert paths[3] in friend.read_bytes and not {*paths[:3]} & {*friend.read_bytes}
    last = friend.progress[-1]
    assert (last.done, last.size) == (last.total, friend.recorded.total)
    friend.recorded, friend.reads_left = None, 4
    with pytest.raises(BackupFailed, match="link is down"):
        await friend.check(None)
    friend.reads_left = None
    await friend.run([*DATA, block(99)])
    found = await friend.check(None)
    assert (found.damage.count, found.older_damage.count) == (0, 0)


@pytest.mark.tier("medium")
@simulated
async def test_the_record_passes_damage_only_once_the_destination_names_it(monkeypatch):
    monkeypatch.setattr(walk, "SAVE_SECONDS", 0)
    friend = await with_backup()
    paths = sorted([await friend.path_of(each) for each in DATA[::4]])
    friend.flip(paths[0], 100)
    friend.reads_left = 2 * friend.below("packs").index(paths[3])
    with pytest.raises(BackupFailed, match="link is down"):
        await friend.check(None)
    friend.reads_left = None
    friend.lose_cache()
    found = await friend.check(None)
    assert found.damage.packs == 1 and paths[1] not in friend.read_bytes


@pytest.mark.parametrize("finder", ["check", "other machine"])
@pytest.mark.parametrize("harm", ["flip", "zeros", "cut", "remove"])
@pytest.mark.tier("medium")
@simulated
async def test_repairing_a_pack_transfers_less_than_three(harm, finder, moved):
    friend, own = await with_backup(), set(map(name_of, DATA[:4]))
    path = await friend.path_of(DATA[0])
    size, friend.report = len(friend.stored[path]), [path]
    if harm == "flip":
        friend.flip(path, 100)
    elif harm == "remove":
        del friend.stored[path]
    else:
        friend.stored[path] = bytes(size) if harm == "zeros" else friend.stored[path][: size // 2]
    moved.clear()
    assert (await (friend.check(1) if finder == "check" else friend.verify_elsewhere())).is_noted
    moved[:] = [blob for blob in moved if blob in own and finder == "check"]
    await friend.run()
    assert set(moved) == own and len(moved) < 3 * len(own)
    assert path not in friend.stored and DAMAGE_FOUND not in friend.stored
    assert await read_back(friend.host, friend.elsewhere) == [set(DATA)] * 2


@simulated
async def test_a_lying_host_costs_little_and_is_no_proof():
    friend = await with_backup()
    friend.report = ["packs/other", pack.path_of(0, bytes(32)), *reversed(friend.below("packs"))]
    assert not (await friend.check(1)).damage.count
    assert len(friend.read_bytes) == 1 + FALSE_CLAIMS_MAX
    assert friend.recorded.checked == len(friend.stored[friend.files_in_turn()[0]])
    friend.stored[DAMAGE_FOUND] = DamageNote(tuple(friend.below("packs"))).encode()
    written = friend.written_bytes
    assert await friend.repair() and len(friend.read_bytes) == FALSE_CLAIMS_MAX
    assert friend.written_bytes - written < 1000
    friend.stored[DAMAGE_FOUND] = b""
    assert not await friend.repair() and DAMAGE_FOUND in friend.stored
    await asyncio.sleep(31 * 86_400)
    assert await friend.repair() and not friend.read_bytes and DAMAGE_FOUND not in friend.stored


@pytest.mark.tier("medium")
@simulated
async def test_old_damage_is_read_and_is_news_only_once_and_may_end(marks):
    friend = await with_backup()
    await asyncio.sleep(86_400)
    await friend.run(DATA[2:])
    path = await friend.path_of(DATA[0])
    friend.flip(path, 100)
    friend.report = [path]
    found = await friend.check(1)
    assert found.damaged and not found.damage.count and DAMAGE_FOUND not in friend.stored
    await friend.run(DATA[2:])
    await friend.check(1)
    friend.read_bytes.clear()
    marks.clear()
    await friend.run(DATA[2:])
    assert not [name for name, size in friend.read_bytes.items() if size > 2 * BLOCK_BYTES]
    assert path not in friend.read_bytes
    found = await friend.check(1)
    assert found.older_damage.blocks == 2 and found.damaged and not marks
    friend.flip(path, 100)
    while friend.recorded.position is not None:
        await friend.check(10**9)
    assert not (await friend.check(10**9)).advice


@pytest.mark.tier("medium")
@pytest.mark.parametrize("has_two_copies", [True, False])
@simulated
async def test_a_lost_second_copy_is_damage_unless_an_older_release_made_none(has_two_copies):
    if has_two_copies:
        host = await backed_up()
        host.files.remove(
            await host.pack_of(bytes.fromhex((await host.root()).generations[0].manifest[0]))
        )
    else:
        await back_up(host := SimHost(), DATA[:1])
    found = await host.verify()
    assert found.damage.count == found.is_noted == has_two_copies and not found.advice


@pytest.mark.tier("medium")
@simulated
async def test_a_full_disk_gets_an_empty_note_which_only_another_cache_does_not_understand():
    disk = await with_backup()
    disk.flip(await disk.path_of(DATA[0]), 100)
    disk.is_offsite, write = False, disk.write

    async def write_only_empty_files(name, buffers):
        if buffers:
            raise DestinationFull("full")
        await write(name, buffers)

    disk.write = write_only_empty_files
    assert (await disk.check(None)).is_noted and disk.stored[DAMAGE_FOUND] == b""
    disk.write = write
    assert not await disk.repair() and not disk.read_bytes
    disk.stored[DAMAGE_FOUND] = b""
    assert await disk.repair()


@simulated
async def test_the_unsent_blocks_of_a_checkpoint_are_no_damage():
    friend = Friend()
    await friend.run(DATA[:1], history={"checkpoint": True}, problems=["Unfinished"])
    del friend.stored[await friend.path_of(DATA[0])]
    found = await friend.check()
    assert (found.damage.count, found.problems) == (0, ["Unfinished"])


@pytest.mark.parametrize("count", [0, 1, NAMES_MAX, NAMES_MAX + 1])
def test_a_note_is_bounded_and_says_if_it_may_lack_names(count):
    paths = tuple(pack.path_of(n % 3, n.to_bytes(32)) for n in range(count))
    data = DamageNote(paths).encode()
    assert DamageNote.decode(data) == (paths[:NAMES_MAX], count <= NAMES_MAX)
    for other in (b"", b"\n", data[:-2], b"\xff" + data):
        assert not DamageNote.decode(other).is_complete
