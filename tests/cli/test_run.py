"""Tests for locating the node by configuration or flags, and for the errors when that fails."""

from __future__ import annotations

import errno
import json
import threading
from pathlib import Path
from typing import Any

import pytest

from garage_lite.cli import main
from garage_lite.cli.shell import connect
from garage_lite.config import Config
from garage_lite.core.wire.address import TcpAddress
from tests.cli.conftest import KEY, SECRET, Cli, FakeNode

NO_ENVIRONMENT = ("CONFIG_FILE", "RPC_HOST", "RPC_SECRET", "RPC_SECRET_FILE")


@pytest.fixture(autouse=True)
def clean(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in NO_ENVIRONMENT:
        monkeypatch.delenv(f"GARAGE_{name}", raising=False)
    monkeypatch.setattr("garage_lite.config.DEFAULT_CONFIG_FILE", str(tmp_path / "no.toml"))
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "share"))


def config_file(directory: Path, address: object = "127.0.0.1:1", more: str = "") -> str:
    path = directory / "garage.toml"
    path.write_text(f"""
        metadata_dir = "{directory}/meta"
        data_dir = "{directory}/data"
        replication_factor = 1
        rpc_bind_addr = "{address}"
        rpc_secret = "{SECRET}"
        {more}
        [s3_api]
        s3_region = "eu"
        public_endpoint = "https://s3.example"
        """)
    return str(path)


def error(capsys: pytest.CaptureFixture[str], *words: str) -> str:
    assert main(words) == 1
    out, err = capsys.readouterr()
    assert out == "" and err.startswith("Error: ") and err.count("\n") == 1
    return err


