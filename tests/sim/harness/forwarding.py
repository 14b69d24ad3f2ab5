"""Lets small blocks be forwarded, observes which are, and finds their durable copies."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final

import pytest

from garage_lite.core.block import forwarding
from garage_lite.core.block.forwarding import Route
from garage_lite.core.cluster.block import backlog, sender
from garage_lite.core.cluster.block.forwarder import Forwarder
from garage_lite.core.cluster.block.service import BlockService
from garage_lite.core.ids import BlockHash
from tests.sim.harness.blocks import DATA
from tests.sim.harness.cluster import Cluster

_SIZES: Final = {
    forwarding: (
        "BULK_BYTES",
        "EVIDENCE_BYTES_MAX",
        "FAST_RATE",
        "FORWARDED_BYTES_MIN",
        "FORWARD_BACKLOG_BYTES",
        "LARGE_BYTES",
        "RATE_BYTES",
        "RUN_BYTES",
    ),
    backlog: ("FORWARD_BACKLOG_BYTES", "MEMORY_FORWARDED"),
    sender: ("FORWARDED_BYTES_MIN", "IN_REQUEST_BYTES_MAX"),
}


@dataclass
class Forwarded:
    routes: dict[BlockHash, Route] = field(default_factory=dict)
    """The last route of each block that a coordinator chose to forward."""
    fetched: list[BlockHash] = field(default_factory=list)
    """The blocks that a follower has received from their source."""


@contextlib.contextmanager
def scaled_down(factor: int) -> Iterator[Forwarded]:
    """Divide the thresholds of forwarding by `factor`, and record what is forwarded."""
    seen, route, keep = Forwarded(), Forwarder.route, BlockService.keep_if_missing

    def routing(self: Forwarder, lookup: Any, block: BlockHash, *more: Any) -> Route | None:
        if (chosen := route(self, lookup, block, *more)) is not None:
            seen.routes[block] = chosen
        return chosen

    async def keeping(self: BlockService, block: BlockHash, stored: Any) -> None:
        await keep(self, block, stored)
        seen.fetched.append(block)

    with pytest.MonkeyPatch.context() as patching:
        for module, names in _SIZES.items():
            for name in names:
                patching.setattr(module, name, getattr(module, name) // factor)
        patching.setattr(Forwarder, "route", routing)
        patching.setattr(BlockService, "keep_if_missing", keeping)
        yield seen


def synced_copies(cluster: Cluster, content: bytes) -> int:
    """Return on how many machines, running or not, the rarest block of `content` is synced.

    The content must be incompressible and unencrypted.
    """
    disks = [
        [inode.durable for path, inode in node.files.disk.paths().items() if path.startswith(DATA)]
        for node in cluster.nodes
    ]
    size = cluster.block_bytes
    blocks = [content[start : start + size] for start in range(0, len(content), size)]
    return min(sum(any(one in file for file in disk) for disk in disks) for one in blocks)
