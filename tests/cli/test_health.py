"""Tests for the output of the health and recovery commands."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from garage_lite.cli import main
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.wire.pairing.recovery_kit import RecoveryKit, seal
from garage_lite.system import SystemEntropy

from .conftest import Cli, FakeNode

OFF: dict[str, Any] = {"kind": "node_off", "node": "ab" * 32, "detail": {"name": "attic"}}
PHRASE = "tibo ramu kosa luni doga fimo"


def test_events(node: FakeNode, cli: Cli) -> None:
    node.answers["ListClusterEvents"] = []
    assert cli("events") == (0, "Nothing has gone wrong so far.\n", "")
    node.answers["ListClusterEvents"] = [{**OFF, "at": "2026-01-31T12:00:00Z", "turn": "ended"}]
    assert "attic is back, or has no role any more." in cli("events")[1]


def test_troubles_tell_what_can_be_done_and_why_not(node: FakeNode, cli: Cli) -> None:
    safety = {"copies": 3, "leastCopies": 2, "writable": True, "readable": True}
    node.answers["ListClusterTroubles"] = {"safety": safety, "troubles": []}
    node.answers["GetClusterStatus"] = {"nodes": [{}]}
    node.answers["GetClusterHealth"] = {"status": "healthy", "partitions": 256}
    assert cli("troubles") == (0, "Nothing is wrong.\n", "")
    node.answers["GetClusterStatus"] = {"nodes": [{"catchingUp": True}]}
    code, out, _ = cli("troubles")
    assert code == 1 and "gets its data back" in out
    actions = [
        {"name": "wait", "by": None, "refusal": None},
        {"name": "replace_node", "by": "cellar", "refusal": None},
        {"name": "remove_node", "by": None, "refusal": "too_few_nodes"},
    ]
    node.answers["ListClusterTroubles"]["troubles"] = [{**OFF, "actions": actions}]
    code, out, _ = cli("troubles")
    assert code == 1 and "at least 2 of 3. Reading works, writing works." in out
    assert "attic is off" in out and "Let cellar take its place." in out
    assert "Not now: fewer nodes than copies would be left" in out


def test_a_node_that_has_just_gone_is_not_nothing(node: FakeNode, cli: Cli) -> None:
    safety = {"copies": 3, "leastCopies": 1, "writable": False, "readable": False}
    node.answers["ListClusterTroubles"] = {"safety": safety, "troubles": []}
    node.answers["GetClusterStatus"] = {"nodes": [{}]}
    node.answers["GetClusterHealth"] = {"status": "unavailable", "partitions": 256}
    code, out, _ = cli("troubles")
    assert code == 1 and "at least 1 of 3. Reading fails, writing fails." in out
    assert "A node has just gone" in out
    node.answers["GetClusterHealth"]["partitions"] = 0
    assert cli("troubles")[:2] == (0, "Nothing is wrong.\n"), "nobody has a role yet"


def test_reachable(node: FakeNode, cli: Cli) -> None:
    tried = {"address": "8.8.4.4:3901", "by": "cd" * 32, "reached": False, "error": "no answer"}
    node.answers["CheckReachability"] = {
        "verdict": "not_reachable",
        "advice": ["forward_port", "relay"],
        "port": 3901,
        "tried": [tried],
    }
    code, out, _ = cli("node", "reachable")
    assert code == 1 and "8.8.4.4:3901 from node cdcdcdcdcdcdcdcd: no answer" in out
    assert "Forward TCP port 3901" in out


def test_a_kit_is_written_for_its_owner_and_never_over_another(
    node: FakeNode, cli: Cli, tmp_path: Path
) -> None:
    path = tmp_path / "kit.txt"
    node.answers["CreateRecoveryKit"] = {"fileName": "x", "kit": "text", "phrase": PHRASE}
    code, out, _ = cli("recovery-kit", "create", "-o", str(path))
    assert code == 0 and f"\n    {PHRASE}\n" in out
    assert path.read_text() == "text" and path.stat().st_mode & 0o777 == 0o600
    code, _, err = cli("recovery-kit", "create", "-o", str(path))
    assert code == 1 and "File exists" in err


def test_restoring_takes_over_this_nodes_blocks_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    key = key_from_seed(b"1" * 32)
    for name, owner in (("own", key.node.hex()), ("other", "cd" * 32)):
        (tmp_path / name).mkdir()
        marker = f"garage-lite data directory\nformat 1\nid {'00' * 16}\nnode {owner}\n"
        (tmp_path / name / "garage-lite-marker").write_text(marker)
    config = tmp_path / "garage.toml"
    config.write_text(
        f'metadata_dir = "{tmp_path}/meta"\nreplication_factor = 3\n'
        f'rpc_bind_addr = "127.0.0.1:3901"\n[s3_api]\ns3_region = "garage"\n'
        f'[[data_dir]]\npath = "{tmp_path}/own"\ncapacity = "1G"\n'
        f'[[data_dir]]\npath = "{tmp_path}/other"\ncapacity = "1G"\n'
    )
    peers = [f"{'ab' * 32}@192.0.2.1:3901"]
    kit = RecoveryKit(0, "attic", "", key.secret, "5e" * 32, "secret", peers, 1, [], [], "")
    (tmp_path / "kit").write_text(seal(kit, PHRASE, "a kit", SystemEntropy().token))
    command = ["-c", str(config), "recovery-kit", "restore", str(tmp_path / "kit")]

    monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", "wrong")
    assert main(command) == 1 and not (tmp_path / "meta" / "node_key").exists()
    monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", PHRASE)
    assert main(command) == 0
    out = capsys.readouterr().out
    assert f"{tmp_path}/own" in out and f"{tmp_path}/other" not in out
    assert (tmp_path / "own" / "garage-lite-marker").read_text() == ""
    assert "cdcd" in (tmp_path / "other" / "garage-lite-marker").read_text()
    assert (tmp_path / "meta" / "node_key").read_bytes() == key.secret
    assert peers[0] in (tmp_path / "meta" / "joined.toml").read_text()
    assert main(command) == 0, "one that was broken off may be begun again"
