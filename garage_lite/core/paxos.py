"""CASPaxos with one instance per key, coexisting with writes that bypass Paxos.

See Denis Rystsov, "CASPaxos: Replicated State Machines without logs", 2018. A register consists of
the rows of one key. A proposer collects promises and the current state from a quorum (`Prepare`),
applies a change function, and has a quorum accept the result (`Accept`). A proposal that a quorum
accepted at one ballot is chosen, and only then are its rows written to the table (`Learn`). There
is no leader and no log. At rest, a replica stores one small `Acceptor` per register.

The model test has a mutant for each of these rules:

- An acceptor rejects ballots below its promise. It keeps an accepted proposal until the proposal is
  known to be chosen or is replaced at a higher ballot.
- A proposer that finds an undecided proposal first completes it under its own ballot, provided that
  the proposal's preconditions hold. An acceptor that has not yet accepted the proposal evaluates
  them again.
- An accept carries the rows that the decision was based on, if part of its quorum lacked them.
- A decision that proposes nothing still sends that accept if a later quorum could miss those rows.
- A proposer that is rejected after making its own proposal first voids that proposal, by having the
  empty proposal accepted.
- Rows may be pruned, so a write that was settled on behalf of another writer is recorded in a note
  beside them, in case that writer retries. If notes had to be dropped, the outcome is reported to
  that writer as unknown.

This module does no I/O. It knows neither what rows mean (the change function does) nor how requests
are sent. `decide_steps` is a generator that yields requests and receives their responses.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.errors import (
    GarageLiteError,
    OperationAborted,
    Unavailable,
    VersioningChanged,
)

Rows = tuple[tuple[bytes, bytes], ...]
"""Pairs of (row key, value)."""
Merge = Callable[[bytes, bytes | None, bytes], bytes]
"""A function that merges an update into a row: (row key, stored value, update) -> merged value."""

Condition = tuple[int, bytes, bytes]
"""A precondition (kind, row key, value), as evaluated by core/table/preconditions.py."""

TAG = 1
NOTES_MAX: Final = 32
"""Maximum notes per acceptor, about 40 bytes each. Only a race creates a note, one per race, and
the note is needed only until the preempted writer has retried."""


class Ballot(NamedTuple):
    """A totally ordered round number. It is unique, because a node never issues a timestamp
    twice."""

    clock: int
    """Timestamp from the proposer's hybrid logical clock, in microseconds."""
    node: bytes


NEVER: Final = Ballot(0, b"")


class Proposal(NamedTuple):
    """The value that an acceptor is asked to accept."""

    name: bytes = b""
    """Identifies the proposal's own row among all rows that the register has ever had."""
    rows: Rows = ()
    """The proposal's own row, followed by its companion rows."""
    settles: tuple[bytes, ...] = ()
    """Names that get a note once this proposal is chosen, whoever completes it."""
    conditions: tuple[Condition, ...] = ()
    """Preconditions that an acceptor evaluates when it first accepts this, from any proposer."""


NOTHING: Final = Proposal()

Notes = Mapping[bytes, int]
"""Maps the name of a write that was settled, possibly without its writer's knowledge, to the clock
value of the ballot that settled it."""


