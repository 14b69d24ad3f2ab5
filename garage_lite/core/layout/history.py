"""The layout history: the versions still in use, each node's progress, and the staged changes.

While more than one version is *active*, writes go to the replicas of every active version and reads
go to those of one version. No read therefore misses an acknowledged write while data moves. A
layout change has four steps:

    apply       version n+1 becomes active alongside n
    ack         all writes in flight include n+1, so no write goes only to the replicas of n
    sync        a write quorum of each partition in n has pushed its rows; reads move to n+1
    sync_ack    all nodes of the newest version read from n+1, and every node that loses a
                partition has pushed its rows or is skipped (see handover.py); n is retired

The history is a CRDT. Versions merge by union above the higher floor, trackers merge by maximum,
and the staged changes have their own merge rule.

Two versions with the same number and different content are a *fork*. The election in
core/layout/election.py makes forks rare. Callers must check `forks` before they merge, because
reads may miss acknowledged writes across a fork. The merge itself keeps the same one of the two
versions on every node.

The design follows Garage 1.0, "Preserving read-after-write consistency", 2023. This module must not
know time, tables or connections.

    history = [1, [version, ...], [retired version, ...], trackers, staging]
"""

from __future__ import annotations

import math
from collections.abc import Collection
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from garage_lite.core.codec import decode, encode
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import InvalidArgument, StorageFailed
from garage_lite.core.ids import NodeId
from garage_lite.core.layout.handover import handovers
from garage_lite.core.layout.roles import NodeRole, Parameters, Staging
from garage_lite.core.layout.trackers import Tracker, Trackers
from garage_lite.core.layout.version import LayoutVersion
from garage_lite.core.quorum import Consistency, quorums
from garage_lite.core.text.message import said

TAG: Final = 1
RETIRED_MAX: Final = 5
"""Number of retired versions to keep, as in Garage. They serve only to find blocks that have not
moved yet."""


class Obstacle(Enum):
    """Why a layout change waits for a node that is down. The values appear in the Admin API."""

    ACK = "ack"
    """It has not acknowledged the newest version. Skipping it loses nothing."""
    DATA = "data"
    """Too few of the other replicas of its partitions are left, so it may have the only copy of an
    acknowledged write."""
    GIVING_UP = "givingUp"
    """Its data will be given up when the other replicas have synced. The operator need not act."""
    ROLE = "role"
    """It has a role in the newest version, so it must come back or be removed."""


