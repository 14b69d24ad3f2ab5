"""Tests that repeated kill -9 under mixed load loses no acknowledged write or deletion."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.durability.crashes import (
    survive,
)
from tests.process import NodeProcess


@pytest.fixture
def node(tmp_path: Path) -> Iterator[NodeProcess]:
    node = NodeProcess(tmp_path)
    yield node
    node.kill()


@pytest.mark.timeout(600)
def test_fifty_kills_lose_nothing_acknowledged(node: NodeProcess) -> None:
    survive(node, 50, node.kill, (0.05, 0.5))