@dataclass(frozen=True, slots=True)
class Acceptor:
    """The Paxos state that one replica stores for a register.

    row = [1, promised, accepted, proposal, [[name, clock], ...], dropped_clock]
    proposal = [name, rows, settles] or [name, rows, settles, conditions]
    """

    promised: Ballot = NEVER
    accepted: Ballot = NEVER
    """Ballot of the last accepted proposal, or of a later one that is known to be chosen."""
    proposal: Proposal = NOTHING
    """The accepted proposal, or `NOTHING` once it is known to be chosen or void."""
    notes: tuple[tuple[bytes, int], ...] = ()
    """Newest first."""
    dropped_clock: int = 0
    """Highest clock value among the notes that had to be dropped."""

    def prepare(self, ballot: Ballot) -> Acceptor | None:
        """Return the state after promising to accept nothing below `ballot`, or None to reject."""
        return None if ballot < self.promised else replace(self, promised=ballot)

    def accept(self, ballot: Ballot, proposal: Proposal, notes: Notes) -> Acceptor | None:
        """Return the state after accepting, or None to reject. `notes` are those the proposer
        saw."""
        if ballot < self.promised:
            return None
        return replace(self, promised=ballot, accepted=ballot, proposal=proposal)._with_notes(notes)

    def learn(self, ballot: Ballot, names: Iterable[bytes] = ()) -> Acceptor:
        """Return the state after learning that the proposal at `ballot` is chosen and settles
        `names`."""
        known = self._with_notes(dict.fromkeys(names, ballot.clock))
        if ballot < self.accepted:
            return known
        promised = max(self.promised, ballot)
        return replace(known, promised=promised, accepted=ballot, proposal=NOTHING)

    def observe_chosen(self, name: bytes, ballot: Ballot) -> Acceptor:
        """Return the state after a chosen row arrived by anti-entropy or carried by a request.

        `ballot` is the ballot at which the row was first proposed. It is a lower bound for the
        ballot at which the row was chosen.
        """
        if name == self.proposal.name:
            return self.learn(self.accepted, names_of(self.proposal))
        return self.learn(ballot) if ballot >= self.accepted else self

    def join(self, other: Acceptor) -> Acceptor:
        """Merge the states of two replicas, as when a new owner takes over from an old one."""
        later, earlier = self, other
        if (other.accepted, not other.undecided) > (self.accepted, not self.undecided):
            later, earlier = other, self
        promised = max(self.promised, other.promised)
        dropped_clock = max(self.dropped_clock, other.dropped_clock)
        return replace(later, promised=promised, dropped_clock=dropped_clock)._with_notes(
            dict(earlier.notes)
        )

    @property
    def undecided(self) -> bool:
        """Whether this replica has accepted a proposal whose outcome it does not know."""
        return self.proposal != NOTHING

    def _with_notes(self, new: Notes) -> Acceptor:
        if not new:
            return self
        notes = {**new, **dict(self.notes)}
        newest = sorted(notes.items(), key=lambda note: (-note[1], note[0]))
        dropped = [clock for _, clock in newest[NOTES_MAX:]]
        return replace(
            self,
            notes=tuple(newest[:NOTES_MAX]),
            dropped_clock=max(self.dropped_clock, *dropped, 0),
        )

    def encode(self) -> bytes:
        proposal = pack_proposal(self.proposal)
        return encode(TAG, [self.promised, self.accepted, proposal, self.notes, self.dropped_clock])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Acceptor:
        """Decode an acceptor row. Raises StorageFailed."""
        promised, accepted, proposal, notes, dropped_clock = decode(data, TAG)
        return cls(
            Ballot(*promised),
            Ballot(*accepted),
            unpack_proposal(proposal),
            tuple((name, clock) for name, clock in notes),
            dropped_clock,
        )


def names_of(proposal: Proposal) -> tuple[bytes, ...]:
    """Return the names of all writes that are settled once the proposal is chosen, with its own."""
    return (*proposal.settles, proposal.name) if proposal.name else proposal.settles


def pack_proposal(proposal: Proposal) -> list[Any]:
    packed = [proposal.name, proposal.rows, proposal.settles]
    return [*packed, proposal.conditions] if proposal.conditions else packed


def unpack_proposal(packed: Any) -> Proposal:
    """Invert `pack_proposal`. Raises ValueError or TypeError."""
    name, rows, settles, *rest = packed
    conditions = tuple((rule, key, value) for rule, key, value in rest[0]) if rest else ()
    return Proposal(name, tuple((key, value) for key, value in rows), tuple(settles), conditions)


# --- combining the promises of a quorum


