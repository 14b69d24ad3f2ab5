"""One layout version: roles, parameters, and the resulting replicas of each partition.

A version is immutable once computed. Storage nodes are numbered first, and each group is sorted by
id, so a replica index fits in one byte. If metadata and data have different replication factors,
the version has two assignments over the same nodes. This module must not know other versions.

    version = [1, number, parameters, [[node, role], ...], metadata, data | nil]
    metadata, data = [partition size, replicas: `copies` bytes per partition]
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import Any, Final

from garage_lite.core.codec import decode, encode
from garage_lite.core.errors import NotAllowedHere, StorageFailed
from garage_lite.core.ids import NODE_ID_BYTES, PARTITIONS, NodeId
from garage_lite.core.layout.assign import (
    Assignment,
    StorageNode,
    assign,
    largest_partition_size,
)
from garage_lite.core.layout.roles import STORAGE_NODES_MAX, NodeRole, Parameters, Staging
from garage_lite.core.text.message import said

TAG: Final = 1


@dataclass(frozen=True, slots=True)
class LayoutVersion:
    """One version of the layout. Version 0 has no roles and assigns no partitions."""

    number: int
    parameters: Parameters
    roles: Mapping[NodeId, NodeRole] = field(default_factory=dict)
    metadata: Assignment | None = None
    data_only: Assignment | None = None
    """The assignment for blocks, if it differs from the one for metadata."""

    @property
    def ready(self) -> bool:
        """Whether this version assigns partitions to nodes."""
        return self.metadata is not None

    @property
    def data(self) -> Assignment | None:
        return self.data_only or self.metadata

    @property
    def storage_nodes(self) -> tuple[NodeId, ...]:
        """The storage nodes, sorted. An assignment's replicas are indices into this tuple."""
        return tuple(sorted(n for n, role in self.roles.items() if role.capacity is not None))

    @property
    def gateway_nodes(self) -> tuple[NodeId, ...]:
        return tuple(sorted(n for n, role in self.roles.items() if role.capacity is None))

    @property
    def copies(self) -> int:
        """The replication factor of metadata."""
        return self.parameters.replication_factor

    @property
    def data_copies(self) -> int:
        return self.parameters.data_replication_factor or self.copies

    def spread(self, copies: int) -> int:
        """Return the minimum number of zones that each partition is spread over."""
        requested = self.parameters.zone_redundancy
        zones = {role.zone for role in self.roles.values() if role.capacity is not None}
        return min(len(zones), copies) if requested is None else min(requested, copies)

    def partitions_on(self, node: NodeId) -> int:
        """Return the number of data partitions that `node` stores."""
        nodes = self.storage_nodes
        if self.data is None or node not in nodes:
            return 0
        index = nodes.index(node)
        return sum(index in held for held in self.data.replicas)

    def next(self, staging: Staging) -> LayoutVersion:
        """Return the version that results from applying the staged changes to this one.

        Raises NotAllowedHere, with a message for the user, if they yield no valid layout.
        """
        return compute(
            self.number + 1, staging.staged_parameters, staging.applied_to(self.roles), self
        )

    def pack(self) -> list[Any]:
        return [
            self.number,
            self.parameters.pack(),
            [[node, self.roles[node].pack()] for node in sorted(self.roles)],
            _pack_assignment(self.metadata),
            _pack_assignment(self.data_only),
        ]

    @classmethod
    def unpack(cls, data: list[Any]) -> LayoutVersion:
        """Unpack a version. Raises StorageFailed if its fields are inconsistent."""
        try:
            number, parameters, roles, metadata, data_only = data
            version = cls(
                number,
                Parameters.unpack(parameters),
                {NodeId(node): NodeRole.unpack(role) for node, role in roles},
            )
            return cls(
                version.number,
                version.parameters,
                version.roles,
                _unpack_assignment(metadata, version.copies),
                _unpack_assignment(data_only, version.data_copies),
            ).checked()
        except (TypeError, ValueError) as error:
            raise StorageFailed(f"a layout version can't be read: {error}") from error

    def encode(self) -> bytes:
        return encode(TAG, self.pack())

    @classmethod
    def decode(cls, data: bytes) -> LayoutVersion:
        return cls.unpack(decode(data, TAG))

    def checked(self) -> LayoutVersion:
        """Validate and return this version. Raises StorageFailed if an assignment violates a
        constraint."""
        if any(len(node) != NODE_ID_BYTES for node in self.roles):
            raise StorageFailed(f"layout version {self.number}: a node id has a wrong length")
        for assignment, copies in (
            (self.metadata, self.copies),
            (self.data_only, self.data_copies),
        ):
            if assignment is not None and (fault := _violation(self, assignment, copies)):
                raise StorageFailed(f"layout version {self.number}: {fault}")
        return self


