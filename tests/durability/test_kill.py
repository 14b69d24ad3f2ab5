"""Tests that repeated kill -9 under mixed load loses no acknowledged write or deletion."""

from __future__ import annotations

import pytest

from tests.durability.crashes import survive
from tests.support.node_fixtures import unstarted_node  # noqa: F401
from tests.support.process import NodeProcess


@pytest.mark.timeout(600)
def test_fifty_kills_lose_nothing_acknowledged(node: NodeProcess) -> None:
    survive(node, 50, node.kill, (0.05, 0.5))
