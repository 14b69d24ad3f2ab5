"""Addresses, passphrases, owners, rollbacks and failing disks."""

import asyncio
import errno
from dataclasses import replace

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.services.backup.backends import pacing
from garage_lite.services.backup.errors import BackupInUse
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location, Seen, normal_address, split_s3_address
from garage_lite.services.backup.opening.connect import (
    NoBackup,
    claim_repository,
    describe,
    open_repository,
)
from garage_lite.services.backup.opening.roots import newest_root
from garage_lite.services.backup.repository import readers
from garage_lite.services.backup.repository.backend import (
    KEY_FILE,
    BackupFailed,
    DestinationFull,
    WrongPassphrase,
)
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY, Owner, checksum_line
from garage_lite.services.backup.sources import mounts
from tests.services.backup.destinations.backups import (
    ENCRYPTED,
    FOLDER,
    ME,
    OTHER,
    PLAIN,
    add_generation,
    back_up,
    block,
    blocks,
    read_back,
    verified,
)
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost

ROOTS = (f"{FOLDER}/{ROOT}", f"{FOLDER}/{ROOT_COPY}")
FIRST, SECOND = blocks(1, 2), blocks(2, 3)


@pytest.mark.parametrize(
    ("typed", "normal"),
    [
        ("/mnt//usb/./backup/", "/mnt/usb/backup"),
        ("//mnt/my disk ", "/mnt/my disk "),
        (' "/mnt/usb"\n', "/mnt/usb"),
        ("\u200b HTTPS://S3.Example.com:443/bucket//a/b/ ", "https://s3.example.com/bucket/a/b"),
        ("http://[::1]:3900/bucket/", "http://[::1]:3900/bucket"),
        ("https://example.com/bucket/my é", "https://example.com/bucket/my%20%C3%A9"),
        ("Friend: Ann B", "friend:Ann B"),
    ],
)
def test_addresses_are_accepted_as_people_type_them(typed, normal):
    assert normal_address(typed) == normal_address(normal) == normal


def test_the_prefix_of_an_address_is_decoded():
    address = "https://example.com/bucket/my%20%C3%A9"
    assert split_s3_address(address) == ("https://example.com", "bucket", "my é/")


@pytest.mark.parametrize(
    "typed",
    [
        *("", "backup", "s3://bucket/a", "friend:", "/a\0b", "https://example.com"),
        *("https://key:SECRET@example.com/b", "https://example.com/b/../c", "https://e.com/b/%0a"),
        *("https://example.com/b?SECRET", f"https://example.com/b/{'x' * 1000}"),
    ],
)
def test_bad_addresses_are_refused_without_being_repeated(typed):
    with pytest.raises(InvalidArgument) as raised:
        normal_address(typed)
    assert "SECRET" not in raised.value.message


async def refused(host, match, location=PLAIN, claimant=ME, **options):
    before = host.contents()
    with pytest.raises(BackupFailed, match=match):
        await back_up(host, blocks(9), location, claimant, **options)
    assert host.contents() == before


@simulated
async def test_an_encrypted_backup_needs_its_passphrase():
    host = SimHost()
    await refused(host, "needs a passphrase", Location(FOLDER, encrypt=True))
    assert not host.files.exists(FOLDER)
    await back_up(host, FIRST, ENCRYPTED)
    assert not any(FIRST[0][:32] in data or b"attic" in data for data in host.contents().values())
    for passphrase, match in ((None, "passphrase is needed"), ("wrong", "does not open")):
        await refused(host, match, Location(FOLDER, passphrase))
        with pytest.raises(WrongPassphrase, match=match):
            await read_back(host, Location(FOLDER, passphrase))
    described = await describe(host, PLAIN)
    assert described.is_encrypted and described.root is None
    assert (await describe(host, ENCRYPTED)).newest.summary.hostname == "attic"
    await back_up(host, SECOND, replace(ENCRYPTED, encrypt=False))
    assert await read_back(host, ENCRYPTED) == [set(SECOND), set(FIRST)]


@simulated
async def test_a_plain_root_never_takes_the_place_of_an_encrypted_one():
    host, forger = SimHost(), SimHost(seed=1)
    me = await back_up(host, FIRST, ENCRYPTED)
    for _ in range(3):
        await back_up(forger, SECOND)
    host.write(ROOTS[0], forger.read(ROOTS[0]))
    assert await read_back(host, ENCRYPTED) == [set(FIRST)]
    assert (await verified(host, ENCRYPTED)).damage.named == [f"{ROOT} is damaged or missing"]
    host.write(ROOTS[1], forger.read(ROOTS[1]))
    with pytest.raises(BackupFailed, match="not encrypted"):
        await read_back(host, ENCRYPTED)
    await refused(host, "not encrypted", ENCRYPTED, force=True)
    await refused(host, "held an encrypted backup", replace(ENCRYPTED, encrypt=False), me)
    await refused(SimHost(), "now it is empty", PLAIN, me)


