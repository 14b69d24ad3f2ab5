"""Tests of completions, aborts and the rows that they remove, when replicas have diverged."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from garage_lite.core.cluster.table.paxos_acceptor import ACCEPT
from garage_lite.core.cluster.table.service import WriteFlags
from garage_lite.core.disk.block.locks import BlockLeases
from garage_lite.core.errors import Fenced, PreconditionFailed, QuorumNotReached, Undecided
from garage_lite.core.ids import DataId
from garage_lite.core.model.block_lists import Pending, PendingState, encode_page
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    after_prefix,
    counter_row,
    page_row,
    part_list_row,
    part_lists_prefix,
    part_row,
    parts_prefix,
    pending_row,
    upload_row,
)
from garage_lite.core.model.uploads import CompletionResult, Upload, UploadPart, UploadState
from garage_lite.core.table.cas import conditional_write
from garage_lite.core.table.preconditions import Precondition, PreconditionKind, parts_not_replaced
from garage_lite.core.table.schema import Update
from garage_lite.core.workers.table.cascade import CascadeWorker
from tests.core.cluster.replicas import Replicas, node_id
from tests.core.cluster.rows import (
    BUCKET,
    KEY,
    PREFIX,
    decoded,
    ident,
    inline,
    simulated,
    small,
    stamp,
    version,
)


def multipart(number: int, key: bytes = KEY) -> list[Update]:
    """Return the rows that a replica receives when a multipart upload is completed."""
    made = version(number, kind=VersionKind.MULTIPART, key=key)
    done = CompletionResult(b"e", 1, b"d", None, 1, stamp(number))
    upload = Upload(UploadState.COMPLETED, 1, "GK", completed=done)
    lists = Update(part_list_row(BUCKET, ident(number), end=1), b"list")
    return [made, Update(upload_row(BUCKET, key, ident(number)), upload.encode()), lists]


def aborted(number: int, state: UploadState) -> Update:
    return Update(upload_row(BUCKET, KEY, ident(number)), Upload(state, 1, "GK").encode())


@simulated
async def test_a_completion_that_one_replica_took_beside_an_abort_is_not_seen() -> None:
    async with Replicas(3) as w:
        await w[0].write(small(1))
        await asyncio.sleep(1)
        await w.members[0].plant(*multipart(2))
        for other in (1, 2):
            await w.members[other].plant(aborted(2, UploadState.FENCED))
        for reader in (0, 1, 2):
            assert await w[reader].versions(PREFIX) == [tuple(version(1))]
            assert await w[reader].get(inline(1).key) == b"abc"
        await w[1].write([aborted(2, UploadState.REMOVED)])
        await asyncio.sleep(1)
        alive = live_versions(decoded(await w[0].versions(PREFIX)))
        assert [one.timestamp for one in alive] == [stamp(1)]


@simulated
async def test_a_reader_does_not_take_a_void_version_for_one_that_it_repaired() -> None:
    """Between the read and its read repair, the other replicas stored the version as aborted."""
    async with Replicas(3) as w:
        await w.members[0].plant(*multipart(2))
        for other in (1, 2):
            await w.members[other].plant(aborted(2, UploadState.REMOVED))
            await w.members[other].plant(*multipart(2))
        met = version(2, kind=VersionKind.MULTIPART)
        assert w.members[0].holds(met.key) == met.value
        for other in (1, 2):
            with pytest.raises(Fenced):
                await w[other].rows.write([met], (), WriteFlags.MERGE | WriteFlags.REPAIR)
        assert live_versions(decoded(await w[0].versions(PREFIX))) == []


@simulated
async def test_what_can_not_be_told_is_not_answered() -> None:
    """One replica completed the upload, one fenced it, and the third is unreachable."""
    async with Replicas(3) as w:
        await w.members[0].plant(*multipart(2))
        await w.members[1].plant(aborted(2, UploadState.FENCED))
        w.cut(2)
        with pytest.raises(QuorumNotReached):
            await w[0].versions(PREFIX)
        w.heal()
        assert live_versions(decoded(await w[0].versions(PREFIX)))[0].timestamp == stamp(2)


@pytest.mark.parametrize("by_ballot", [False, True])
@simulated
async def test_one_that_knows_what_was_given_up_for_good_speaks_for_all(by_ballot: bool) -> None:
    """A final abort implies that a quorum fenced the upload, so the unreachable replica is not
    needed."""
    async with Replicas(3) as w:
        await w[0].write(small(1))
        await asyncio.sleep(1)
        if by_ballot:
            await accepted(w, multipart(2), 0)
        else:
            await w.members[0].plant(*multipart(2))
        await w.members[1].plant(aborted(2, UploadState.REMOVED))
        w.cut(2)
        for reader in (0, 1):
            assert await w[reader].versions(PREFIX) == [tuple(version(1))]


@simulated
async def test_what_a_version_with_blocks_removes_stays_until_that_is_sure() -> None:
    async with Replicas(3) as w:
        await w[0].write(small(1))
        big = version(2, kind=VersionKind.BLOCKS)
        await w[0].write([big])
        await asyncio.sleep(1)
        assert all(m.holds(version(1).key) and m.holds(inline(1).key) for m in w.members)
        assert live_versions(decoded(await w[0].versions(PREFIX)))[0].timestamp == stamp(2)
        assert [number for number in range(3) if w[number].is_first_replica(PREFIX)] == w.holders(
            PREFIX
        )[:1]
        worker = CascadeWorker(
            w[w.holders(PREFIX)[0]], BlockLeases(), w.members[w.holders(PREFIX)[0]].clock
        )
        await worker.work()
        await asyncio.sleep(1)
        assert not any(m.holds(version(1).key) or m.holds(inline(1).key) for m in w.members)


@pytest.mark.parametrize("end", [UploadState.FENCED, UploadState.REMOVED])
@simulated
async def test_a_void_version_takes_no_acknowledged_one_of_its_kind_away(end: UploadState) -> None:
    """The replica that stored the aborted version shares the acknowledged version with only one
    other replica, which is queried last."""
    async with Replicas(3) as w:
        w.round_trips = {(0, 1): 1.0, (1, 2): 1.0}
        await w[0].write(multipart(1))
        await asyncio.sleep(1)
        w.cut(2)
        await w[0].write(multipart(2))
        w.heal()
        await w.members[0].plant(*multipart(3))
        for other in (1, 2):
            await w.members[other].plant(aborted(3, end))
        for reader in (0, 2):
            alive = live_versions(decoded(await w[reader].versions(PREFIX)))
            assert [one.timestamp for one in alive] == [stamp(2)]


@simulated
async def test_versions_with_blocks_on_each_other_go_once_the_newest_is_sure() -> None:
    async with Replicas(3) as w:
        for number in (1, 2, 3):
            await w[0].write([version(number, kind=VersionKind.BLOCKS)])
        await asyncio.sleep(1)
        for number in (1, 2):
            assert all(m.holds(version(number, kind=VersionKind.BLOCKS).key) for m in w.members)
        await CascadeWorker(w[0], BlockLeases(), w.members[0].clock).work()
        await asyncio.sleep(1)
        held = [m.replica.durable.with_prefix(PREFIX) for m in w.members]
        assert all([one.timestamp for one in decoded(rows)] == [stamp(3)] for rows in held)
        assert held[0] == held[1] == held[2]


async def accepted(
    w: Replicas, rows: list[Update], *nodes: int, conditions: Sequence[Precondition] = ()
) -> None:
    """Have `nodes` accept a proposal, as if the proposer crashed before completing it."""
    version, *riders = rows
    proposed = decoded([(version.key, version.value)])[0]._replace(order_final=True).encode()
    sent = [version.key[-TIMESTAMP_BYTES:], [[version.key, proposed], *map(list, riders)], []]
    if conditions:
        sent.append([list(one) for one in conditions])
    payload = [1, PREFIX, [w[0].next_timestamp(), node_id(0)], sent, [], [], []]
    for node in nodes:
        assert await w.answer(0, node, ACCEPT, payload) == []


def given_up(number: int, rule: PreconditionKind) -> tuple[Update, Precondition]:
    """Return a fence for data, an upload or a part, and the precondition that it has not become a
    version."""
    if rule is PreconditionKind.NOT_COMPLETED:
        fence = aborted(number, UploadState.FENCED)
        return fence, Precondition(rule, fence.key)
    key = pending_row(BUCKET, DataId(ident(number)))
    fence = Update(key, Pending(PendingState.FENCED, 1, node_id(0), b"b").encode())
    lists = part_lists_prefix(BUCKET, ident(number))
    return fence, Precondition(rule, key if rule is PreconditionKind.NOT_DONE else lists)


@pytest.mark.parametrize(
    "rule",
    [PreconditionKind.NOT_COMPLETED, PreconditionKind.NOT_DONE, PreconditionKind.NO_PART_LISTS],
)
@simulated
async def test_what_a_ballot_may_have_chosen_is_not_given_up(rule: PreconditionKind) -> None:
    async with Replicas(3) as w:
        await accepted(w, [version(9)], 0, 1, 2)
        await accepted(w, multipart(2), 0, 1)
        fence, check = given_up(2, rule)
        with pytest.raises(Undecided):
            await w[2].write([fence], checks=[check])
        other, check_other = given_up(3, rule)
        await w[2].write([other], checks=[check_other])
        await w[1].registers.settle(PREFIX)
        await asyncio.sleep(1)
        assert live_versions(decoded(await w[2].versions(PREFIX)))[0].timestamp == stamp(2)


@pytest.mark.parametrize("rule", [PreconditionKind.NOT_COMPLETED, PreconditionKind.NOT_DONE])
@pytest.mark.parametrize("flags", [WriteFlags.MERGE, WriteFlags.MERGE | WriteFlags.REPAIR])
@simulated
async def test_nor_because_another_replica_tells_that_it_gave_it_up(
    rule: PreconditionKind, flags: WriteFlags
) -> None:
    """Otherwise the two replicas' fences together would abort an acknowledged write."""
    async with Replicas(3) as w:
        made = (
            multipart(2)
            if rule is PreconditionKind.NOT_COMPLETED
            else [version(2, kind=VersionKind.BLOCKS)]
        )
        await accepted(w, made, 0, 1)
        fence, _ = given_up(2, rule)
        await w.members[2].plant(fence)
        await w[1].rows.write([*small(1), fence], (), flags)
        assert w.members[1].holds(fence.key) is None
        assert w.members[1].holds(version(1).key) is not None
        await w[1].registers.settle(PREFIX)
        await asyncio.sleep(1)
        assert live_versions(decoded(await w[2].versions(PREFIX)))[0].timestamp == stamp(2)


