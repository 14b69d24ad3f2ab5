"""Tests that a node that loses partitions keeps their rows until the new replicas have them."""

from __future__ import annotations

import asyncio

from garage_lite.core.model.rowkeys import Table
from tests.core.cluster.sync.sample_rows import reference, version
from tests.core.cluster.syncing import Syncing
from tests.sim.harness.loop import run

PLACES = (7, 8, 100, 255)


def owned(w: Syncing, node: int) -> dict[bytes, bytes]:
    """Return the node's partitioned rows, which excludes the catalog."""
    return {key: value for key, value in w.rows(node).items() if key[0] >= Table.OBJECT}


def test_i25_rows_are_dropped_only_once_the_new_owners_hold_the_same_bytes() -> None:
    async def main() -> None:
        async with Syncing(4, copies=3, holding=3) as w:
            await asyncio.sleep(1)
            for number in range(20):
                await w[0].write(version(f"k{number}", number + 1, where=PLACES[number % 4]))
                await w[0].write([reference(number)])
            await w.rounds(seconds=30)
            before = owned(w, 2)
            assert len(before) == 60

            w.cut(3)
            await w.lay_out(0, 1, 3, copies=3)
            await w.rounds(seconds=120)
            assert owned(w, 2) == before, "the new owner holds nothing yet"

            w.heal()

            def given_up() -> bool:
                left = owned(w, 2)
                dropped = before.items() - left.items()
                assert all(owned(w, other).items() >= dropped for other in (0, 1, 3))
                return not left

            await w.until(given_up, seconds=2000)

    run(main())


def test_an_owner_keeps_its_rows_if_the_layout_was_forced() -> None:
    """A sync tracker that `allow_missing_data` has raised is no proof of a handover."""

    async def main() -> None:
        async with Syncing(2, copies=1, holding=1) as w:
            await asyncio.sleep(1)
            await w[0].write(version("kept", 1, where=7))
            before = owned(w, 0)
            w.cut(1)
            await w.lay_out(1, copies=1)
            await w.rounds(0, seconds=60)
            layout = w.members[0].layout
            await layout.skip_dead(2, set(), allow_missing_data=True)
            await w.rounds(0, seconds=60)
            w.heal()
            await asyncio.sleep(60)
            await w.rounds(1, seconds=60)
            assert w.members[1].layout.history.floor == 2 and layout.handover.is_outdated
            assert owned(w, 0) == before and not owned(w, 1)

    run(main())