class Promise(NamedTuple):
    """A replica's positive response to a prepare."""

    rows: Mapping[bytes, bytes]
    """The replica's rows of the register: all that can affect the current value."""
    accepted: Ballot
    proposal: Proposal
    notes: Notes
    dropped_clock: int


class Slot(NamedTuple):
    """The proposal that one replica has accepted, with its ballot."""

    ballot: Ballot
    proposal: Proposal


@dataclass(frozen=True, slots=True)
class QuorumState:
    """The register state obtained by combining the promises of a quorum."""

    rows: Mapping[bytes, bytes]
    undecided: Proposal | None
    """A proposal that was accepted and may be chosen, but that no replica here knows to be
    chosen."""
    notes: Notes
    """Writes that were settled, although their rows may have been pruned since."""
    dropped_clock: int
    """Writes that were settled up to this clock value may have lost their notes."""
    newest: Ballot
    """Highest ballot at which anything was accepted."""
    ended: Proposal | None
    """A chosen or void proposal that some replica still considers undecided."""
    divergent: frozenset[bytes]
    """Keys of the rows for which some replica of the quorum differs from `rows`."""


class RegisterRules(NamedTuple):
    """The row handling for one kind of register."""

    merge: Merge
    carried: Callable[[QuorumState], Rows]
    """Selects the divergent rows that an accept must carry: those that the decision was based
    on."""
    is_tracked: Callable[[bytes], bool] = lambda name: False
    """Whether the note of this name makes acceptors report a row. Such a note must reach every
    replica that learns a later ballot."""
    must_carry: Callable[[QuorumState], bool] = lambda known: False
    """Whether a later quorum could miss the carried rows, because they bypassed Paxos."""


def combine_promises(promises: Sequence[Promise], merge: Merge) -> QuorumState:
    rows: dict[bytes, bytes] = {}
    notes: dict[bytes, int] = {}
    for promise in promises:
        notes.update(promise.notes)
        for key, value in promise.rows.items():
            rows[key] = merge(key, rows.get(key), value)
    slots = [Slot(promise.accepted, promise.proposal) for promise in promises]
    undecided, chosen_slot = classify_slots(slots, rows, merge)
    newest = max(slot.ballot for slot in slots)
    ended = None
    if chosen_slot is not None:
        ended = chosen_slot.proposal
        notes.update(dict.fromkeys(names_of(ended), newest.clock))
    elif undecided is None and any(slot.proposal != NOTHING for slot in slots):
        ended = NOTHING
    divergent = frozenset(
        key for key, value in rows.items() if any(p.rows.get(key) != value for p in promises)
    )
    dropped_clock = max(promise.dropped_clock for promise in promises)
    return QuorumState(rows, undecided, notes, dropped_clock, newest, ended, divergent)


def classify_slots(
    slots: Sequence[Slot], rows: Mapping[bytes, bytes], merge: Merge
) -> tuple[Proposal | None, Slot | None]:
    """Classify a quorum's accepted proposals. Return (undecided proposal, slot known to be chosen).

    At most one of the two is set. Only the highest ballot matters, because its proposer knew of
    every lower proposal that may have been chosen.
    """
    newest = max((slot.ballot for slot in slots), default=NEVER)
    found = [slot for slot in slots if slot.ballot == newest and slot.proposal != NOTHING]
    if not found:
        return None, None
    ended = any(slot == (newest, NOTHING) for slot in slots)
    if ended or is_applied(found[0].proposal, rows, merge):
        return None, found[0]
    return found[0].proposal, None


def is_applied(proposal: Proposal, rows: Mapping[bytes, bytes], merge: Merge) -> bool:
    """Return whether the proposal's own row is already in `rows`, which proves that it was
    chosen."""
    if not proposal.rows:
        return False
    key, value = proposal.rows[0]
    stored = rows.get(key)
    return stored is not None and merge(key, stored, value) == stored


# --- the proposer


