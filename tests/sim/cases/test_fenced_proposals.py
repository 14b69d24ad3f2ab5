"""Tests of a proposal that one replica has accepted and another has fenced, while the third
recovers from the loss of its disk."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

import pytest

from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT, LEARN, PaxosAcceptorService
from garage_lite.core.cluster.table.paxos_proposer import Proposer
from garage_lite.core.cluster.table.paxos_registers import PaxosRegisters
from garage_lite.core.cluster.table.service import WriteFlags
from garage_lite.core.errors import Recovering, Unavailable
from garage_lite.core.ids import DataId, VersionId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.rowkeys import object_prefix, part_lists_prefix, pending_row, upload_row
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.store.multipart.complete import CompleteResult
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.table.preconditions import Precondition, PreconditionKind
from garage_lite.core.table.schema import Update
from garage_lite.core.workers.table.abandoned_writes import AbandonedWriteWorker
from tests.sim.cases.multipart import KEY, begun, complete, part
from tests.sim.cases.scripted import BUCKET, at, get, put, run_on
from tests.sim.harness.cluster import Cluster

FENCER, ACCEPTOR, WIPED, WRITER, NEWCOMER = range(5)
"""The first three are the replicas. The writer stores nothing, so it has no vote."""
OLD, NEW = b"old" * 5000, b"new" * 5000
PREFIX = object_prefix(BUCKET.id, KEY)
PATIENCE_SECONDS = 300


def run(test: Callable[[Cluster], Coroutine[Any, Any, None]]) -> None:
    run_on(test, spare=2, block_bytes=4096)


def stored(cluster: Cluster, number: int, key: bytes) -> bytes | None:
    return cluster.nodes[number].running.tables.durable().get(key)


def is_recovering(cluster: Cluster) -> bool:
    """Return whether the wiped node is a replica of the key, and can't serve it."""
    node = cluster.nodes[WIPED]
    is_replica = node.id in node.running.layout.lookup.nodes
    return is_replica and not node.running.tables.rows.can_serve(PREFIX)


def lose_messages(cluster: Cluster, *missed_by: int) -> None:
    """Keep the writer's accept from these replicas, and its learn from all."""
    writer, deaf = cluster.nodes[WRITER].id, cluster.ids(missed_by)
    cluster.network.hold(
        lambda node, endpoint, request: (
            request.peer == writer and (endpoint == LEARN or (endpoint == ACCEPT and node in deaf))
        )
    )


def lose_disk(cluster: Cluster) -> None:
    cluster.nodes[WRITER].kill(power=False)
    cluster.nodes[WIPED].kill(power=False)
    cluster.empty(WIPED)


async def plant(cluster: Cluster, number: int, row: Update) -> None:
    await at(cluster, number, lambda node: node.tables.rows.write([row], (), WriteFlags.MERGE))


def in_state(row: Update, state: PendingState) -> Update:
    return Update(row.key, replace(Pending.decode(row.value), state=state).encode())


async def tied_put(cluster: Cluster) -> Update:
    """Overwrite OLD with an acknowledged NEW, and leave its proposal tied. Return the fence."""
    await put(cluster, FENCER, OLD)
    await asyncio.sleep(2)
    lose_messages(cluster, FENCER)
    version = await put(cluster, WRITER, NEW, WriteCondition(if_match="*"))
    lose_disk(cluster)
    key = pending_row(BUCKET.id, DataId(version.id))
    fence = in_state(Update(key, stored(cluster, FENCER, key)), PendingState.FENCED)
    await plant(cluster, FENCER, fence)
    return fence


async def fence_upload(cluster: Cluster, upload: VersionId) -> None:
    key = upload_row(BUCKET.id, KEY, upload)
    fenced = replace(Upload.decode(stored(cluster, FENCER, key)), state=UploadState.FENCED)
    await plant(cluster, FENCER, Update(key, fenced.encode()))


async def recover(cluster: Cluster) -> None:
    """Start the wiped replica, and wait until it has noticed its loss."""
    await cluster.nodes[WIPED].start()
    await cluster.until(lambda: is_recovering(cluster))
    await asyncio.sleep(3)  # for all its connections


async def retry_fence(cluster: Cluster) -> None:
    """Let the fencer look for a quorum now, while the wiped replica knows of no proposal."""
    fencer = cluster.nodes[FENCER]
    await fencer.run(
        lambda node: AbandonedWriteWorker(node.tables, fencer.id, b"", fencer.clock).work()
    )


async def assert_ends_with(cluster: Cluster, content: bytes) -> None:
    await cluster.until(lambda: not is_recovering(cluster), PATIENCE_SECONDS, pause=1)
    await asyncio.sleep(60)
    for number in (FENCER, ACCEPTOR):
        node = cluster.nodes[number].running
        assert await get(cluster, number) == content
        assert not node.tables.registers.undecided_registers()
        assert len(node.layout.lookup.versions) == 1


async def assert_keeps_waiting(cluster: Cluster) -> None:
    await asyncio.sleep(100)  # Breaking a tie takes about 30 seconds.
    assert is_recovering(cluster)
    assert not cluster.nodes[WIPED].running.tables.registers.undecided_registers()


@pytest.mark.parametrize("has_fence", [False, True])
def test_an_acknowledged_put_survives(has_fence: bool) -> None:
    async def test(cluster: Cluster) -> None:
        fence = await tied_put(cluster)
        await recover(cluster)
        await retry_fence(cluster)
        if has_fence:
            await plant(cluster, WIPED, fence)
        await assert_ends_with(cluster, NEW)

    run(test)