@simulated
async def test_a_proposal_that_a_quorum_aborted_is_not_chosen_by_a_later_proposer() -> None:
    async with Replicas(3) as w:
        await w[0].write(small(1))
        await accepted(w, multipart(2), 0)
        fence, check = given_up(2, PreconditionKind.NOT_COMPLETED)
        await w[2].write([fence], checks=[check])
        for reader in range(3):
            assert await w[reader].versions(PREFIX) == [tuple(version(1))]
        later = decoded([(version(4).key, version(4).value)])[0]
        judge = conditional_write(PREFIX, later, lambda alive, placed: None)
        placed = await w[0].registers.decide(PREFIX, judge)
        assert isinstance(placed, ObjectVersion)
        await w[1].registers.settle(PREFIX)
        await asyncio.sleep(1)
        assert not any(m.tables.registers.undecided_registers() for m in w.members)
        assert not any(m.holds(version(2, kind=VersionKind.MULTIPART).key) for m in w.members)
        assert live_versions(decoded(await w[2].versions(PREFIX)))[0].timestamp == placed.timestamp


def part(number: int, at: int) -> Update:
    key = part_row(BUCKET, ident(2), number, stamp(at))
    return Update(key, UploadPart(DataId(ident(at)), 1, bytes(16), 1).encode())


