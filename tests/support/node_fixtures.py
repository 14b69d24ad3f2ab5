"""The fixture `node`, which is a real process. A test file imports the variant that it needs."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.process import NodeProcess


@pytest.fixture(name="node")
def unstarted_node(tmp_path: Path) -> Iterator[NodeProcess]:
    with NodeProcess(tmp_path) as node:
        yield node


@pytest.fixture(name="node")
def running_node(tmp_path: Path) -> Iterator[NodeProcess]:
    """It has a layout, and leaves the rest of `tmp_path` to the test."""
    (tmp_path / "node").mkdir()
    with NodeProcess(tmp_path / "node").running() as node:
        yield node


@pytest.fixture(name="node", scope="module")
def node_of_module(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    """It has a layout, and runs for all tests of a file."""
    with NodeProcess(tmp_path_factory.mktemp("node")).running() as node:
        yield node