@dataclass(frozen=True, slots=True)
class LayoutHistory:
    active: tuple[LayoutVersion, ...]
    """Sorted by number and never empty."""
    staging: Staging
    retired: tuple[LayoutVersion, ...] = ()
    """Sorted by number."""
    trackers: Trackers = Trackers()

    @classmethod
    def fresh(cls, parameters: Parameters) -> LayoutHistory:
        """Return a history that has only version 0, in which no partition is assigned."""
        staging = Staging(Lww(0, parameters.checked().pack()))
        return cls((LayoutVersion(0, parameters),), staging)

    # --- queries

    @property
    def current(self) -> LayoutVersion:
        """The newest version."""
        return self.active[-1]

    @property
    def floor(self) -> int:
        """Number of the oldest active version."""
        return self.active[0].number

    def nodes(self) -> tuple[NodeId, ...]:
        """Return every node that has a role in an active version, sorted."""
        return tuple(sorted({node for version in self.active for node in version.roles}))

    def storage_nodes(self) -> tuple[NodeId, ...]:
        return tuple(sorted({node for version in self.active for node in version.storage_nodes}))

    def former_nodes(self) -> set[NodeId]:
        """Return the storage nodes of retired versions that have no role in an active one."""
        return {node for one in self.retired for node in one.storage_nodes} - set(self.nodes())

    def ack_floor(self) -> int:
        """Return the oldest version under which a write may still be in flight on any node."""
        return self.trackers.least(Tracker.ACK, self.nodes(), self.floor)

    def read_version(self) -> int:
        """Return the newest version whose replicas together have received every acknowledged write.

        For each partition of each version except the newest, a write quorum of replicas must have
        pushed its rows. The replicas of the newest version have nothing to push.
        """
        if len(self.active) == 1:
            return self.current.number
        sets = self._replica_sets_before(self.current.number)
        return min((self._pushed(*one) for one in sets.items()), default=self.current.number)

    def _replica_sets_before(self, number: int) -> dict[frozenset[NodeId], int]:
        """Return the distinct replica sets of the active versions before `number`, each with the
        size of its write quorum."""
        sets: dict[frozenset[NodeId], int] = {}
        for version in self.active:
            if version.ready and version.number < number:
                names = version.storage_nodes
                for assignment, needed in _write_quorums(version):
                    for replicas in set(assignment):
                        sets[frozenset(names[index] for index in replicas)] = needed
        return sets

    def _pushed(self, nodes: Collection[NodeId], needed: int) -> int:
        """Return the newest version to which at least `needed` of `nodes` have synced."""
        reached = sorted(self.trackers.get(Tracker.SYNC, node, self.floor) for node in nodes)
        return reached[len(reached) - needed]

    def unsynced(self, number: int) -> list[NodeId]:
        """Return the replicas of older versions that have not synced to version `number`."""
        replicas = {node for nodes in self._replica_sets_before(number) for node in nodes}
        return sorted(node for node in replicas if self._is_behind(Tracker.SYNC, node, number))

    def awaited_handovers(self) -> list[tuple[NodeId, int]]:
        """Return the `handovers` that keep a version active which is no longer read."""
        read = self.read_version()
        due = handovers(version for version in self.active if version.number <= read)
        return [(node, to) for node, to in due if self._is_behind(Tracker.SYNC, node, to)]

    def misses_handover(self, node: NodeId, handed_over: int, new: LayoutHistory) -> bool:
        """Return whether `new` has retired a version without the handover of `node`, which has
        this history and has pushed its rows to version `handed_over`.

        No version retires without the sync_ack of a node that keeps a role. That proves its
        handover, even if it has gone back to older metadata since.
        """
        if new.floor == self.floor:
            return False
        later = (one for one in (*new.retired, *new.active) if one.number > self.current.number)
        versions = [*self.active, *later]
        removed = max((one.number for one in versions if node not in one.roles), default=0)
        last = min(removed, new.floor)
        return any(one == node and handed_over < to <= last for one, to in handovers(versions))

    def given_up(self) -> frozenset[NodeId]:
        """Return the removed nodes whose data the operator has given up, until reads have moved.

        No node says by itself that it reads from a version before that one is ready.
        """
        removed = set(self.nodes()) - self.current.roles.keys()
        unread = self.read_version() + 1 if removed else 0
        return frozenset(n for n in removed if not self._is_behind(Tracker.SYNC_ACK, n, unread))

    def _is_behind(self, tracker: Tracker, node: NodeId, number: int) -> bool:
        return self.trackers.get(tracker, node, self.floor) < number

    def lacks_most_nodes(self, down: Collection[NodeId]) -> bool:
        """Return whether more than half of the nodes of the newest version are `down`.

        Skipping nodes cannot complete the change then, and it may be the observer that is cut off.
        """
        return 2 * sum(node in down for node in self.current.roles) > len(self.current.roles)

    def obstacles(
        self,
        down: Collection[NodeId],
        giving_up: Collection[NodeId] = (),
        awaited: Collection[NodeId] = (),
    ) -> dict[NodeId, Obstacle]:
        """Return those of the nodes that are `down` without which the layout change cannot end.

        `giving_up` are the nodes whose data the operator has already agreed to give up. `awaited`
        are those without which a running node can't recover, or that alone may have a write.
        """
        if len(self.active) == 1 or not down:
            return {}
        number, roles = self.current.number, self.current.roles
        waited = [node for node in self.nodes() if node in down]
        found = {
            node: Obstacle.ROLE
            for node in waited
            if node in roles and self._is_behind(Tracker.SYNC_ACK, node, number)
        }
        if self.lacks_most_nodes(down):
            return found
        unsynced = {node for node in waited if self._is_behind(Tracker.SYNC, node, number)}
        for nodes, needed in self._replica_sets_before(number).items():
            if len(nodes - unsynced) < needed:
                found = dict.fromkeys(sorted(nodes & unsynced), Obstacle.DATA) | found
        found |= dict.fromkeys(sorted(unsynced.intersection(giving_up)), Obstacle.GIVING_UP)
        needed_by_others = set(waited).intersection(awaited) - roles.keys() - self.given_up()
        found = dict.fromkeys(sorted(needed_by_others), Obstacle.DATA) | found
        silent = (node for node in waited if self._is_behind(Tracker.ACK, node, number))
        return found | dict.fromkeys(silent, Obstacle.ACK)

    # --- operator actions

    def with_role(self, node: NodeId, role: NodeRole | None, now_us: int) -> LayoutHistory:
        """Stage a role, or the node's removal if `role` is None. Raises InvalidArgument."""
        return replace(self, staging=self.staging.with_role(node, role, now_us))

    def with_parameters(self, parameters: Parameters, now_us: int) -> LayoutHistory:
        """Stage parameters. Raises InvalidArgument."""
        return replace(self, staging=self.staging.with_parameters(parameters, now_us))

    def staged_roles(self) -> dict[NodeId, NodeRole | None]:
        """Return the staged roles that differ from the current ones."""
        roles = self.current.roles
        return {n: r for n, r in self.staging.staged_roles().items() if roles.get(n) != r}

    def staged_parameters(self) -> Parameters | None:
        """Return the staged parameters, or None if they equal the current ones."""
        staged = self.staging.staged_parameters
        return None if staged == self.current.parameters else staged

    def applied(self, number: int, now_us: int) -> LayoutHistory:
        """Return the history with the staged changes applied as version `number`, which must be the
        next.

        The result is deterministic except for the new staging epoch. Raises InvalidArgument if the
        number is wrong, and NotAllowedHere if the changes yield no valid layout.
        """
        if number != self.current.number + 1:
            raise InvalidArgument(
                said(
                    t"Invalid new layout version: {number} was given, the next is"
                    t" {self.current.number + 1}."
                )
            )
        version = self.current.next(self.staging)
        return self.with_version(version, self.staging.emptied(version.parameters, now_us))

    def with_version(self, version: LayoutVersion, staging: Staging) -> LayoutHistory:
        """Return the history with the next `version` appended and `staging` as the staged
        changes."""
        return replace(self, active=(*self.active, version), staging=staging)

    def reverted(self, now_us: int) -> LayoutHistory:
        """Return the history with all staged changes discarded."""
        return replace(self, staging=self.staging.emptied(self.current.parameters, now_us))

    def check_transition(self, number: int) -> None:
        """Raise InvalidArgument unless a change to version `number` is in progress."""
        if len(self.active) == 1:
            raise InvalidArgument(
                "This command cannot be called when there is only one live cluster layout version."
                " No layout change is in progress, and nothing was changed."
            )
        if not self.floor < number <= self.current.number:
            valid = " ".join(str(version.number) for version in self.active[1:])
            raise InvalidArgument(
                said(t"Invalid version, you may use the following version numbers: {valid}")
            )

    def skipping_dead(
        self,
        number: int,
        alive: Collection[NodeId],
        allow_missing_data: bool,
        mode: Consistency = Consistency.CONSISTENT,
    ) -> LayoutHistory:
        """Return the history as if the nodes that are not `alive` had acknowledged version
        `number`. The trackers of the other nodes never change. A removed node's handover is no
        longer awaited for the versions to which reads have moved, unless `mode` lets it alone have
        an acknowledged write.

        With `allow_missing_data`, a dead node also counts as synced, which abandons data that only
        dead nodes store. That happens only once all living replicas of its partitions have synced.
        Otherwise dead nodes could make up a write quorum, and reads would move to the new version
        before the rows of the living ones. A removed node is `given_up` at once, because a living
        replica that is recovering would wait for it. Raises InvalidArgument.
        """
        self.check_transition(number)
        pushing = {node for node in self.unsynced(number) if node in alive}
        deferred = {
            node for nodes in self._replica_sets_before(number) if nodes & pushing for node in nodes
        }
        trackers = self.trackers
        for node in self.nodes():
            if node not in alive:
                trackers = trackers.raised(Tracker.ACK, node, number)
                if node not in self.current.roles and mode is not Consistency.DANGEROUS:
                    trackers = trackers.raised(Tracker.SYNC, node, min(number, self.read_version()))
                if allow_missing_data and node not in deferred:
                    trackers = trackers.raised(Tracker.SYNC, node, number)
                if allow_missing_data and node not in self.current.roles:
                    trackers = trackers.raised(Tracker.SYNC_ACK, node, number)
        return replace(self, trackers=trackers)

    # --- node updates

    def merge(self, other: LayoutHistory) -> LayoutHistory:
        """Return the merge of both histories."""
        known: dict[int, LayoutVersion] = {}
        for version in (*self.retired, *self.active, *other.retired, *other.active):
            mine = known.get(version.number)
            known[version.number] = version if mine is None else _resolve_fork(mine, version)
        floor = max(self.floor, other.floor)
        numbers = sorted(known)
        past = [known[number] for number in numbers if number < floor and known[number].ready]
        return LayoutHistory(
            tuple(known[number] for number in numbers if number >= floor),
            self.staging.merge(other.staging),
            tuple(past[-RETIRED_MAX:]),
            self.trackers.merge(other.trackers),
        )

    def forks(self, other: LayoutHistory, *, retired: bool = False) -> tuple[int, ...]:
        """Return the numbers of the active versions whose content differs in the other history's
        active versions, or in its `retired` ones."""
        mine = {version.number: version for version in self.active}
        theirs = other.retired if retired else other.active
        return tuple(v.number for v in theirs if mine.get(v.number, v) != v)

    def advanced(
        self, node: NodeId, oldest_write: int | None, handed_over: float = math.inf
    ) -> LayoutHistory:
        """Raise the trackers of `node` as far as possible and retire the versions that no node
        reads.

        `oldest_write` is the oldest version under which one of the node's in-flight writes began.
        `handed_over` is from its `HandoverRecord`, since its sync tracker may have been forced.
        """
        history = self.pruned()
        reached = history.current.number
        ack = reached if oldest_write is None else min(oldest_write, reached)
        trackers = history.trackers.raised(Tracker.ACK, node, ack)
        trackers = trackers.raised(Tracker.SYNC, node, history.floor)
        history = replace(history, trackers=trackers)
        awaited = [to for _, to in history.awaited_handovers()]
        awaited += (to for one, to in handovers(history.active) if one == node and to > handed_over)
        done = min([history.read_version(), *(to - 1 for to in awaited)])
        trackers = trackers.raised(Tracker.SYNC_ACK, node, done)
        return replace(history, trackers=trackers).pruned()

    def synced(self, node: NodeId, number: int) -> LayoutHistory:
        """Record that `node` pushed all its rows in a round that began when `ack_floor` was
        `number`."""
        return replace(self, trackers=self.trackers.raised(Tracker.SYNC, node, number))

    def pruned(self) -> LayoutHistory:
        """Return the history with the versions retired that no longer need to be active."""
        floor = self.trackers.least(Tracker.SYNC_ACK, self.current.roles, self.floor)
        if self.current.ready:
            ready = (version.number for version in self.active if version.ready)
            floor = max(floor, next(ready))
        floor = min(floor, self.current.number)
        past = [v for v in (*self.retired, *self.active) if v.number < floor and v.ready]
        kept = replace(
            self,
            active=tuple(v for v in self.active if v.number >= floor),
            retired=tuple(past[-RETIRED_MAX:]),
        )
        return replace(kept, trackers=self.trackers.restricted_to(kept.nodes(), kept.floor))

    # --- serialization

    def encode(self) -> bytes:
        versions = [[v.pack() for v in group] for group in (self.active, self.retired)]
        return encode(TAG, [*versions, self.trackers.pack(), self.staging.pack()])

    @classmethod
    def decode(cls, data: bytes) -> LayoutHistory:
        """Decode a history. Raises StorageFailed if the data is invalid."""
        try:
            active, retired, trackers, staging = decode(data, TAG)
            history = cls(
                tuple(LayoutVersion.unpack(version) for version in active),
                Staging.unpack(staging),
                tuple(LayoutVersion.unpack(version) for version in retired),
                Trackers.unpack(trackers),
            )
            numbers = [version.number for version in (*history.retired, *history.active)]
        except (TypeError, ValueError, AttributeError) as error:
            raise StorageFailed(f"a cluster layout can't be read: {error}") from error
        if not history.active or numbers != sorted(set(numbers)):
            raise StorageFailed("a cluster layout can't be read: its versions are out of order")
        return history


def _write_quorums(
    version: LayoutVersion,
) -> list[tuple[tuple[tuple[int, ...], ...], int]]:
    """Return the replicas and the write quorum size of each assignment in `version`."""
    found = []
    for assignment, copies in (
        (version.metadata, version.copies),
        (version.data_only, version.data_copies),
    ):
        if assignment is not None:
            needed = quorums(copies, Consistency.CONSISTENT).write
            found.append((assignment.replicas, needed))
    return found


def _resolve_fork(first: LayoutVersion, second: LayoutVersion) -> LayoutVersion:
    """Choose between two versions with the same number, independently of argument order."""
    if first == second:
        return first
    return max(first, second, key=LayoutVersion.encode)
