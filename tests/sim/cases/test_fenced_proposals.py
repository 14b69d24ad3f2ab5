"""Tests of a proposal that one replica has accepted and another has fenced, while the third
recovers from the loss of its disk."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

import pytest

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT, LEARN, PaxosAcceptorService
from garage_lite.core.cluster.table.paxos_proposer import Proposer
from garage_lite.core.cluster.table.paxos_registers import PaxosRegisters
from garage_lite.core.cluster.table.service import WriteFlags
from garage_lite.core.errors import InvalidPart, QuorumNotReached, Recovering, Unavailable
from garage_lite.core.ids import DataId, VersionId
from garage_lite.core.model.block_lists import Pending, PendingState
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    object_prefix,
    part_lists_prefix,
    pending_row,
    table_of,
    upload_row,
)
from garage_lite.core.model.uploads import Upload, UploadState
from garage_lite.core.store.multipart.complete import CompleteResult
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.table.preconditions import Precondition, PreconditionKind
from garage_lite.core.table.schema import Change, Update
from garage_lite.core.workers.table import cascade
from garage_lite.core.workers.table.abandoned_writes import AbandonedWriteWorker
from garage_lite.core.workers.table.cascade import CascadeAction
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


def fail_settlements(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_: object) -> None:
        await asyncio.sleep(30)
        raise Unavailable("no quorum")

    monkeypatch.setattr(PaxosRegisters, "settle", fail)


def test_a_removal_that_the_settlement_missed_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(cluster: Cluster) -> None:
        fence = await tied_put(cluster)
        fail_settlements(monkeypatch)
        await plant(cluster, FENCER, in_state(fence, PendingState.REMOVED))
        await recover(cluster)
        await assert_keeps_waiting(cluster)

    run(test)


def delay_removals(monkeypatch: pytest.MonkeyPatch) -> tuple[list[Change], asyncio.Event]:
    """Stall every coordinator before the second step of an abort. Return the rows that wait, and
    the event that lets them go on."""
    write, waiting, resumed = TableCoordinator.write, [], asyncio.Event()

    def is_removal(row: Change) -> bool:
        if table_of(row.key) == Table.PENDING:
            return Pending.decode(row.value).state is PendingState.REMOVED
        return table_of(row.key) == Table.PART and not row.value

    async def write_late(tables: TableCoordinator, rows: Any, *more: Any, **options: Any) -> None:
        if removals := list(filter(is_removal, rows)):
            waiting.extend(removals)
            await resumed.wait()
        await write(tables, rows, *more, **options)

    monkeypatch.setattr(TableCoordinator, "write", write_late)
    return waiting, resumed


async def resume_after_the_tie(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, resumed: asyncio.Event, is_chosen: bool
) -> None:
    """Recover, and resume the removals once the proposal is chosen, or just before that."""
    accept = PaxosAcceptorService.accept_while_recovering

    async def accept_after_removals(*arguments: Any) -> None:
        resumed.set()
        await asyncio.sleep(5)
        await accept(*arguments)

    if not is_chosen:
        monkeypatch.setattr(PaxosAcceptorService, "accept_while_recovering", accept_after_removals)
    await recover(cluster)
    await assert_ends_with(cluster, NEW)
    resumed.set()
    await assert_ends_with(cluster, NEW)


async def accepted_by_one(cluster: Cluster, write: Coroutine[Any, Any, Any]) -> asyncio.Future[Any]:
    """Start a write whose accept reaches only the acceptor."""
    lose_messages(cluster, FENCER, WIPED)
    writing = asyncio.ensure_future(write)
    registers = cluster.nodes[ACCEPTOR].running.tables.registers
    await cluster.until(lambda: bool(registers.undecided_registers()))
    cluster.isolate([ACCEPTOR])
    return writing


@pytest.mark.parametrize("is_chosen", [False, True])
@pytest.mark.parametrize("aborter", ["writer", "cascade", "abandoned writes"])
def test_a_delayed_abort_deletes_no_data_of_the_winner(
    monkeypatch: pytest.MonkeyPatch, aborter: str, is_chosen: bool
) -> None:
    """The wiped replica had voted for the fence."""

    async def wait(*_: object) -> CascadeAction:
        return CascadeAction.WAIT

    async def test(cluster: Cluster) -> None:
        waiting, resumed = delay_removals(monkeypatch)
        if aborter != "cascade":
            monkeypatch.setattr(cascade, "decide_fence", wait)
        await put(cluster, FENCER, OLD)
        await asyncio.sleep(2)
        running = [
            await accepted_by_one(cluster, put(cluster, WRITER, NEW, WriteCondition(if_match="*")))
        ]
        if aborter != "writer":
            cluster.nodes[WRITER].kill(power=False)
            await plant(cluster, FENCER, in_state(open_pending(cluster), PendingState.FENCED))
        if aborter == "abandoned writes":
            running.append(asyncio.ensure_future(retry_fence(cluster)))
        await cluster.until(lambda: bool(waiting), PATIENCE_SECONDS)
        cluster.nodes[WIPED].kill(power=False)
        cluster.empty(WIPED)
        cluster.network.heal()
        await resume_after_the_tie(cluster, monkeypatch, resumed, is_chosen)
        await asyncio.gather(*running, return_exceptions=True)

    run(test)


def test_a_refused_write_never_takes_effect(monkeypatch: pytest.MonkeyPatch) -> None:
    """The fencer and the wiped replica refuse it, and its data is not removed yet."""

    async def test(cluster: Cluster) -> None:
        _, resumed = delay_removals(monkeypatch)
        await put(cluster, FENCER, OLD)
        upload = await begun(cluster)
        claim = await part(cluster, FENCER, upload, 1, NEW)
        writer, late = cluster.nodes[WRITER].id, cluster.ids([FENCER, WIPED])
        accepts = cluster.network.hold(
            lambda node, endpoint, request: (
                request.peer == writer and endpoint == ACCEPT and node in late
            )
        )
        completing = asyncio.ensure_future(complete(cluster, WRITER, upload, claim))
        registers = cluster.nodes[ACCEPTOR].running.tables.registers
        await cluster.until(lambda: bool(registers.undecided_registers()))
        await part(cluster, FENCER, upload, 1, b"other" * 5000)
        accepts.let_go()
        assert isinstance(await completing, InvalidPart)
        lose_disk(cluster)
        await recover(cluster)
        await assert_ends_with(cluster, OLD)
        resumed.set()

    run(test)


def open_pending(cluster: Cluster) -> Update:
    start = bytes((Table.PENDING,))
    batches = cluster.nodes[FENCER].running.tables.durable().scan(start, after_prefix(start))
    rows = (Update(*row) for batch in batches for row in zip(*batch, strict=True))
    (row,) = (one for one in rows if Pending.decode(one.value).state is PendingState.WRITING)
    return row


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
    accept = Proposer.accept_despite_fence

    async def test(cluster: Cluster) -> None:
        async def accept_too_late(*arguments: Any) -> bool:
            await at(cluster, FENCER, lambda node: node.tables.registers.prepared(PREFIX))
            return await accept(*arguments)

        await tied_put(cluster)
        monkeypatch.setattr(Proposer, "accept_despite_fence", accept_too_late)
        await recover(cluster)
        await assert_keeps_waiting(cluster)

    run(test)


def test_a_tie_is_not_broken_without_the_promises_of_the_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The error names the cause, and no further ballot is tried."""

    async def test(cluster: Cluster) -> None:
        await tied_put(cluster)
        fail_settlements(monkeypatch)
        await recover(cluster)
        await cluster.nodes[FENCER].stop()
        with pytest.raises(QuorumNotReached):
            await at(cluster, WIPED, lambda node: node.tables.registers._break_tie(PREFIX))

    run(test)