@pytest.mark.parametrize("location", [PLAIN, ENCRYPTED])
@simulated
async def test_a_rollback_is_refused_until_it_is_forced(location):
    host = SimHost()
    me = await back_up(host, FIRST, location)
    old = host.contents()
    me = await back_up(host, SECOND, location, me)
    newer = host.read(ROOTS[0])
    host.write(ROOTS[0], old[ROOTS[0]])
    assert await read_back(host, location) == [set(SECOND), set(FIRST)]
    host.write(ROOTS[1], old[ROOTS[1]])
    await refused(host, "rolled back", location, me)
    assert await read_back(host, location) == [set(FIRST)]
    me = await back_up(host, blocks(4), location, me, force=True)
    await back_up(host, blocks(5), location, me)
    for path in ROOTS:
        host.write(path, newer)
    await refused(host, "rolled back", location, me)


@simulated
async def test_two_disks_may_take_turns_at_one_mount_point():
    disks, me = [SimHost(seed=1), SimHost(seed=2)], ME
    for turn in (0, 0, 1, 0, 1):
        me = await back_up(disks[turn], FIRST, PLAIN, me)
    assert [len(await read_back(disk)) for disk in disks] == [3, 2]


@simulated
async def test_the_roots_that_a_node_wrote_are_remembered():
    host = SimHost()
    for number in range(mounts.FOLDERS_MAX + 1):
        mounts.remember_root(host, "/usb", f"/{number}", Seen("id", number, True))
    mounts.forget_root(host, "/usb", "/2")
    known = mounts.known_roots(host, "/usb")
    assert known["/1"] == Seen("id", 1, True) and not {"/0", "/2"} & set(known)
    host.write(f"/usb/{mounts.ROOTS_NAME}", b'{"/1": 7}')
    assert mounts.known_roots(host, "/usb") == {}


@pytest.mark.tier("medium")
@simulated
async def test_any_member_may_write_the_backup_of_a_cluster():
    host, members = SimHost(), [ME.owner.node, OTHER.owner.node]
    await back_up(host, FIRST)
    await refused(host, "another node", PLAIN, OTHER)
    await back_up(host, FIRST, PLAIN, replace(OTHER, members=members), members=members)
    emptied = replace(OTHER, owner=Owner(OTHER.owner.node, "e" * 32))
    await refused(host, "lost its metadata", PLAIN, emptied)
    await back_up(host, SECOND, PLAIN, ME)  # The other node has left the cluster.
    await refused(host, "another node", PLAIN, OTHER)


@simulated
async def test_places_without_a_backup_are_named():
    host = SimHost()
    with pytest.raises(NoBackup, match="does not exist"):
        await describe(host, PLAIN)
    with pytest.raises(NoBackup, match="missing or empty"):
        async with claim_repository(host, PLAIN, ME, create=False):
            pass
    assert not host.files.exists(FOLDER)
    host.write(f"{FOLDER}/.DS_Store", b"")
    with pytest.raises(NoBackup, match="not a Garage Lite backup"):
        await read_back(host)
    async with claim_repository(host, PLAIN, ME, load=False) as repository:
        assert repository.is_new and repository.mount == "/usb"
    with pytest.raises(BackupFailed, match="has not finished"):
        await read_back(host)
    with pytest.raises(InvalidArgument, match="through its node"):
        await describe(host, Location("friend:ann"))
    with pytest.raises(InvalidArgument, match="BACKUP_ACCESS_KEY_ID"):
        await describe(host, Location("http://127.0.0.1:1/bucket"))


@pytest.mark.parametrize("location", [PLAIN, ENCRYPTED])
@simulated
async def test_a_run_rebuilds_two_damaged_roots_unless_the_key_is_lost_too(location):
    host = SimHost()
    await back_up(host, FIRST, location)
    for path in ROOTS:
        host.files.rot(path, len(host.read(path)) - 5)
    with pytest.raises(BackupFailed, match="both copies"):
        await read_back(host, location)
    if location.encrypt:
        key_file = host.read(f"{FOLDER}/{KEY_FILE}")
        host.files.rot(f"{FOLDER}/{KEY_FILE}", 100)
        await refused(host, "both copies", location)
        host.write(f"{FOLDER}/{KEY_FILE}", key_file)
    await refused(host, "another node", location, OTHER)
    await back_up(host, SECOND, location)
    assert await read_back(host, location) == [set(SECOND)]


@pytest.mark.parametrize("location", [PLAIN, ENCRYPTED])
@simulated
async def test_a_flipped_bit_in_one_root_costs_nothing(location):
    host = SimHost()
    await back_up(host, FIRST, location)
    good, root = host.read(ROOTS[0]), (await describe(host, location)).root
    header = good.index(b"\n", good.index(b"checksum"))
    for at in (*range(header + 3), len(good) - 2, len(good) - 1):
        for bit in range(8) if at == good.index(b"2\n") else [at % 8]:
            flipped = good[:at] + bytes([good[at] ^ 1 << bit]) + good[at + 1 :]
            copies = dict(zip((ROOT, ROOT_COPY), (flipped, good)[:: 1 - at % 2 * 2], strict=True))
            found = newest_root(copies, location, lambda key: Keys.unwrap(key, location.passphrase))
            assert found.root == root and [copies[name] for name in found.damaged] == [flipped]


