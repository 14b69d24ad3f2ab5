"""With any one file of a backup damaged or lost, only the objects with data in it are lost."""

import asyncio
import contextlib
import gc

import pytest
from blake3 import blake3

from garage_lite.core.errors import GarageLiteError
from garage_lite.services.backup.create import run as create
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import keys, pack, prune, prune_schedule
from garage_lite.services.backup.repository.retention import Retention
from tests.services.backup.independent_reader import Reader
from tests.services.backup.packs import commit_once, fewest_metadata_copies
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content
from tests.support.objects import get_or_none

PLAIN, ENCRYPTED = Location(FOLDER), Location(FOLDER, "passphrase", encrypt=True)
both_kinds = pytest.mark.parametrize("location", [PLAIN, ENCRYPTED], ids=["plain", "encrypted"])
SHARED = {"kept": content(0), "in a blob": content(9)[:2000], **{f"n{n}": b"row" for n in range(9)}}
STATES = [SHARED | {"changing": content(number, 1)} for number in (1, 2, 3)]
LAST_TWO = Retention(2, 0, 0, 0)


@pytest.fixture(autouse=True)
def small_packs_and_fast_keys(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, 2 * BLOCK_BYTES)
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)


async def with_history(location, states=STATES):
    host = SimHost()
    async with host.running() as node:
        await node.put(**SHARED)
        for state in states:
            await node.put(changing=state["changing"])
            await asyncio.sleep(1)
            await node.back_up(path=location, retention=LAST_TWO)
    return host


async def harmed_backups(host, location):
    """Yield the files after each harm to each of them, and the objects that each generation must
    still have."""
    files = {path.removeprefix(f"{FOLDER}/"): data for path, data in host.contents(FOLDER).items()}
    async with open_repository(host, location) as repository:
        statement = "SELECT name, blob FROM blobs JOIN packs ON id = pack WHERE kind = 0"
        data = await repository.blobs.scratch.query(statement)
    for path, file in files.items():
        held = {blob for name, blob in data if path.endswith(name.hex())}
        spared = [
            {key: value for key, value in state.items() if held.isdisjoint(blobs_of(value))}
            for state in (STATES[2], STATES[1])
        ]
        others = {name: each for name, each in files.items() if name != path}
        yield path, others, spared
        for at in (26, len(file) - 9):  # The first is in a root's version, or in the first blob.
            yield path, others | {path: file[:at] + bytes([file[at] ^ 1]) + file[at + 1 :]}, spared


def blobs_of(value):
    return {blake3(value[at:][:BLOCK_BYTES]).digest() for at in range(0, len(value), BLOCK_BYTES)}


@pytest.mark.tier("medium")
@both_kinds
@simulated
async def test_the_independent_reader_loses_only_the_data_in_any_one_file(location, monkeypatch):
    monkeypatch.setattr(prune, "SMALL_FILES_MAX", 8)  # Metadata packs are merged too.
    async for path, files, spared in harmed_backups(await with_history(location), location):
        for generation, expected in enumerate(spared):
            reader = Reader(files, location.passphrase, generation)
            assert {key: reader.read(b"photos", key.encode()) for key in expected} == expected, path


@pytest.mark.tier("slow")
@both_kinds
@simulated
async def test_a_restore_loses_only_the_data_in_any_one_file(location):
    host = await with_history(location)
    times = [each.summary.made_ms for each in (await host.root(location)).generations]
    async for path, files, spared in harmed_backups(host, location):
        for at_ms, expected in zip(times, spared, strict=True):
            other, found = SimHost(seed=1), {}
            for name, file in files.items():
                other.write(f"{FOLDER}/{name}", file)
            await other.restore(path=location, at_ms=at_ms, partial=len(expected) <= len(SHARED))
            async with other.running() as node:
                for key in expected:
                    with contextlib.suppress(GarageLiteError):
                        found[key] = await get_or_none(node.node, await node.bucket(), key.encode())
            assert found == expected, path
        gc.collect()  # A simulation suspends the collector, and each host takes several MB.


@pytest.mark.tier("medium")
@pytest.mark.parametrize("cause", ["stored once", "lost", "damaged"])
@simulated
async def test_a_run_without_changes_adds_the_second_copies_of_all_generations(cause, monkeypatch):
    with monkeypatch.context() as patch:
        if cause == "stored once":
            patch.setattr(create, "commit_generations", commit_once)
        host = await with_history(PLAIN, STATES[:2])
    assert (await host.verify()).damage.count == 0
    oldest = bytes.fromhex((await host.root()).generations[1].manifest[0])
    if cause == "lost":
        host.files.remove(await host.pack_of(oldest))
    elif cause == "damaged":
        await host.damage(oldest)
    assert (await host.verify()).damage.packs == (cause != "stored once")
    assert await fewest_metadata_copies(host, PLAIN) == 1
    monkeypatch.setattr(prune_schedule, "ALWAYS_BLOBS_MAX", 0)
    async with host.running() as node:
        assert (await node.back_up(retention=Retention())).copied_blocks == 0
    assert await fewest_metadata_copies(host, PLAIN) == 2
    assert (await host.verify()).damage.count == 0