async def part_numbers(w: Replicas, reader: int) -> list[bytes]:
    """Return the data ids of the parts that a completion would use."""
    prefix = parts_prefix(BUCKET, ident(2))
    found: dict[bytes, bytes] = {}
    async for keys, values in w[reader].scan(prefix, after_prefix(prefix)):
        for key, value in zip(keys, values, strict=True):
            found.setdefault(key[:-TIMESTAMP_BYTES], UploadPart.decode(value).data)
    return list(found.values())


async def run_cascades(w: Replicas) -> None:
    for _ in range(3):
        for number in range(3):
            await CascadeWorker(w[number], BlockLeases(), w.members[number].clock).work()
        await asyncio.sleep(60)


def data_of(at: int) -> tuple[Update, Update]:
    """Return a block-list page of a part's data, and the row that aborts that data."""
    pending = Pending(PendingState.REMOVED, 1, node_id(0), b"b").encode()
    page = Update(page_row(BUCKET, DataId(ident(at)), end=1), encode_page([]))
    return page, Update(pending_row(BUCKET, DataId(ident(at))), pending)


@simulated
async def test_a_part_that_turns_out_void_takes_no_acknowledged_one_away() -> None:
    """The replica that stored the aborted part shares the acknowledged part with only one other
    replica, which is queried last."""
    async with Replicas(3) as w:
        w.round_trips = {(0, 1): 1.0, (1, 2): 1.0}
        old, new = part(1, 50), part(1, 60)
        await w[0].write([data_of(50)[0]])
        w.cut(2)
        await w[0].write([old])
        w.heal()
        await w.members[0].plant(new)
        await w[2].write([data_of(60)[1]])
        await asyncio.sleep(1)
        assert w.members[0].holds(new.key) == b""
        await run_cascades(w)
        for reader in (0, 2):
            assert await part_numbers(w, reader) == [ident(50)]
        page = data_of(50)[0]
        assert all(member.holds(page.key) == page.value for member in w.members)


