"""The set of node keys that belong to the cluster, as a CRDT that administrators edit. No I/O.

Each key has one entry, (version, status). An administrator's change writes the next version. The
higher version wins a merge, and a removal wins a tie. Entries can therefore merge in any order, and
changes made during a network partition arrive when it heals. Every admitted node is trusted to
report which other nodes are admitted.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field
from enum import Enum, IntEnum
from typing import Any, Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.wire.frames import WireDamaged

MEMBERS_MAX: Final = 1024
"""Maximum number of keys that were ever explicitly admitted or removed. Each takes about forty
bytes."""
VERSION_MAX: Final = 1 << 53


class MemberStatus(IntEnum):
    ADMITTED = 1
    REMOVED = 2


class AdmissionMode(Enum):
    """The policy that determines which nodes may be peers."""

    SECRET = "secret"
    """Any node that has the cluster secret and has not been removed."""
    EXPLICIT = "explicit"
    """Only nodes that were admitted by id."""
    RESTORED = "restored"
    """Like EXPLICIT, on a node restored from a recovery kit. The kit may predate the other nodes,
    so the secret is sufficient until one of them has sent the member list."""


@dataclass(frozen=True, slots=True)
class Members:
    """The version and status of each node key."""

    entries: dict[NodeId, tuple[int, MemberStatus]] = field(default_factory=dict)

    def status(self, node: NodeId) -> MemberStatus | None:
        entry = self.entries.get(node)
        return None if entry is None else entry[1]

    def admits(self, node: NodeId, mode: AdmissionMode, configured: Iterable[NodeId] = ()) -> bool:
        """Return whether `node` may be a peer. A removal overrides the configuration."""
        status = self.status(node)
        if status is not None:
            return status is MemberStatus.ADMITTED
        return mode is AdmissionMode.SECRET or node in configured

    def with_status(self, node: NodeId, status: MemberStatus) -> Members:
        """Return the members with a node's status changed, or `self` if it is unchanged.

        Raises InvalidArgument if a new key would exceed MEMBERS_MAX.
        """
        version, before = self.entries.get(node, (0, None))
        if before is status:
            return self
        if version == 0 and len(self.entries) >= MEMBERS_MAX:
            raise InvalidArgument(f"the cluster remembers at most {MEMBERS_MAX} node keys")
        return Members({**self.entries, node: (version + 1, status)})

    def banned(self) -> set[NodeId]:
        return {node for node in self.entries if self.status(node) is MemberStatus.REMOVED}

    def without(self, nodes: Collection[NodeId]) -> Members:
        """Return the members without any entry for these nodes, or `self` if there is none."""
        kept = {node: entry for node, entry in self.entries.items() if node not in nodes}
        return self if len(kept) == len(self.entries) else Members(kept)

    def merge(self, other: Members) -> Members:
        """Merge two member lists. This is commutative, associative and idempotent up to MEMBERS_MAX
        entries.

        Beyond that limit, keys that this node does not yet know are ignored.
        """
        merged = dict(self.entries)
        for node, entry in sorted(other.entries.items()):
            if node in merged:
                merged[node] = max(merged[node], entry)
            elif len(merged) < MEMBERS_MAX:
                merged[node] = entry
        return self if merged == self.entries else Members(merged)

    def to_wire(self) -> list[Any]:
        """Return the representation that is sent and stored."""
        return [[node, version, int(s)] for node, (version, s) in sorted(self.entries.items())]


def read_members(raw: Any) -> Members:
    """Parse the output of `to_wire`. Raises WireDamaged."""
    if not isinstance(raw, list) or len(raw) > MEMBERS_MAX:
        raise WireDamaged("a list of members is malformed or too long")
    entries: dict[NodeId, tuple[int, MemberStatus]] = {}
    for each in raw:
        match each:
            case [bytes() as node, int() as version, 1 | 2 as status] if (
                len(node) == NODE_ID_BYTES and 0 < version <= VERSION_MAX
            ):
                entries[NodeId(node)] = (version, MemberStatus(status))
            case _:
                raise WireDamaged("a list of members has a malformed entry")
    return Members(entries)
