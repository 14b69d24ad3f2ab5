"""Tests that creating or deleting an admin token on one node takes effect on all nodes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import pytest

from garage_lite.core.errors import QuorumNotReached
from garage_lite.core.limits import MIB
from garage_lite.core.store.admin_tokens import AdminTokens, TokenChange
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.password_hash import PasswordHasher
from tests.core.cluster.replicas import Replicas
from tests.sim.harness.loop import run


class AtOnce(PasswordHasher):
    """A hasher that runs inline, because virtual time would not wait for a thread."""

    async def _run_queued[T](self, work: Callable[[], T]) -> T:
        return work()


async def opens(tokens: AdminTokens, text: str) -> bool:
    """Return whether the token is accepted, checking it as the Admin API does."""
    await tokens.ensure_fresh()
    await tokens.fetch_if_unknown(text)
    return await tokens.verify(text) is not None


def play(scene: Callable[[Replicas, list[AdminTokens]], Awaitable[None]]) -> None:
    async def main() -> None:
        async with Replicas(3) as w:
            slow = AtOnce(MemoryBudget(24 * MIB))
            await scene(
                w,
                [
                    AdminTokens(
                        m.tables, await CatalogCache.load(m.tables), slow, m.clock, m.entropy
                    )
                    for m in w.members
                ],
            )

    run(main())


def test_what_one_node_makes_all_know_and_what_one_deletes_none_takes() -> None:
    async def scene(w: Replicas, nodes: list[AdminTokens]) -> None:
        token, text = await nodes[0].create(TokenChange(name="ui", scope=["ListKeys"]))
        assert [await opens(each, text) for each in nodes] == [True] * 3
        await nodes[1].update(token.id, TokenChange(scope=["ListBuckets"]))
        await nodes[2].ensure_fresh()
        known = nodes[2].verify_cached(text)
        assert known is not None and known.scope.value == ["ListBuckets"]
        await nodes[2].delete(token.id)
        assert [await opens(each, text) for each in nodes] == [False] * 3

    play(scene)


def test_a_node_cut_off_opens_nothing_that_may_be_deleted() -> None:
    async def scene(w: Replicas, nodes: list[AdminTokens]) -> None:
        token, text = await nodes[0].create(TokenChange())
        assert await opens(nodes[2], text)
        w.cut(2)
        await nodes[0].delete(token.id)
        with pytest.raises(QuorumNotReached):
            await opens(nodes[2], text)
        w.heal()
        assert not await opens(nodes[2], text)

    play(scene)