@simulated
async def test_a_replaced_part_goes_with_its_data_once_the_newer_is_at_a_quorum() -> None:
    async with Replicas(3) as w:
        old, new = part(1, 50), part(1, 60)
        await w[0].write([old, data_of(50)[0]])
        await w[1].write([new])
        await asyncio.sleep(1)
        assert await part_numbers(w, 0) == [ident(60)]
        await run_cascades(w)
        assert await part_numbers(w, 2) == [ident(60)]
        for member in w.members:
            assert not member.holds(old.key) and not member.holds(data_of(50)[0].key)
            counted = Counters.decode(member.holds(counter_row(BUCKET)) or b"")
            assert counted.parts == 1


@pytest.mark.parametrize("holders", [(0, 1), (1, 2), (0,), (0, 1, 2)])
@simulated
async def test_finishing_another_nodes_proposal_checks_its_conditions(holders: tuple[int]) -> None:
    """The proposal's preconditions no longer hold on `holders`.

    It must not be chosen if the holders that had not yet accepted it form a quorum.
    """
    async with Replicas(3) as w:
        old, new = part(1, 50), part(1, 60)
        for member in w.members:
            await member.plant(old)
        check = parts_not_replaced(parts_prefix(BUCKET, ident(2)), [old.key])
        await accepted(w, multipart(2), 0, conditions=[check])
        for holder in holders:
            await w.members[holder].plant(new)
        await w[1].registers.settle(PREFIX)
        await asyncio.sleep(1)
        alive = live_versions(decoded(await w[2].versions(PREFIX)))
        assert [one.timestamp for one in alive] == ([] if {1, 2} <= {*holders} else [stamp(2)])
        assert not any(m.tables.registers.undecided_registers() for m in w.members)


