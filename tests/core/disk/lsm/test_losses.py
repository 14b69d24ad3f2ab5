"""Tests that lost WAL records are detected, and that damage rotates no good snapshot away."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from dataclasses import replace

import pytest

from garage_lite.core.disk.lsm.repair import repair
from garage_lite.core.disk.lsm.store import RECORD_SEQUENCE_SECONDS
from tests.core.disk.lsm.examination import copied, look, truncate
from tests.core.disk.lsm.metadata_world import DIRECTORY, everything, open_store
from tests.core.disk.lsm.parity_store import DAMAGE, MODEL, OPTIONS, a_store, named
from tests.sim.harness.files import PAGE_BYTES, SimFiles
from tests.sim.harness.loop import run

RECORDS = 6
LOSSES: dict[str, Callable[[SimFiles, str], None]] = {
    "first page": lambda files, log: DAMAGE["zeros"](files, log, 0),
    "middle page": lambda files, log: DAMAGE["garbage"](files, log, 2 * PAGE_BYTES),
    "last page": lambda files, log: DAMAGE["zeros"](files, log, (RECORDS - 1) * PAGE_BYTES),
    "bit in the last page": lambda files, log: files.rot(log, (RECORDS - 1) * PAGE_BYTES + 35),
    "truncated": lambda files, log: truncate(files, log, 3 * PAGE_BYTES),
    "empty": lambda files, log: truncate(files, log, 0),
    "deleted": lambda files, log: files.remove(log),
}


async def written(ending: str) -> SimFiles:
    """Return a store whose newest WAL file has one record on each of its first pages."""
    files, _, _ = a_store()
    store = await open_store(files, replace(OPTIONS, log_files_max=9))
    for number in range(RECORDS):
        await store.commit([(b"\x20\x01%d" % number, b"1")])
    if ending == "kill later":
        await asyncio.sleep(2 * RECORD_SEQUENCE_SECONDS)
    killed = files.copy()
    await store.close()
    return files.crash(random.Random(0), 0.0) if ending == "close" else killed


@pytest.mark.parametrize(
    ("loss", "ending"),
    [(loss, ending) for loss in LOSSES for ending in ("close", "kill later")]
    + [(loss, "kill at once") for loss in ("first page", "middle page", "empty", "deleted")],
)
def test_lost_records_are_reported_once_and_until_they_are_forgotten(
    loss: str, ending: str
) -> None:
    async def scenario() -> None:
        files = await written(ending)
        LOSSES[loss](files, named(files, "log-")[-1])
        repaired = copied(files)
        found, findings = look(repaired)
        assert not findings.sound and repair(found) and look(repaired)[1].sound
        for each in (files, repaired):
            for _ in range(2):
                store = await open_store(each, OPTIONS)
                assert (
                    len(store.status().damage) == 1 and MODEL.items() <= everything(store).items()
                )
                await store.commit([(b"\x20\x02", b"1")])
                await store.close()
            store = await open_store(each, OPTIONS)
            await store.forget_damage()
            await store.close()
            assert loss == "deleted" or any(path.endswith(".damaged") for path in each.paths())
            store = await open_store(each, OPTIONS)
            assert not store.status().damage
            await store.close()

    run(scenario())


def test_the_loss_of_every_log_file_is_reported() -> None:
    async def scenario() -> None:
        files = await written("close")
        for path in named(files, "log-"):
            files.remove(path)
        store = await open_store(files, OPTIONS)
        await asyncio.sleep(1)
        assert store.status().damage
        await store.close()
        assert look(files)[0].manifest.damage == store.status().damage

    run(scenario())


@pytest.mark.parametrize("loss", LOSSES)
def test_damage_to_the_log_of_an_open_store_costs_nothing_once_it_is_found(loss: str) -> None:
    async def scenario() -> None:
        files, _, _ = a_store()
        store = await open_store(files, replace(OPTIONS, log_files_max=9))
        for number in range(RECORDS):
            await store.commit([(b"\x20\x01%d" % number, b"1")])
        rows = everything(store)
        LOSSES[loss](files, named(files, "log-")[-1])
        folder = await store.snapshot("s")
        assert store.status().repairs == 1
        await store.commit([(b"\x20\x02", b"1")])
        await store.scrub()
        assert store.status().repairs == 1
        await store.close()
        for directory, expected in ((folder, rows), (DIRECTORY, {**rows, b"\x20\x02": b"1"})):
            again = await open_store(files, OPTIONS, directory)
            assert everything(again) == expected and not again.status().damage
            await again.close()

    run(scenario())


def test_a_snapshot_that_has_lost_its_last_record_says_so() -> None:
    async def scenario() -> None:
        files = await written("close")
        store = await open_store(files, replace(OPTIONS, log_files_max=9))
        folder = await store.snapshot("s")
        await store.close()
        files.remove(named(files, "log-", folder)[-1])
        assert not look(files, folder)[1].sound

    run(scenario())


@pytest.mark.parametrize("cause", ["damage", "loss"])
def test_the_snapshots_from_before_damage_or_a_loss_are_kept(cause: str) -> None:
    async def scenario() -> None:
        files, path, _ = a_store()
        store = await open_store(files, OPTIONS)

        async def rotate(names: str) -> list[str]:
            for name in names:
                await store.snapshot(name)
                await store.prune_snapshots(2)
            return files.names(f"{DIRECTORY}/snapshots")

        store.has_unaccepted_loss = lambda: False
        assert await rotate("abc") == ["b/", "c/"]
        if cause == "damage":  # which no read has met
            for page in (1, 3):
                DAMAGE["zeros"](files, path, page * PAGE_BYTES)
        store.has_unaccepted_loss = lambda: cause == "loss"
        assert await rotate("defg") == ["b/", "c/", "f/", "g/"]
        if cause == "loss":
            store.has_unaccepted_loss = lambda: False
            assert await rotate("h") == ["g/", "h/"]
        await store.close()

    run(scenario())