@dataclass(frozen=True, slots=True)
class Chosen:
    """A value that a quorum accepted at one ballot, to be applied by all replicas."""

    ballot: Ballot
    rows: Rows
    names: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Prepare:
    """Phase 1 request, sent to all replicas. It needs the promises of a quorum.

    The response is `Promises` or `Nack`.
    """

    ballot: Ballot
    learnt: Chosen | None
    """A chosen value that the replica applies before it promises."""


@dataclass(frozen=True, slots=True)
class Accept:
    """Phase 2 request, sent to all replicas. It needs a quorum to accept.

    The response is `Accepted` or `Nack`.
    """

    ballot: Ballot
    proposal: Proposal
    carry: Rows
    notes: Notes


@dataclass(frozen=True, slots=True)
class Learn:
    """Notification sent to all replicas without waiting for any. The response is None."""

    chosen: Chosen


@dataclass(frozen=True, slots=True)
class Pause:
    """Request to back off for a random time after contention or a network failure.

    The response is None.
    """

    attempt: int
    """Number of the failed attempt, starting at 1."""


@dataclass(frozen=True, slots=True)
class Promises:
    """The promises of a quorum in every active layout version."""

    promises: Sequence[Promise]


@dataclass(slots=True)
class Prepared:
    """The result of a prepare phase that ran early, while the data to decide on was being read."""

    ballot: Ballot
    promises: Promises
    layout: int
    """The layout version whose quorums promised."""
    used: bool = False
    """Whether the ballot has been used. A ballot is valid for only one proposal."""


@dataclass(frozen=True, slots=True)
class Accepted:
    """The response when a quorum in every active layout version has accepted."""


@dataclass(frozen=True, slots=True)
class Nack:
    """The response when no quorum promised or accepted."""

    above: Ballot = NEVER
    """Highest ballot that a replica has promised to another proposer."""
    void: bool = False
    """Whether a quorum has given up the proposal, so that it never was and never will be chosen."""
    outdated: bool = False
    """Whether the bucket's versioning has changed, so that the change may propose no more rows."""


PaxosRequest = Prepare | Accept | Learn | Pause
PaxosResponse = Promises | Accepted | Nack | None
type Steps[T] = Generator[PaxosRequest, PaxosResponse, T]


@dataclass(frozen=True, slots=True)
class PaxosResult[T]:
    """The result of applying a change function to a quorum's state."""

    result: T
    proposal: Proposal = NOTHING
    """Must be chosen before `result` may be returned."""
    chosen: bool = False
    """Whether another proposer has completed the earlier proposal, so that nothing needs
    voiding."""


type ChangeFunction[T] = Callable[[QuorumState, Ballot], PaxosResult[T]]


def decide_steps[T](
    change: ChangeFunction[T], next_ballot: Callable[[Ballot], Ballot], rules: RegisterRules
) -> Steps[T]:
    """Run CASPaxos on a register, and return the change function's result once it is final.

    `next_ballot(above)` returns a new ballot greater than `above`. The change function receives the
    quorum's state with no undecided proposal, and is called again after each interruption.

    Raises Unavailable if it can no longer be determined whether an earlier proposal was chosen.
    Raises OperationAborted if so many replicas reject the proposal itself that it has been voided.
    Raises VersioningChanged if the change is outdated and certainly did not take effect.
    """
    learnt: Chosen | None = None
    proposed: Ballot | None = None
    above, attempt = NEVER, 0
    cancelled: set[bytes] = set()
    refusal: type[GarageLiteError] | None = None  # It is raised once the proposal is void.
    while True:
        ballot = next_ballot(above)
        response = yield Prepare(ballot, learnt)
        if isinstance(response, Promises):
            known = _without_cancelled(cancelled, combine_promises(response.promises, rules.merge))
            if known.undecided is not None:
                response = yield recovery_accept(known, known.undecided, ballot, rules)
                if isinstance(response, Accepted):
                    learnt = chosen_for_other(known.undecided, ballot)
                    continue
                if isinstance(response, Nack) and response.void:
                    cancelled.add(known.undecided.name)
                    continue
            else:
                if proposed is not None and known.dropped_clock >= proposed.clock:
                    raise Unavailable(
                        "It is unknown whether this took effect. Check the result before you retry."
                    )
                verdict = change(known, ballot)
                is_read_only = verdict.proposal == NOTHING and proposed is None
                if verdict.chosen or (is_read_only and not rules.must_carry(known)):
                    return verdict.result
                proposed = proposed or ballot
                if withdrawal := refusal if verdict.proposal.rows else None:
                    verdict = PaxosResult(verdict.result)  # void the earlier proposal
                response = yield proposal_accept(known, verdict, ballot, rules)
                if isinstance(response, Accepted):
                    if withdrawal:
                        raise withdrawal
                    if verdict.proposal != NOTHING:
                        yield Learn(chosen(verdict, ballot))
                    return verdict.result
                if isinstance(response, Nack) and response.void:
                    # The votes against it are not stored, and a replica may lose its fence.
                    refusal = refusal or OperationAborted
        if isinstance(response, Nack):
            above = max(above, response.above)
            refusal = VersioningChanged if response.outdated else refusal
        attempt += 1
        yield Pause(attempt)


