"""Tests for the conditions under which `garage-lite server` refuses to start."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from garage_lite.cli.local.server import check_runtime
from garage_lite.core.errors import StartupError
from tests.support.process import NodeProcess


def test_no_node_without_assertions(tmp_path: Path) -> None:
    done = subprocess.run(
        [sys.executable, "-O", "-m", "garage_lite", "server"],
        env={**os.environ, "HOME": str(tmp_path), "XDG_DATA_HOME": str(tmp_path)},
        capture_output=True,
        text=True,
        timeout=50,
    )
    assert done.returncode == 1
    assert "without assertions" in done.stderr
    assert not list(tmp_path.iterdir()), "a refused start leaves nothing behind"


@pytest.mark.tier("slow")
def test_no_node_on_the_metadata_of_another(tmp_path: Path) -> None:
    """A node rejects another node's metadata, e.g. after swapped disks or a copied node_key."""
    nodes = []
    for name in ("one", "other"):
        (tmp_path / name).mkdir()
        node = NodeProcess(tmp_path / name)
        node.start()
        node.stop()
        nodes.append(node)
    here, other = (node.directory / "meta" for node in nodes)
    for file in other.glob("node_key*"):
        shutil.copy(file, here)
    done = subprocess.run(
        [sys.executable, "-m", "garage_lite", "-c", str(nodes[0].config), "server"],
        capture_output=True,
        text=True,
        timeout=50,
    )
    assert done.returncode == 1
    last = done.stderr.splitlines()[-1]
    assert last.startswith(f"Error: {here} holds the metadata of node ")
    assert "restore the node_key" in last


def test_no_node_without_libsodium(monkeypatch: pytest.MonkeyPatch) -> None:
    check_runtime(True)
    monkeypatch.setitem(sys.modules, "nacl._sodium", None)
    with pytest.raises(StartupError, match="libsodium"):
        check_runtime(True)