def compute(
    number: int,
    parameters: Parameters,
    roles: Mapping[NodeId, NodeRole],
    previous: LayoutVersion | None,
) -> LayoutVersion:
    """Compute version `number`, moving as little from `previous` as the optimal partition size
    allows.

    Raises NotAllowedHere or InvalidArgument.
    """
    plan = LayoutVersion(number, parameters.checked(), dict(sorted(roles.items())))
    if len(plan.storage_nodes) > STORAGE_NODES_MAX:
        raise NotAllowedHere(
            said(
                t"There are more than {STORAGE_NODES_MAX} non-gateway nodes in the new layout."
                t" This is not allowed."
            )
        )
    nodes = _nodes(plan)
    metadata = assign(
        nodes, plan.copies, plan.spread(plan.copies), _previous_replicas(plan, previous, False)
    )
    data = None
    if plan.data_copies != plan.copies:
        spread = plan.spread(plan.data_copies)
        data = assign(nodes, plan.data_copies, spread, _previous_replicas(plan, previous, True))
    return LayoutVersion(number, parameters, plan.roles, metadata, data)


def _nodes(version: LayoutVersion) -> list[StorageNode]:
    return [
        StorageNode(node, role.zone, role.capacity or 0)
        for node, role in ((node, version.roles[node]) for node in version.storage_nodes)
    ]


def _previous_replicas(
    plan: LayoutVersion, previous: LayoutVersion | None, data: bool
) -> list[frozenset[int]] | None:
    """Return the replicas of `previous` in the node numbering of `plan`, without nodes that have
    left."""
    if previous is None:
        return None
    assignment = previous.data if data else previous.metadata
    if assignment is None:
        return None
    place = {node: index for index, node in enumerate(plan.storage_nodes)}
    moved = [place.get(node) for node in previous.storage_nodes]
    return [
        frozenset(new for new in (moved[old] for old in held) if new is not None)
        for held in assignment.replicas
    ]


def _violation(version: LayoutVersion, assignment: Assignment, copies: int) -> str | None:
    """Describe the constraint that an assignment violates, or return None if it is valid."""
    nodes = _nodes(version)
    spread = version.spread(copies)
    held_by = [0] * len(nodes)
    if len(assignment.replicas) != PARTITIONS:
        return "wrong number of partitions"
    for replicas, partitions in Counter(assignment.replicas).items():
        if len(set(replicas)) != copies or not all(0 <= i < len(nodes) for i in replicas):
            return f"a partition is not on {copies} different storage nodes"
        if len({nodes[i].zone for i in replicas}) < spread:
            return f"a partition is in fewer than {spread} zones"
        for index in replicas:
            held_by[index] += partitions
    for node, count in zip(nodes, held_by, strict=True):
        if count * assignment.partition_size > node.capacity:
            return "a node holds more than its capacity"
    if largest_partition_size(nodes, copies, spread) != assignment.partition_size:
        return "the partition size is not the largest possible"
    return None


def _pack_assignment(assignment: Assignment | None) -> list[Any] | None:
    if assignment is None:
        return None
    return [assignment.partition_size, bytes(chain.from_iterable(assignment.replicas))]


def _unpack_assignment(data: list[Any] | None, copies: int) -> Assignment | None:
    if data is None:
        return None
    size, flat = data
    if len(flat) != copies * PARTITIONS:
        raise ValueError("an assignment has a wrong length")
    replicas = tuple(zip(*(flat[rank::copies] for rank in range(copies)), strict=True))
    return Assignment(size, replicas)
