"""Tests of the compare-and-set change functions on the versions of one key, rule by rule."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import pytest

from garage_lite.core.errors import PreconditionFailed
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, object_prefix, object_row
from garage_lite.core.paxos import (
    NEVER,
    NOTHING,
    Ballot,
    PaxosResult,
    Promise,
    Proposal,
    QuorumState,
    combine_promises,
)
from garage_lite.core.table.cas import (
    SUCCESSOR_MAX,
    VERSION_RULES,
    conditional_write,
    current_row,
    must_settle,
    name_of,
    plain_timestamp,
    remove_version,
    rests_on_minority,
    rewritten_timestamp,
    successor_of,
    undecided_rows,
)
from garage_lite.core.table.preconditions import bucket_exists
from garage_lite.core.table.specs import merge_rows

PREFIX = object_prefix(BucketId(b"b" * 32), b"key")
BALLOT = Ballot(9, b"n")
NEW = VersionId(b"n" * 16)


def stamp(clock: int, letter: bytes, successor: int = 0) -> VersionTimestamp:
    return VersionTimestamp(clock, successor, VersionId(letter * 16))


def version(at: VersionTimestamp, *, settled: bool = False) -> ObjectVersion:
    return ObjectVersion(at, VersionKind.INLINE, 0, supersedes=Supersedes.ALL, order_final=settled)


def name(at: VersionTimestamp) -> bytes:
    return name_of(object_row(PREFIX, at))


def known(
    *versions: ObjectVersion, notes: Sequence[VersionTimestamp] = (), forgot: int = 0
) -> QuorumState:
    rows = {object_row(PREFIX, each.timestamp): each.encode() for each in versions}
    promise = Promise(rows, NEVER, NOTHING, {name(at): 1 for at in notes}, forgot)
    return combine_promises([promise], merge_rows)


def free(alive: Sequence[ObjectVersion], placed: ObjectVersion) -> None:
    if alive and alive[0].has_data:
        raise PreconditionFailed


def anything(alive: Sequence[ObjectVersion], placed: ObjectVersion) -> None:
    pass


def test_a_successor_comes_right_after_the_newest() -> None:
    assert successor_of([], NEW) == VersionTimestamp(0, 1, NEW)
    assert successor_of([stamp(5, b"a", 2), stamp(5, b"z", 1)], NEW) == VersionTimestamp(5, 4, NEW)
    assert successor_of([stamp(5, b"a", SUCCESSOR_MAX)], NEW) == VersionTimestamp(6, 0, NEW)


@pytest.mark.parametrize("nodes", [2, 3, 7])
def test_nodes_that_read_the_same_newest_clock_get_different_clocks(nodes: int) -> None:
    clocks = {plain_timestamp(1001, rank, nodes, NEW).clock for rank in range(nodes)}
    assert clocks == set(range(1001, 1001 + nodes))


def test_a_plain_write_with_an_equal_clock_does_not_precede_a_successor() -> None:
    one, other = (plain_timestamp(6, 0, 3, VersionId(letter * 16)) for letter in (b"a", b"b"))
    assert one.clock == other.clock
    assert one < successor_of([one], NEW) < other
    assert successor_of([stamp(5, b"a", SUCCESSOR_MAX)], NEW) < one


def test_a_rewritten_write_precedes_all_that_followed_the_original() -> None:
    sent = plain_timestamp(6, 0, 3, NEW)
    assert sent < rewritten_timestamp(sent) < successor_of([sent], VersionId(bytes(16)))


def test_a_conditional_write_proposes_only_its_own_row() -> None:
    below = version(stamp(5, b"a"))
    verdict = conditional_write(PREFIX, version(stamp(0, b"n")), anything)(known(below), BALLOT)
    placed = verdict.result
    assert isinstance(placed, ObjectVersion)
    assert (placed.timestamp, placed.order_final, placed.ballot) == (
        VersionTimestamp(5, 2, NEW),
        True,
        BALLOT,
    )
    row = object_row(PREFIX, placed.timestamp)
    exists = bucket_exists(BucketId(b"b" * 32))
    asked = (int(exists.kind), exists.key, exists.value)
    assert verdict.proposal == Proposal(name_of(row), ((row, placed.encode()),), (), (asked,))


def test_a_refusal_proposes_nothing() -> None:
    judge = conditional_write(PREFIX, version(stamp(0, b"n")), free)
    verdict = judge(known(version(stamp(5, b"a"))), BALLOT)
    assert isinstance(verdict.result, PreconditionFailed)
    assert verdict.proposal == NOTHING


OLDER = version(stamp(3, b"o"))
PLAIN = version(stamp(5, b"a"))
CHOSEN = version(stamp(5, b"c", 2), settled=True)._replace(ballot=BALLOT)


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        pytest.param([PLAIN], [PLAIN], False, id="both have a plain write"),
        pytest.param([PLAIN], [OLDER], True, id="one lacks a plain write"),
        pytest.param([PLAIN, OLDER], [PLAIN], False, id="one lacks an older write"),
        pytest.param([CHOSEN], [PLAIN], False, id="one has not learned a chosen write"),
        pytest.param([CHOSEN.as_removed()], [CHOSEN], True, id="one lacks a removal"),
    ],
)
def test_only_a_plain_write_that_a_replica_lacks_may_be_on_a_minority(
    one: list[ObjectVersion], other: list[ObjectVersion], expected: bool
) -> None:
    promises = [Promise(known(*each).rows, NEVER, NOTHING, {}, 0) for each in (one, other)]
    assert rests_on_minority(combine_promises(promises, merge_rows)) is expected


def test_a_conditional_write_that_was_chosen_is_not_proposed_again() -> None:
    judge = conditional_write(PREFIX, version(stamp(0, b"n")), free)
    chosen = version(VersionTimestamp(5, 1, NEW), settled=True)
    over_it = version(stamp(7, b"z"))
    for what in (known(chosen), known(over_it, notes=[chosen.timestamp])):
        verdict = judge(what, BALLOT)
        assert isinstance(verdict.result, ObjectVersion)
        assert verdict.result.timestamp == chosen.timestamp
        assert verdict.proposal == NOTHING


def test_a_reader_settles_only_what_is_above_what_it_knows() -> None:
    current = current_row(PREFIX, [known(version(stamp(5, b"a"))).rows], VERSION_RULES)
    none = current_row(PREFIX, [{}], VERSION_RULES)
    above, below = (object_row(PREFIX, at) for at in (stamp(5, b"a", 1), stamp(4, b"z", 1)))
    assert must_settle([below, above], current)
    assert not must_settle([below], current)
    assert must_settle([below], none)
    pin = Proposal(b"", (), (name(stamp(5, b"a")),))
    settles_only = [PREFIX[:1] + key[1:] for key in undecided_rows(PREFIX, pin)]
    assert not must_settle(settles_only, current) and not must_settle(settles_only, none)


def test_a_removal_is_met_by_readers_as_above_all_that_they_know() -> None:
    current, old = version(stamp(7, b"c"), settled=True), version(stamp(5, b"a"), settled=True)
    mine = bytes(26)
    verdict = remove_version(PREFIX, mine, lambda alive: old)(known(current), BALLOT)
    (row,) = verdict.proposal.rows
    assert row == (object_row(PREFIX, old.timestamp), old._replace(removed=True).encode())
    (undecided,) = undecided_rows(PREFIX, verdict.proposal)
    assert must_settle([PREFIX[:1] + undecided[1:]], object_row(PREFIX, current.timestamp))
    noted = replace(known(current), notes={mine: 9})
    again = remove_version(PREFIX, mine, lambda alive: old)(noted, BALLOT)
    assert again == PaxosResult(None, chosen=True)


def test_a_refused_removal_proposes_nothing() -> None:
    def refuse(alive: Sequence[ObjectVersion]) -> None:
        raise PreconditionFailed

    verdict = remove_version(PREFIX, bytes(26), refuse)(known(PLAIN), BALLOT)
    assert isinstance(verdict.result, PreconditionFailed)
    assert verdict.proposal == NOTHING
