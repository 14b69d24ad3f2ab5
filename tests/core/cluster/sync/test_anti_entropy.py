"""Tests that replicas that missed writes converge to the same bytes, using bounded messages."""

from __future__ import annotations

import asyncio
import random
from typing import Any

import pytest

from garage_lite.core.cluster.sync.exchange import CALL_SECONDS
from garage_lite.core.cluster.sync.service import DIGESTS, HASHES, ROWS
from garage_lite.core.limits import ROWS_RESPONSE_BYTES_MAX
from tests.core.cluster.sync.sample_rows import deletion, reference, version
from tests.core.cluster.syncing import Syncing, node_id
from tests.sim.harness.loop import run


@pytest.mark.tier("medium")
@pytest.mark.parametrize("seed", range(4))
def test_i24_replicas_that_missed_writes_converge_to_the_same_bytes(seed: int) -> None:
    rng = random.Random(seed)

    async def main() -> None:
        async with Syncing(3) as w:
            for number in range(150):
                key, where = f"k{rng.randrange(40)}", rng.choice([7, 8, 255])
                rows = (
                    version(key, number, where=where)
                    if rng.random() < 0.7
                    else deletion(key, number, where=where)
                )
                if rng.random() < 0.2:
                    rows = [reference(number, deleted=rng.random() < 0.3)]
                for node in rng.sample(range(3), rng.choice([1, 2, 2, 3])):
                    await w.members[node].replica.apply(rows, w.members[node].now_ms(), None, False)
            assert w.differing()
            await w.until(lambda: not w.differing())
            assert len(w.rows(0)) > 20

    run(main(), seed)


def test_i27_a_deleted_key_does_not_come_back_from_a_replica_that_missed_it() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            for node in range(3):
                await w.members[node].replica.apply(version("k", 1), 0, None, False)
            for node in (0, 1):
                await w.members[node].replica.apply(deletion("k", 2), 0, None, False)
            await w.until(lambda: not w.differing())
            marker = deletion("k", 2)[0]
            assert w.rows(2) == {marker.key: marker.value}

    run(main())


def test_bytes_of_inline_objects_come_with_their_versions() -> None:
    async def main() -> None:
        async with Syncing(2) as w:
            await w.members[0].replica.apply(version("k", 1), 0, None, False)
            await w.until(lambda: not w.differing())
            assert set(w.rows(1)) == {row.key for row in version("k", 1)}

    run(main())


def test_equal_replicas_tell_each_other_little() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            for node in range(3):
                await w.plant(node, *(reference(number) for number in range(300)))
            await w.rounds(seconds=30)
            before = len(w.calls)
            for worker in w.workers.values():
                worker.sync_all_now()
            await w.rounds(seconds=30)
            made = w.calls[before:]
            assert {call.endpoint for call in made if call.endpoint.startswith("sync/")} <= {
                DIGESTS,
                "sync/hello",
            }
            assert sum(call.endpoint == DIGESTS for call in made) <= 6 * 17

    run(main())


@pytest.mark.tier("medium")
def test_i36_a_big_partition_is_synced_by_bounded_messages(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    sizes: list[int] = []
    answer = Syncing.answer

    async def measured(w: Syncing, source: int, target: int, endpoint: str, payload: Any) -> Any:
        found = await answer(w, source, target, endpoint, payload)
        if endpoint in (HASHES, ROWS):
            sizes.append(len(repr(found)) // 2)
        return found

    monkeypatch.setattr(Syncing, "answer", measured)

    async def main() -> None:
        async with Syncing(2) as w:
            for start in range(0, 6000, 100):
                rows = [row for n in range(start, start + 100) for row in version(f"k{n:05}", n)]
                await w.members[0].replica.apply(rows, 0, None, False)
            await w.until(lambda: not w.differing(), 1, seconds=2000)
            assert max(sizes) < 2 * ROWS_RESPONSE_BYTES_MAX
            assert len(sizes) > 10
            assert len(w.rows(1)) == 12_000

    run(main())


def test_i15_a_frozen_peer_stops_no_sync_among_the_others() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await w.plant(0, reference(1))
            w.freeze(1)
            held = reference(1).key
            await w.until(
                lambda: w.members[2].holds(held) is not None, 0, 2, seconds=3 * CALL_SECONDS
            )

    run(main())


def test_a_node_that_comes_back_is_synced_at_once() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await w.rounds(seconds=30)
            w.cut(2)
            await asyncio.sleep(5)
            await w.plant(0, reference(1))
            await w.plant(1, reference(1))
            await w.rounds(seconds=5)
            w.heal()
            await w.until(lambda: not w.differing(), seconds=30)

    run(main())


def test_a_round_names_the_peer_that_it_could_not_reach() -> None:
    async def main() -> None:
        async with Syncing(3) as w:
            await w.stop(2)
            await w.rounds(0)
            assert w.workers[0].progress().failure.endswith(f"with {node_id(2).hex()[:16]}")
            await w.start(2)
            await w.until(lambda: w.workers[0].progress().failure is None, 0)

    run(main())
