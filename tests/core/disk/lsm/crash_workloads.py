"""Random workloads for the metadata store, and the states that a crash can leave."""

from __future__ import annotations

import asyncio
import random
from dataclasses import replace
from typing import Any

from garage_lite.core.disk.lsm.reclaimer import CHECK_SECONDS
from tests.core.disk.lsm.metadata_world import (
    DIRECTORY,
    SMALL,
    Model,
    Rows,
    apply,
    drop,
    everything,
    open_store,
)
from tests.core.disk.lsm.restoring import restore_snapshot
from tests.sim.harness.files import Crash, SimFiles
from tests.sim.harness.loop import run

Step = tuple[str, Rows]
"""("rows", rows) or ("drop", [(start, end)])."""


def random_key(chance: random.Random) -> bytes:
    return bytes((chance.choice((0x10, 0x20)), 0)) + b"key-%03d" % chance.randrange(150) + b"tail"


def random_rows(chance: random.Random) -> Rows:
    rows: Rows = []
    for _ in range(chance.randrange(1, 6)):
        value = None if chance.random() < 0.3 else chance.randbytes(chance.randrange(60))
        rows.append((random_key(chance), value))
    if chance.random() < 0.05:
        rows.append((random_key(chance), chance.randbytes(9000)))
    return rows


async def workload(files: SimFiles, chance: random.Random, steps: list[Step], count: int) -> None:
    """Write `count` records, some concurrently, and mark how many have been acknowledged."""
    store = await open_store(files, replace(SMALL, dead_bytes_min=0))
    acknowledged = 0
    waiting: list[asyncio.Future[Any]] = []
    for number in range(count):
        await store.room()
        if chance.random() < 0.03:
            start, end = sorted((random_key(chance), random_key(chance)))
            steps.append(("drop", [(start, end)]))
            waiting.append(store.drop_range(start, end))
        else:
            rows = random_rows(chance)
            steps.append(("rows", rows))
            waiting.append(store.commit(rows))
        if chance.random() < 0.4:
            await asyncio.gather(*waiting)
            waiting = []
            acknowledged = number + 1
            files.mark(acknowledged)
        if number == count // 4:
            await asyncio.sleep(CHECK_SECONDS)  # an automatic rewrite starts
        if number == 3 * count // 4:
            waiting.append(asyncio.ensure_future(store.compact()))
        if number == count // 2:
            await asyncio.gather(*waiting)
            waiting = []
            await store.snapshot("half")
            files.mark(("snapshot", number + 1))
    await asyncio.gather(*waiting)
    files.mark(count)
    await store.close()


def histories(steps: list[Step]) -> list[Model]:
    """Return the state of the model after 0, 1, 2, ... steps."""
    model: Model = {}
    states = [dict(model)]
    for kind, rows in steps:
        if kind == "drop":
            drop(model, rows[0][0], rows[0][1] or b"")
        else:
            apply(model, rows)
        states.append(dict(model))
    return states


async def check_crash(crash: Crash, states: list[Model]) -> None:
    least = max([mark for mark in crash.marks if isinstance(mark, int)], default=0)
    store = await open_store(crash.files)
    found = everything(store)
    status = store.status()
    assert not status.damage, (crash.kind, status.damage)
    assert not status.repaired, (crash.kind, status.repaired)
    assert found in states[least:], f"{crash.kind}: not a state at or after record {least}"
    assert status.sequence >= least, crash.kind
    if crash.point % 7 == 0:
        await store.scrub(paced=False)
        assert not store.status().repaired, (crash.kind, store.status().repaired)
        await store.commit([(b"\x20\x00after", b"1")])
        await store.close()
        again = await open_store(crash.files.crash(random.Random(crash.point), 0.0))
        assert everything(again) == {**found, b"\x20\x00after": b"1"}, crash.kind
        await again.close()
    snapshots = [mark for mark in crash.marks if isinstance(mark, tuple)]
    if snapshots and crash.point % 11 == 0:
        restore_snapshot(crash.files, f"{DIRECTORY}/snapshots/half", "/var/restored", b"r" * 16)
        restored = await open_store(crash.files, directory="/var/restored")
        assert everything(restored) == states[snapshots[0][1]], crash.kind
        assert restored.status().store_id == b"r" * 16
        await restored.close()
    await store.close()


def crash_states(seed: int, count: int, variants: int) -> int:
    """Run the workload, check every crash state, and return the number of states checked."""
    files = SimFiles()
    steps: list[Step] = []
    run(workload(files, random.Random(seed), steps, count), seed)
    states = histories(steps)
    checked = 0
    for crash in files.crashes(seed, variants):
        run(check_crash(crash, states), seed + checked)  # A run frees its garbage only at its end.
        checked += 1
    return checked