def test_by_configuration(
    node: FakeNode, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """On the node's own machine, the configuration file leads to its key and address."""
    node.answers["GetClusterHealth"] = {"status": "unavailable"}
    assert isinstance(node.peer.address, TcpAddress)
    file = config_file(tmp_path, TcpAddress("0.0.0.0", node.peer.address.port))
    assert "holds no node key" in error(capsys, "-c", file, "status")
    (tmp_path / "meta").mkdir()
    (tmp_path / "meta" / "node_key.pub").write_bytes(KEY.node)
    assert main(["-c", file, "health", "-q"]) == 1
    assert node.asked == [("GetClusterHealth", {})]


def test_a_metadata_disk_that_is_gone_fails_or_hangs_is_named(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    file, answers = Path(config_file(tmp_path)), threading.Event()
    words, text = ("-c", str(file), "troubles"), file.read_text()
    for secret in (f'rpc_secret_file = "{tmp_path}/meta/rpc_secret"', f'rpc_secret = "{SECRET}"'):
        file.write_text(text.replace(f'rpc_secret = "{SECRET}"', secret))
        assert "the disk with its metadata is missing" in error(capsys, *words)

    def fail(*_: object) -> None:
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(connect, "read_node_id", fail)
    assert "The disk with the node's metadata has errors" in error(capsys, *words)
    monkeypatch.setattr(connect, "read_node_id", lambda *_: answers.wait() and None)
    monkeypatch.setattr(connect, "READ_SECONDS", 0.01)
    try:
        assert "is not responding" in error(capsys, *words)
    finally:
        answers.set()


def test_by_environment(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    node.answers["ListBuckets"] = []
    monkeypatch.setenv("GARAGE_RPC_HOST", str(node.peer))
    monkeypatch.setenv("GARAGE_RPC_SECRET", SECRET)
    assert main(["bucket", "list"]) == 0
    assert capsys.readouterr().out.startswith("ID ")


def test_a_secret_in_a_file_needs_no_configuration(
    node: FakeNode, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node.answers["ListBuckets"] = []
    secret = tmp_path / "secret"
    secret.write_text(SECRET)
    secret.chmod(0o644)
    line = ["-c", f"{tmp_path}/none", "-h", str(node.peer), "--rpc-secret-file", str(secret)]
    assert "is readable by others (mode 0644" in error(capsys, *line, "bucket", "list")
    assert main([*line, "--allow-world-readable-secrets", "bucket", "list"]) == 0
    secret.chmod(0o600)
    assert main([*line, "bucket", "list"]) == 0


def test_nothing_configured(capsys: pytest.CaptureFixture[str]) -> None:
    assert "no configuration: " in error(capsys, "status")


def test_no_node_there(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    host = f"{KEY.node.hex()}@127.0.0.1:1"
    said = error(capsys, "-h", host, "-s", SECRET, "status")
    assert "can't reach the node at 127.0.0.1:1: connection refused (is it running?)" in said
    assert "--rpc-host: 'x' is not a valid peer" in error(capsys, "-h", "x", "-s", SECRET, "status")
    assert "64 hexadecimal digits" in error(capsys, "-h", host, "-s", "12", "status")
    assert "No such file" in error(capsys, "-c", str(tmp_path / "none"), "status")


def test_wrong_secret(node: FakeNode, capsys: pytest.CaptureFixture[str]) -> None:
    said = error(capsys, "-h", str(node.peer), "-s", "00" * 32, "status")
    assert "its rpc_secret is different, or it is not the node" in said


def test_node_id(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = config_file(tmp_path)
    assert main(["-c", file, "node", "id"]) == 0
    out, err = capsys.readouterr()
    assert len(out) == 65 and bytes.fromhex(out)
    assert f'bootstrap_peers = [ "{out.strip()}@127.0.0.1:1" ]' in err
    file = config_file(tmp_path, more='rpc_public_addr = "node.example:3901"')
    assert main(["-c", file, "node", "id", "-q"]) == 0
    assert capsys.readouterr() == (f"{out.strip()}@node.example:3901\n", "")
    assert main(["-c", file, "node", "id", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == {"id": out.strip(), "addr": "node.example:3901"}


@pytest.fixture
def started(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Config, dict[str, Any]]]:
    """Replace `run_server` with a stub, and provide the list of its recorded calls."""
    calls: list[tuple[Config, dict[str, Any]]] = []

    def run(config: Config, **options: Any) -> int:
        calls.append((config, options))
        return 7

    monkeypatch.setattr("garage_lite.cli.local.server.run_server", run)
    monkeypatch.setattr("garage_lite.cli.local.quick_start.run_server", run)
    monkeypatch.setattr("garage_lite.logs.set_up", lambda environ, is_journal: None)
    return calls


def test_server(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    started: list[tuple[Config, dict[str, Any]]],
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["-c", config_file(tmp_path), "server"]) == 7
    assert started[-1][1] == {
        "single_node": False,
        "default_bucket": None,
        "default_access_key": None,
        "set_up": None,
    }
    assert main(["server"]) == 7
    config, options = started[-1]
    assert config.metadata_dir == str(tmp_path / "share/garage-lite/meta")
    assert options["single_node"] is True

    file = config_file(tmp_path)
    said = error(capsys, "-c", file, "server", "--single-node", "--default-bucket")
    assert "--default-bucket needs the environment variable GARAGE_DEFAULT_BUCKET" in said
    monkeypatch.setenv("GARAGE_DEFAULT_BUCKET", "b")
    monkeypatch.setenv("GARAGE_DEFAULT_ACCESS_KEY", "GKx")
    said = error(capsys, "-c", file, "server", "--default-bucket")
    assert "--default-bucket needs the environment variable GARAGE_DEFAULT_SECRET_KEY" in said
    monkeypatch.setenv("GARAGE_DEFAULT_SECRET_KEY", "s")
    assert main(["-c", file, "server", "--single-node", "--default-bucket"]) == 7
    assert started[-1][1] == {
        "single_node": True,
        "default_bucket": "b",
        "default_access_key": ("GKx", "s"),
        "set_up": None,
    }
    assert main(["-c", file, "server", "--default-access-key"]) == 7
    assert started[-1][1]["default_bucket"] is None


def test_an_argument_that_is_not_utf8_is_refused(node: FakeNode, cli: Cli) -> None:
    assert cli("key", "create", "bad\udcff") == (1, "", "Error: An argument is not valid UTF-8.\n")
    assert not node.asked