@simulated
async def test_while_it_can_not_be_told_whether_it_was_given_up_nothing_is_chosen() -> None:
    async with Replicas(3) as w:
        await accepted(w, multipart(2), 0)
        await w.members[1].plant(aborted(2, UploadState.FENCED))
        w.cut(2)
        with pytest.raises(QuorumNotReached):
            await w[0].registers.settle(PREFIX)
        w.heal()
        await w[0].registers.settle(PREFIX)
        assert live_versions(decoded(await w[1].versions(PREFIX)))[0].timestamp == stamp(2)


@simulated
async def test_what_was_chosen_comes_to_a_replica_that_gave_it_up_alone() -> None:
    async with Replicas(3) as w:
        await accepted(w, multipart(2), 0, 1)
        await w.members[2].plant(aborted(2, UploadState.FENCED))
        await w[0].registers.settle(PREFIX)
        await asyncio.sleep(1)
        assert all(m.holds(version(2, kind=VersionKind.MULTIPART).key) for m in w.members)


@simulated
async def test_what_is_being_given_up_refuses_no_conditional_write() -> None:
    """A version that is being aborted must not fail a conditional write.

    This holds both while the abort is undecided and when a replica has not learned of it.
    """
    async with Replicas(3) as w:
        stale = version(2, kind=VersionKind.BLOCKS)
        fence, _ = given_up(2, PreconditionKind.NOT_DONE)
        await w.members[0].plant(stale)
        for other in (1, 2):
            await w.members[other].plant(fence)
        later = decoded([(version(4).key, version(4).value)])[0]

        def absent(alive: Sequence[ObjectVersion], placed: ObjectVersion) -> None:
            if alive:
                raise PreconditionFailed

        judge = conditional_write(PREFIX, later, absent)
        deciding = asyncio.create_task(w[0].registers.decide(PREFIX, judge))
        await asyncio.sleep(3)
        removed = Pending(PendingState.REMOVED, 1, node_id(0), b"b").encode()
        for other in (1, 2):
            await w.members[other].plant(Update(fence.key, removed))
        placed = await deciding
        assert isinstance(placed, ObjectVersion)
        await asyncio.sleep(1)
        assert live_versions(decoded(await w[1].versions(PREFIX)))[0].timestamp == placed.timestamp


@simulated
async def test_settling_undoes_no_fence_for_what_was_not_chosen() -> None:
    async with Replicas(3) as w:
        stale = version(2, kind=VersionKind.BLOCKS)
        fence, _ = given_up(2, PreconditionKind.NOT_DONE)
        await w.members[0].plant(stale)
        for other in (1, 2):
            await w.members[other].plant(fence)
        await w[0].registers.settle(PREFIX)
        await asyncio.sleep(1)
        assert [member.holds(stale.key) is None for member in w.members] == [False, True, True]
        assert await w[0].versions(PREFIX) == []


@simulated
async def test_many_removals_take_little_longer_than_one() -> None:
    async with Replicas(3) as w:
        w.round_trips = {(0, 1): 0.2, (0, 2): 0.2, (1, 2): 0.2}
        loop = asyncio.get_running_loop()
        leader = next(number for number in range(3) if w[number].is_first_replica(PREFIX))
        worker = CascadeWorker(w[leader], BlockLeases(), w.members[leader].clock)

        async def cascade_seconds(*numbers: int) -> float:
            old, new = (
                [
                    version(number + more, kind=VersionKind.BLOCKS, key=b"%d" % number)
                    for number in numbers
                ]
                for more in (0, 1)
            )
            await w[leader].write(old)
            await w[leader].write(new)
            await asyncio.sleep(1)
            begun = loop.time()
            await worker.work()
            took = loop.time() - begun
            await asyncio.sleep(1)
            assert not any(member.holds(row.key) for member in w.members for row in old)
            return took

        one = await cascade_seconds(2)
        assert one > 0
        assert await cascade_seconds(*range(10, 74, 2)) <= 5 * one
