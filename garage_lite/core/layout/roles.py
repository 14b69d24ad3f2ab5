"""The operator's input to the layout: node roles, parameters, and changes staged for the next
version.

Staged changes merge key by key if they were made in the same epoch. Applying or reverting starts a
new epoch (`Staging.epoch_us`), which discards earlier staged changes on every node. This module
must not know how partitions are assigned.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.ids import NODE_ID_BYTES, NodeId
from garage_lite.core.text.message import said

CAPACITY_BYTES_MIN: Final = 1024
"""Garage's minimum. A smaller capacity was given in the wrong unit."""
CAPACITY_BYTES_MAX: Final = 1 << 60
"""Keeps the sum over all nodes within the range of msgpack and JSON readers."""
NAME_CHARS_MAX: Final = 128
"""Maximum length of a zone name or a tag."""
TAGS_MAX: Final = 64
STORAGE_NODES_MAX: Final = 256
"""The partition table uses one byte per node, as in Garage."""
REPLICATION_FACTOR_MAX: Final = 16


@dataclass(frozen=True, slots=True)
class NodeRole:
    """The role of a node. `capacity` is in bytes, or None for a gateway, which stores no data."""

    zone: str
    capacity: int | None
    tags: tuple[str, ...] = ()

    def pack(self) -> list[Any]:
        return [self.zone, self.capacity, list(self.tags)]

    @classmethod
    def unpack(cls, data: list[Any]) -> NodeRole:
        zone, capacity, tags = data
        return cls(zone, capacity, tuple(tags))

    def checked(self) -> NodeRole:
        """Validate and return this role. Raises InvalidArgument with a message for the user."""
        if self.capacity is not None and self.capacity < CAPACITY_BYTES_MIN:
            raise InvalidArgument("Capacity should be at least 1K (1024)")
        if self.capacity is not None and self.capacity > CAPACITY_BYTES_MAX:
            raise InvalidArgument("Capacity should be at most 1024P")
        if len(self.tags) > TAGS_MAX:
            raise InvalidArgument(said(t"A node may have at most {TAGS_MAX} tags"))
        _check_name("The zone", self.zone)
        for tag in self.tags:
            _check_name("A tag", tag)
        return self


def _check_name(what: str, name: str) -> None:
    if not name:
        raise InvalidArgument(said(t"{what} must not be empty"))
    if len(name) > NAME_CHARS_MAX:
        raise InvalidArgument(said(t"{what} must have at most {NAME_CHARS_MAX} characters"))
    if not name.isprintable():
        raise InvalidArgument(said(t"{what} must have printable characters only"))


@dataclass(frozen=True, slots=True)
class Parameters:
    """The parameters from which a layout version is computed."""

    replication_factor: int
    """Number of copies of each metadata row and, by default, of each block."""
    data_replication_factor: int | None = None
    """Number of copies of each block, if different."""
    zone_redundancy: int | None = None
    """Minimum number of zones that store each partition. None means as many as possible."""

    def pack(self) -> list[Any]:
        return [self.replication_factor, self.data_replication_factor, self.zone_redundancy]

    @classmethod
    def unpack(cls, data: list[Any]) -> Parameters:
        factor, data_factor, redundancy = data
        return cls(factor, data_factor, redundancy)

    def checked(self) -> Parameters:
        """Validate and return these parameters. Raises InvalidArgument."""
        for factor in (self.replication_factor, self.data_replication_factor):
            if factor is not None and not 1 <= factor <= REPLICATION_FACTOR_MAX:
                raise InvalidArgument(
                    f"The replication factor must be between 1 and {REPLICATION_FACTOR_MAX}."
                )
        if self.zone_redundancy is None:
            return self
        if self.zone_redundancy < 1:
            raise InvalidArgument("The zone redundancy must be at least 1.")
        smallest = min(
            self.replication_factor, self.data_replication_factor or self.replication_factor
        )
        if self.zone_redundancy > smallest:
            raise InvalidArgument(
                said(
                    t"The zone redundancy must be smaller or equal to the replication factor"
                    t" ({smallest})."
                )
            )
        return self


@dataclass(frozen=True, slots=True)
class Staging:
    """The changes staged for the next layout version, as a CRDT."""

    parameters: Lww[list[Any]]
    """The packed form of `Parameters`."""
    epoch_us: int = 0
    """The staging epoch. If two epochs differ, a merge discards the changes of the earlier one."""
    roles: LwwMap[list[Any]] = field(default_factory=LwwMap)
    """Maps a node id in hex to a packed `NodeRole`. An entry without a value is a staged
    removal."""

    def merge(self, other: Staging) -> Staging:
        if self.epoch_us != other.epoch_us:
            return self if self.epoch_us > other.epoch_us else other
        return Staging(
            self.parameters.merge(other.parameters), self.epoch_us, self.roles.merge(other.roles)
        )

    def with_role(self, node: NodeId, role: NodeRole | None, now_us: int) -> Staging:
        """Stage a role, or the node's removal if `role` is None. Raises InvalidArgument."""
        if len(node) != NODE_ID_BYTES:
            raise InvalidArgument("Invalid node identifier")
        packed = None if role is None else role.checked().pack()
        return replace(self, roles=self.roles.set(node.hex(), packed, now_us))

    def with_parameters(self, parameters: Parameters, now_us: int) -> Staging:
        """Stage parameters. Raises InvalidArgument."""
        packed = parameters.checked().pack()
        return replace(self, parameters=self.parameters.set(packed, now_us))

    def emptied(self, parameters: Parameters, now_us: int) -> Staging:
        """Return an empty set of changes in a new epoch, for use after an apply or a revert."""
        epoch_us = max(now_us, self.epoch_us + 1)
        return Staging(Lww(epoch_us, parameters.pack()), epoch_us)

    @property
    def staged_parameters(self) -> Parameters:
        return Parameters.unpack(self.parameters.value)

    def staged_roles(self) -> dict[NodeId, NodeRole | None]:
        """Return the staged roles, sorted by node id. None means that the node is to be removed."""
        return {
            NodeId(bytes.fromhex(node)): None if packed is None else NodeRole.unpack(packed)
            for node, packed in (
                (node, self.roles.entries[node].value) for node in sorted(self.roles.entries)
            )
        }

    def applied_to(self, roles: Mapping[NodeId, NodeRole]) -> dict[NodeId, NodeRole]:
        """Return `roles` with the staged changes applied, sorted by node id."""
        changed = {**roles, **self.staged_roles()}
        return {node: role for node, role in sorted(changed.items()) if role is not None}

    def pack(self) -> list[Any]:
        return [self.parameters.pack(), self.epoch_us, self.roles.pack()]

    @classmethod
    def unpack(cls, data: list[Any]) -> Staging:
        parameters, epoch_us, roles = data
        return cls(Lww.unpack(parameters), epoch_us, LwwMap.unpack(roles))