async def two_layouts(cluster: Cluster) -> None:
    """Replace the wiped replica. The newcomer accepts the proposal, and so rejects the fence."""
    await cluster.change_layout(ACCEPTOR, [FENCER, ACCEPTOR, NEWCOMER])
    registers = cluster.nodes[NEWCOMER].running.tables.registers
    await cluster.until(lambda: bool(registers.undecided_registers()))


def test_the_tie_ends_during_a_layout_change() -> None:
    async def test(cluster: Cluster) -> None:
        await tied_put(cluster)
        await two_layouts(cluster)
        await recover(cluster)
        await assert_ends_with(cluster, NEW)

    run(test)


def test_an_acknowledged_completion_survives() -> None:
    async def test(cluster: Cluster) -> None:
        upload = await begun(cluster)
        claim = await part(cluster, FENCER, upload, 1, NEW)
        lose_messages(cluster, FENCER)
        assert isinstance(await complete(cluster, WRITER, upload, claim), CompleteResult)
        lose_disk(cluster)
        await fence_upload(cluster, upload)
        await recover(cluster)
        await retry_fence(cluster)
        await assert_ends_with(cluster, NEW)

    run(test)


@pytest.mark.parametrize("holder", [FENCER, ACCEPTOR, WIPED])
def test_removed_data_on_any_replica_voids_the_proposal(holder: int) -> None:
    async def test(cluster: Cluster) -> None:
        fence = await tied_put(cluster)
        await recover(cluster)
        await asyncio.sleep(10)
        await plant(cluster, holder, in_state(fence, PendingState.REMOVED))
        await assert_ends_with(cluster, OLD)

    run(test)


def test_the_tie_lasts_while_a_replica_is_down() -> None:
    async def test(cluster: Cluster) -> None:
        await tied_put(cluster)
        await two_layouts(cluster)
        await cluster.nodes[NEWCOMER].stop()
        await recover(cluster)
        await assert_keeps_waiting(cluster)
        await cluster.nodes[NEWCOMER].start()
        await assert_ends_with(cluster, NEW)

    run(test)


def fail_settlements(monkeypatch: pytest.MonkeyPatch, after_seconds: float) -> None:
    async def fail(*_: object) -> None:
        await asyncio.sleep(after_seconds)
        raise Unavailable("no quorum")

    monkeypatch.setattr(PaxosRegisters, "settle", fail)


def test_a_settlement_that_fails_early_breaks_no_tie(monkeypatch: pytest.MonkeyPatch) -> None:
    """The removal of the data could still be in flight."""

    async def test(cluster: Cluster) -> None:
        await tied_put(cluster)
        fail_settlements(monkeypatch, after_seconds=1)
        await recover(cluster)
        await assert_keeps_waiting(cluster)

    run(test)


def test_a_removal_that_the_settlement_missed_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(cluster: Cluster) -> None:
        fence = await tied_put(cluster)
        fail_settlements(monkeypatch, after_seconds=30)
        await plant(cluster, FENCER, in_state(fence, PendingState.REMOVED))
        await recover(cluster)
        await assert_keeps_waiting(cluster)

    run(test)


def test_a_removal_on_the_recovering_replica_is_kept(monkeypatch: pytest.MonkeyPatch) -> None:
    """It arrives there after the other replicas have answered."""
    accept = PaxosAcceptorService.accept_while_recovering

    async def test(cluster: Cluster) -> None:
        async def accept_after_removal(*arguments: Any) -> None:
            await plant(cluster, WIPED, in_state(fence, PendingState.REMOVED))
            await accept(*arguments)

        fence = await tied_put(cluster)
        monkeypatch.setattr(PaxosAcceptorService, "accept_while_recovering", accept_after_removal)
        await recover(cluster)
        await assert_ends_with(cluster, OLD)

    run(test)


def test_a_preempted_ballot_breaks_no_tie(monkeypatch: pytest.MonkeyPatch) -> None:
    """A replica that rejects the ballot does not say whether it has removed the data."""
    accept = Proposer.accept_unless_fenced

    async def test(cluster: Cluster) -> None:
        async def accept_too_late(*arguments: Any) -> bool:
            await at(cluster, FENCER, lambda node: node.tables.registers.prepared(PREFIX))
            return await accept(*arguments)

        await tied_put(cluster)
        monkeypatch.setattr(Proposer, "accept_unless_fenced", accept_too_late)
        await recover(cluster)
        await assert_keeps_waiting(cluster)

    run(test)


def test_a_recovering_replica_does_not_vouch_that_no_completion_lists_a_part() -> None:
    async def test(cluster: Cluster) -> None:
        upload = await begun(cluster)
        await tied_put(cluster)
        await recover(cluster)
        check = Precondition(PreconditionKind.NO_PART_LISTS, part_lists_prefix(BUCKET.id, upload))
        with pytest.raises(Recovering):
            await at(cluster, WIPED, lambda node: node.tables.rows.write([], [check]))

    run(test)


def test_a_completion_whose_part_was_replaced_does_not_win() -> None:
    """The fencer and the wiped replica may have deleted the part that the completion lists."""

    async def test(cluster: Cluster) -> None:
        upload = await begun(cluster)
        claim = await part(cluster, FENCER, upload, 1, OLD)
        lose_messages(cluster, FENCER, WIPED)
        completing = asyncio.ensure_future(complete(cluster, WRITER, upload, claim))
        registers = cluster.nodes[ACCEPTOR].running.tables.registers
        await cluster.until(lambda: bool(registers.undecided_registers()))
        cluster.isolate([ACCEPTOR])
        await part(cluster, FENCER, upload, 1, NEW)
        completing.cancel()
        lose_disk(cluster)
        cluster.network.heal()
        await recover(cluster)
        await assert_keeps_waiting(cluster)

    run(test)