@simulated
async def test_a_newer_format_is_believed_with_its_checksum_or_without_an_intact_copy():
    host = SimHost()
    await back_up(host, FIRST)
    header = b"garage-lite backup\nformat 3\n"
    host.write(ROOTS[0], header + checksum_line(header, b"new\n") + b"new\n")
    await refused(host, "newer version")
    for path in ROOTS:
        host.write(path, header + b"anything")
    await refused(host, "newer version")


@pytest.mark.tier("slow")
@pytest.mark.parametrize("fault", ["full", "failing", "unplugged"])
@simulated
async def test_a_disk_may_fail_at_any_call(fault):
    start = SimHost()
    await back_up(start, FIRST)
    for nth in range(1000):
        host = SimHost(start.files.copy(), seed=1)
        calls = []

        def fail(call, path, host=host, calls=calls, nth=nth):
            if call in ("write_at", "sync") or (fault != "full" and call in ("open", "names")):
                calls.append(call)
                if len(calls) == nth + 1 and fault == "unplugged":
                    host.unplug()
                    return errno.EIO
                if len(calls) > nth and fault != "unplugged":
                    return errno.ENOSPC if fault == "full" else errno.EROFS
            return 0

        host.files.fail_if(fail)
        try:
            await back_up(host, SECOND, PLAIN, replace(ME, mounts={FOLDER: "/usb"}))
            break
        except BackupFailed as error:
            cause = {"full": "is full", "failing": "Can't use", "unplugged": ""}[fault]
            assert cause in error.message and isinstance(error, DestinationFull) == (
                fault == "full"
            )
        host.files.fail_if(None)
        if fault == "unplugged":
            assert host.files.names("/usb") == []
            host.plug_in()
        assert (await read_back(host))[-1] == set(FIRST)
        await back_up(host, SECOND)
        assert (await verified(host)).damage.count == 0
        assert not [path for path in host.files.paths() if path.endswith(".new")]
    assert 3 < nth < 999


@simulated
async def test_an_unplugged_disk_is_not_reported_as_damage():
    host = SimHost()
    await back_up(host, FIRST)
    async with open_repository(host, PLAIN) as repository:
        host.unplug()
        with pytest.raises(BackupFailed, match="unplugged"):
            await repository.blobs.check(lambda *_: None, everything=True)


@pytest.mark.parametrize(("minute", "seconds"), [(9 * 60, 10), (3 * 60, 0)])
@simulated
async def test_writes_keep_to_the_bandwidth_limit_within_its_hours(minute, seconds, monkeypatch):
    monkeypatch.setattr(pacing, "minute_of_day", lambda now_us: minute)
    loop, location = asyncio.get_running_loop(), Location(FOLDER, bandwidth="20 kB/s 08:00-23:00")
    start = loop.time()
    await back_up(SimHost(), [block(1, 200_000)], location)
    assert loop.time() - start == pytest.approx(seconds, abs=1)


async def test_a_real_folder_has_one_writer_and_its_readers_keep_their_files(tmp_path, monkeypatch):
    monkeypatch.setattr(readers, "WAIT_SECONDS", 0.1)
    host, location = Host(), Location(str(tmp_path / "new/backup"))
    await back_up(host, FIRST, location)
    async with open_repository(host, location):
        assert await read_back(host, location) == [set(FIRST)]
        packs = set(tmp_path.glob("new/backup/packs/*/*"))
        async with claim_repository(host, location, ME) as writing:
            writing.root = replace(writing.root, retention=Retention(1, 0, 0, 0))
            await add_generation(writing, SECOND)
            with pytest.raises(BackupInUse):
                await writing.backend.remove(str(min(packs).relative_to(location.address)))
        assert all(each.exists() for each in packs)
    async with claim_repository(host, location, ME):
        assert await read_back(host, location) == [set(SECOND)]
        with pytest.raises(BackupInUse, match="in use"):
            await back_up(host, SECOND, location)
        assert (await describe(host, location)).newest.summary.blocks == 2
    await back_up(host, SECOND, location)
    assert not all(each.exists() for each in packs)


@simulated
async def test_a_folder_that_lost_both_roots_is_named_as_such():
    host = SimHost()
    await back_up(host, blocks(1))
    for name in (ROOT, ROOT_COPY):
        host.files.remove(f"{FOLDER}/{name}")
    with pytest.raises(BackupFailed, match="holds the data of a backup"):
        await read_back(host)
    with pytest.raises(BackupFailed, match="holds the data of a backup"):
        await back_up(host, blocks(1))
