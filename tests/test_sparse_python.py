"""A real node works on a Python that lacks every optional name and module."""

from __future__ import annotations

import contextlib
import random
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests import process
from tests.process import REGION, NodeProcess
from tests.sigv4 import Client, Signer

pytestmark = pytest.mark.tier("slow")

SIZES = (100, 20_000, 3_000_000)
"""An inline object, one small block, and several blocks."""


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[NodeProcess]:
    program = Path(__file__).with_name("sparse_python.py")
    monkeypatch.setattr(process, "PROGRAM", [sys.executable, "-P", str(program)])
    node = NodeProcess(tmp_path)
    yield node
    node.kill()


def test_a_node_stores_restarts_and_serves(node: NodeProcess, tmp_path: Path) -> None:
    node.start()
    node.lay_out()
    key = node.create_key("test")
    signer = Signer(f"127.0.0.1:{node.s3_port}", key.access_key, key.secret_key, REGION)
    bodies = {str(size): random.Random(size).randbytes(size) for size in SIZES}
    with contextlib.closing(Client(node.endpoint, signer)) as client:
        assert client.call("PUT", "photos").status == 200
        for name, body in bodies.items():
            assert client.call("PUT", "photos", name, body=body).status == 200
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
