"""Tests for the output of the health and recovery commands."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from garage_lite.cli import main
from garage_lite.cli.local import doctor
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.wire.pairing.recovery_kit import RecoveryKit, seal
from garage_lite.system import SystemEntropy
from tests.cli.conftest import Cli, FakeNode, troubles_response

OFF: dict[str, Any] = {
    "kind": "node_off",
    "topic": "node_off",
    "node": "ab" * 32,
    "detail": {"name": "attic"},
}
PHRASE = "tibo ramu kosa luni doga fimo"


def test_events(node: FakeNode, cli: Cli) -> None:
    node.answers["ListClusterEvents"] = []
    assert cli("events") == (
        0,
        "No events have been recorded. For the current state, run `garage-lite troubles`.\n",
        "",
    )
    node.answers["ListClusterEvents"] = [{**OFF, "at": "2026-01-31T12:00:00Z", "turn": "ended"}]
    assert "attic is back online or no longer has a role." in cli("events")[1]
    assert node.last("ListClusterEvents") == {"details": True}


def test_troubles_show_a_kind_of_a_newer_node_and_the_known_actions(node: FakeNode, cli: Cli):
    offered = (("newer", None), ("remove_node", "newer"), ("add_node", None))
    actions = [{"name": name, "by": None, "refusal": why} for name, why in offered]
    trouble = {**OFF, "kind": "newer", "topic": "newer", "actions": actions}
    node.answers["ListClusterTroubles"] = troubles_response(troubles=[trouble])
    node.answers["GetClusterHealth"] = {"status": "healthy", "partitions": 0}
    sentence = "attic reports a problem that only a newer version can describe: “newer”."
    assert cli("troubles") == (1, f"{sentence}\n  - Add a box or a disk.\n", "")


def test_troubles_tell_what_can_be_done_and_why_not(node: FakeNode, cli: Cli) -> None:
    safety = {"copies": 3, "leastCopies": 2, "writable": True, "readable": True}
    node.answers["ListClusterTroubles"] = troubles_response(safety=safety)
    node.answers["GetClusterHealth"] = {"status": "healthy", "partitions": 256}
    assert cli("troubles") == (0, "Nothing is wrong.\n", "")
    actions = [
        {"name": "wait", "by": None, "refusal": None},
        {"name": "replace_node", "by": "cellar", "refusal": None},
        {"name": "remove_node", "by": None, "refusal": "too_few_nodes"},
    ]
    node.answers["ListClusterTroubles"]["troubles"] = [{**OFF, "actions": actions}]
    code, out, _ = cli("troubles")
    assert code == 1 and "at least 2 of 3. Reading works, writing works." in out
    assert "attic is off" in out and "Replace it with cellar." in out
    assert "Not now: there would be fewer boxes than copies" in out


def test_a_node_that_has_just_gone_is_not_nothing(node: FakeNode, cli: Cli) -> None:
    safety = {"copies": 3, "leastCopies": 1, "writable": False, "readable": False}
    notice = {"kind": "offline", "names": ["attic"]}
    node.answers["ListClusterTroubles"] = troubles_response(safety=safety, notices=[notice])
    node.answers["GetClusterHealth"] = {"status": "unavailable", "partitions": 256}
    code, out, _ = cli("troubles")
    assert code == 1 and "at least 1 of 3. Reading fails, writing fails." in out
    assert "attic" in out
    notice |= {"kind": "no_layout", "names": []}
    node.answers["GetClusterHealth"]["partitions"] = 0
    code, out, _ = cli("troubles")
    assert code == 1 and out.startswith("No layout has been applied")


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
    assert "forward TCP port 3901" in out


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


@pytest.mark.parametrize(("peers", "copies"), [([], 0), ([f"{'ab' * 32}@192.0.2.1:3901"], 1)])
def test_restoring_a_node_with_the_only_copy_says_that_no_data_came_back(
    peers, copies, tmp_path, monkeypatch, capsys
) -> None:
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "garage-lite-marker").touch()
    for name in ("2026-01-01T00:00:00Z", "2026-02-01T00:00:00Z"):
        (tmp_path / "snapshots" / name).mkdir(parents=True)
        (tmp_path / "snapshots" / name / "manifest").touch()
    (tmp_path / "garage.toml").write_text(
        f'metadata_dir = "{tmp_path}/meta"\ndata_dir = "{tmp_path}/data"\nreplication_factor = 1\n'
        f'metadata_snapshots_dir = "{tmp_path}/snapshots"\n'
        f'rpc_bind_addr = "127.0.0.1:3901"\n[s3_api]\ns3_region = "garage"\n'
    )
    key = key_from_seed(b"1" * 32).secret
    kit = RecoveryKit(0, "attic", "", key, "5e" * 32, "secret", peers, 1, [], [], "", copies)
    (tmp_path / "kit").write_text(seal(kit, PHRASE, "a kit", SystemEntropy().token))
    monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", PHRASE)
    assert (
        main(["-c", f"{tmp_path}/garage.toml", "recovery-kit", "restore", f"{tmp_path}/kit"]) == 0
    )
    out = capsys.readouterr().out
    assert "No data was restored" in out and "do not start the node yet" in out
    assert f"cp -a {tmp_path}/snapshots/2026-02-01T00:00:00Z {tmp_path}/meta/metalog" in out
    assert "Start it now" not in out


def test_notices_and_zone_warnings_are_not_nothing(node: FakeNode, cli: Cli) -> None:
    node.answers["GetClusterHealth"] = {"status": "healthy", "partitions": 256}
    for more, expected in (
        ({"notices": [{"kind": "retiring", "names": ["a\x1b"]}]}, "a\\x1b is being retired"),
        ({"zoneWarnings": [{"zones": '"A", "a"', "command": "fix"}]}, "run “fix”"),
    ):
        node.answers["ListClusterTroubles"] = troubles_response(**more)
        code, out, _ = cli("troubles")
        assert code == 1 and expected in out


def test_an_unsafe_file_system_is_named_but_is_no_trouble(node: FakeNode, cli: Cli) -> None:
    warning = {"name": "attic", "paths": ["/usb/meta"], "fileSystem": "exFAT", "risk": "no_journal"}
    warnings = [warning, warning | {"risk": "of a newer release"}]
    node.answers["GetClusterHealth"] = {"status": "healthy", "partitions": 256}
    node.answers["ListClusterTroubles"] = troubles_response(fileSystemWarnings=warnings)
    code, out, err = cli("troubles")
    assert (code, out) == (0, "Nothing is wrong.\n") and err.count("\n") == 1
    assert err.startswith("Warning: attic: The file system of /usb/meta is exFAT")


def test_assigning_another_spelling_of_a_zone_works_and_warns(node: FakeNode, cli: Cli) -> None:
    role = {"id": "ab" * 32, "zone": "Lyon", "capacity": 10**9, "tags": []}
    node.answers["GetClusterLayout"] = {"roles": [role], "stagedRoleChanges": []}
    node.answers["GetClusterStatus"] = {"nodes": [{"id": "cd" * 32}]}
    node.answers["UpdateClusterLayout"] = {}
    code, _, err = cli("layout", "assign", "-z", "lyon", "-c", "1G", "cd")
    assert code == 0 and f"garage-lite layout assign -z Lyon {'cd' * 8}" in err
    assert node.last("UpdateClusterLayout")["roles"][0]["zone"] == "lyon"
    assert cli("layout", "assign", "-z", "lyon", "ab")[2] == "", "renaming the only node of a zone"


@pytest.mark.parametrize(
    ("check", "has_other_copies", "said", "unsaid"),
    [
        ("object", True, "fetches the rest", "backup"),
        ("object", False, "only come from a backup", "fetches"),
        ("node key", True, "cannot fix these", "fetches"),
    ],
)
def test_doctor_promises_only_what_a_start_can_repair(check, has_other_copies, said, unsaid):
    result = doctor.DoctorResult(has_other_copies=has_other_copies)
    result.findings.damage(check, "somewhere", "it is damaged")
    advice = doctor._advice(result, repaired=True)
    assert said in advice and unsaid not in advice
