"""Chooses a single layout for each version number, even if two operators apply changes at once.

Each number is decided by single-decree Paxos (Lamport, "Paxos Made Simple", 2001). The voters are
the nodes of the current version that the staged changes keep or, for the first layout, all of its
nodes.

Two proposals that keep different nodes may have no voter in common. A majority of the current
version's nodes must therefore also agree, provided that so many respond. This majority is not
required otherwise, because nodes are usually removed when they are dead. As a result, two halves of
a cluster that remove each other can still create different versions with the same number. The
conflict is detected and rejected when they reconnect.

This module must not know connections or time.

    vote = [1, number, promised ballot, accepted ballot | nil, accepted version | nil]
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.version import LayoutVersion

TAG: Final = 1

Ballot = tuple[int, bytes]
"""A pair of round and proposer's node id. Ballots are ordered, and two proposers never share
one."""
NONE: Final[Ballot] = (0, b"")


@dataclass(frozen=True, slots=True)
class Vote:
    """One node's Paxos acceptor state for layout version `number`."""

    number: int
    promised: Ballot = NONE
    accepted: Ballot = NONE
    version: LayoutVersion | None = None

    def for_version(self, number: int) -> Vote:
        """Return the state for `number`: this one, or a fresh one if `number` is newer.

        Votes on an older number no longer matter, because that version is either known or not
        needed.
        """
        return self if number <= self.number else Vote(number)

    def promise(self, ballot: Ballot) -> Vote | None:
        """Return the state after promising `ballot`, or None to reject it."""
        return replace(self, promised=ballot) if ballot > self.promised else None

    def accept(self, ballot: Ballot, version: LayoutVersion) -> Vote | None:
        """Return the state after accepting `version` in `ballot`, or None to reject it."""
        if ballot < self.promised:
            return None
        return Vote(self.number, ballot, ballot, version)

    def encode(self) -> bytes:
        packed = None if self.version is None else self.version.pack()
        return encode(TAG, [self.number, list(self.promised), list(self.accepted), packed])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Vote:
        """Decode the state. Raises StorageFailed."""
        number, promised, accepted, packed = decode(data, TAG)
        version = None if packed is None else LayoutVersion.unpack(packed)
        return cls(number, (promised[0], promised[1]), (accepted[0], accepted[1]), version)


def electorate(current: LayoutVersion, planned: LayoutVersion) -> tuple[NodeId, ...]:
    """Return the voters for `planned`, sorted. If it keeps no node of `current`, all of its nodes
    vote."""
    staying = current.roles.keys() & planned.roles.keys()
    return tuple(sorted(staying or planned.roles))


def majority(voters: Sequence[NodeId]) -> int:
    return len(voters) // 2 + 1


def is_majority(voters: Sequence[NodeId], nodes: Collection[NodeId]) -> bool:
    """Return whether `nodes` includes a majority of `voters`."""
    return sum(voter in nodes for voter in voters) >= majority(voters)


def to_propose(promises: Iterable[Vote], own: LayoutVersion) -> LayoutVersion:
    """Return the version to propose after a majority of promises.

    This is the version that may already have been chosen, if there is one, and otherwise `own`.
    """
    newest = max(promises, key=lambda vote: vote.accepted, default=None)
    if newest is None or newest.version is None:
        return own
    return newest.version