def settle_steps(next_ballot: Callable[[Ballot], Ballot], rules: RegisterRules) -> Steps[None]:
    """Complete an undecided proposal, or send the chosen value to the replicas that lack it.

    No new value is proposed.
    """
    above, attempt = NEVER, 0
    cancelled: bytes | None = None
    while True:
        ballot = next_ballot(above)
        response = yield Prepare(ballot, None)
        if isinstance(response, Promises):
            known = combine_promises(response.promises, rules.merge)
            if known.undecided is None and (cancelled is None or known.ended is not None):
                carry = rules.carried(known)
                if known.ended is not None or carry:
                    yield Learn(previously_chosen(known, carry, rules))
                return
            # A replica outside this quorum may still hold a void proposal, so end that one too.
            proposal = known.undecided or NOTHING
            end = NOTHING if proposal.name == cancelled else proposal
            response = yield recovery_accept(known, end, ballot, rules)
            if isinstance(response, Accepted):
                yield Learn(chosen_for_other(end, ballot))
                return
            if isinstance(response, Nack) and response.void:
                cancelled = end.name
                continue
        if isinstance(response, Nack):
            above = max(above, response.above)
        attempt += 1
        yield Pause(attempt)


def _without_cancelled(cancelled: set[bytes], known: QuorumState) -> QuorumState:
    """Return the state without its undecided proposal if that proposal is void."""
    if known.undecided is None or known.undecided.name not in cancelled:
        return known
    return replace(known, undecided=None)


def recovery_accept(
    known: QuorumState, proposal: Proposal, ballot: Ballot, rules: RegisterRules
) -> Accept:
    """Return an accept for another proposer's proposal under the caller's ballot."""
    return Accept(ballot, proposal, rules.carried(known), known.notes)


def previously_chosen(known: QuorumState, carry: Rows, rules: RegisterRules) -> Chosen:
    """Return the previously chosen value, for the replicas that have not learned it."""
    ended = known.ended or NOTHING
    tracked = filter(rules.is_tracked, known.notes)
    return Chosen(known.newest, ended.rows + carry, (*names_of(ended), *tracked))


def chosen_for_other(proposal: Proposal, ballot: Ballot) -> Chosen:
    """Return another proposer's proposal as chosen, with a note because that proposer is
    unaware."""
    return Chosen(ballot, proposal.rows, names_of(proposal))


def proposal_accept(
    known: QuorumState, verdict: PaxosResult[Any], ballot: Ballot, rules: RegisterRules
) -> Accept:
    return Accept(ballot, verdict.proposal, rules.carried(known), known.notes)


def chosen(verdict: PaxosResult[Any], ballot: Ballot) -> Chosen:
    return Chosen(ballot, verdict.proposal.rows, verdict.proposal.settles)
