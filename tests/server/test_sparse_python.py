"""A real node works on a Python that lacks every optional name and module."""

from __future__ import annotations

import contextlib
import random
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import process, sparse_python
from tests.support.process import NodeProcess
from tests.support.sigv4 import Client

pytestmark = pytest.mark.tier("slow")

SIZES = (100, 20_000, 3_000_000)
"""An inline object, one small block, and several blocks."""


@pytest.fixture(name="node")
def sparse_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[NodeProcess]:
    monkeypatch.setattr(process, "PROGRAM", [sys.executable, "-P", sparse_python.__file__])
    with NodeProcess(tmp_path) as node:
        yield node


def test_a_node_stores_restarts_and_serves(node: NodeProcess, tmp_path: Path) -> None:
    node.start()
    node.lay_out()
    key = node.create_key("test")
    signer = node.signer(key)
    bodies = {str(size): random.Random(size).randbytes(size) for size in SIZES}
    with contextlib.closing(Client(node.endpoint, signer)) as client:
        client.make_bucket("photos")
        for name, body in bodies.items():
            client.put("photos", name, body)
    for end in (node.kill, node.stop):
        end()
        node.start()
        with contextlib.closing(Client(node.endpoint, signer)) as client:
            for name, body in bodies.items():
                assert client.call("GET", "photos", name).body == body, name

    node.cli("export", "photos", str(tmp_path / "exported"))
    assert {name: (tmp_path / "exported" / name).read_bytes() for name in bodies} == bodies
    with pytest.raises(AssertionError, match="Error: Backups need Python's sqlite3 module"):
        node.cli("backup", "create", str(tmp_path / "backup"))
    node.stop()
    node.cli("doctor")
    assert "Traceback" not in node.log.read_text()