def test_a_register_without_a_proposal_has_no_tie() -> None:
    async def test(cluster: Cluster) -> None:
        await put(cluster, FENCER, OLD)
        with pytest.raises(Unavailable, match="no proposal"):
            await at(cluster, WIPED, lambda node: node.tables.registers._break_tie(PREFIX))

    run(test)


def test_a_tie_that_has_ended_meanwhile_is_not_reopened(monkeypatch: pytest.MonkeyPatch) -> None:
    """The others void the proposal after they have stored it for the recovering replica."""
    accept = PaxosAcceptorService.accept_while_recovering

    async def test(cluster: Cluster) -> None:
        outcomes = []

        async def accept_too_late(service: PaxosAcceptorService, *arguments: Any) -> None:
            await plant(cluster, FENCER, in_state(fence, PendingState.REMOVED))
            await cluster.until(lambda: service.state(PREFIX).accepted > arguments[1].ballot)
            await accept(service, *arguments)
            outcomes.append(service.state(PREFIX).undecided)

        fence = await tied_put(cluster)
        monkeypatch.setattr(PaxosAcceptorService, "accept_while_recovering", accept_too_late)
        await recover(cluster)
        await assert_ends_with(cluster, OLD)
        assert outcomes == [False]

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


async def replace_listed_part(cluster: Cluster) -> None:
    """Begin a completion with NEW, and replace that part on the two replicas that miss it."""
    await put(cluster, FENCER, OLD)
    upload = await begun(cluster)
    claim = await part(cluster, FENCER, upload, 1, NEW)
    completing = await accepted_by_one(cluster, complete(cluster, WRITER, upload, claim))
    await part(cluster, FENCER, upload, 1, b"other" * 5000)
    completing.cancel()
    cluster.nodes[WRITER].kill(power=False)


def test_a_completion_whose_part_was_deleted_is_void() -> None:
    async def test(cluster: Cluster) -> None:
        await replace_listed_part(cluster)
        await asyncio.sleep(60)
        lose_disk(cluster)
        cluster.network.heal()
        await recover(cluster)
        await assert_ends_with(cluster, OLD)

    run(test)


@pytest.mark.parametrize("is_chosen", [False, True])
def test_a_completion_whose_part_was_about_to_be_deleted_wins_whole(
    monkeypatch: pytest.MonkeyPatch, is_chosen: bool
) -> None:
    async def test(cluster: Cluster) -> None:
        waiting, resumed = delay_removals(monkeypatch)
        await replace_listed_part(cluster)
        await cluster.until(lambda: bool(waiting), PATIENCE_SECONDS)
        lose_disk(cluster)
        cluster.network.heal()
        await resume_after_the_tie(cluster, monkeypatch, resumed, is_chosen)

    run(test)


def test_an_acknowledged_completion_survives_a_late_repetition_of_its_part() -> None:
    async def test(cluster: Cluster) -> None:
        upload = await begun(cluster)
        claim = await part(cluster, FENCER, upload, 1, NEW)
        lose_messages(cluster, FENCER)
        assert isinstance(await complete(cluster, WRITER, upload, claim), CompleteResult)
        await part(cluster, FENCER, upload, 1, NEW)
        lose_disk(cluster)
        await recover(cluster)
        await assert_ends_with(cluster, NEW)

    run(test)
