"""`--json` of the commands for backups, friends and disks, and commands beside a running node."""

import json
import os
from types import SimpleNamespace

import pytest

from garage_lite.cli import main
from garage_lite.core.disk.fs.lock import locked
from tests.services.backup.machine import BUCKET, Machine

TIME = "2026-01-01T00:00:00Z"


def test_browse_lists_all_pages_and_leaves_a_damaged_list_open(node, cli):
    file = {"key": "a", "size": 1, "lastModified": TIME}
    first = {"madeAt": TIME, "folders": ["x/"], "objects": [file], "continuationToken": "62"}
    last = first | {"folders": [], "objects": [file | {"isSent": False}], "continuationToken": None}
    node.answers["BrowseBackup"] = lambda asked: last if "continuationToken" in asked else first
    code, out, err = cli("backup", "browse", "/usb", "photos", "--json")
    folder, sent, unsent = json.loads(out)
    assert code == 0 and "has not sent 1 more object" in err
    assert folder == {"key": "x/", "isFolder": True, "generation": TIME}
    assert sent == file | {"isFolder": False, "isSent": True, "generation": TIME}
    assert unsent == sent | {"isSent": False}
    last["damage"] = ["Keys from b on can't be read."]
    code, out, err = cli("backup", "browse", "/usb", "photos", "--json")
    assert code == 1 and "Keys from b" in err and not out.rstrip().endswith("]")


def test_an_invitation_has_one_output_format(node, cli):
    made = {"name": "bob", "code": "C", "addresses": [], "isLocalOnly": False, "expiresAt": TIME}
    node.answers["InviteFriend"] = made
    words = "friend", "invite", "bob", "--space", "1GB", "--json"
    assert cli(*words, "--quiet")[:2] == (1, "") and not node.asked
    _, out, err = cli(*words)
    assert json.loads(out) == made | {"estimate": None} and "can't be estimated" in err


def test_a_new_friends_passphrase_and_recovery_code_are_not_discarded(node, cli, monkeypatch):
    code = SimpleNamespace(encode=lambda: "C")
    codes = SimpleNamespace(decode=lambda _: code)
    monkeypatch.setattr("garage_lite.cli.local.friend.codes", codes)
    node.answers["AddFriend"] = {"name": "bob", "there": {"space": None}}
    scheduled = [{"destination": "friend:bob"}]
    node.answers["SetBackupSchedule"] = {"usedGeneratedPassphrase": True, "destinations": scheduled}
    node.answers["GetFriendRecoveryCode"] = {"recoveryCode": "R"}
    _, out, err = cli("friend", "add", "C", "--json")
    found, passphrase = json.loads(out), node.last("SetBackupSchedule")["generatedPassphrase"]
    assert (found["generatedPassphrase"], found["recoveryCode"]) == (passphrase, "R")
    assert found["isScheduled"] and passphrase in err


@pytest.mark.parametrize("words", [("doctor",), ("doctor", "--repair"), ("doctor", "--json")])
def test_the_doctor_says_that_the_node_is_running(tmp_path, capsys, words):
    with locked(str(tmp_path)):
        assert main([*words, "--metadata-dir", str(tmp_path), "--data-dir", str(tmp_path)]) == 2
    out, err = capsys.readouterr()
    assert "The node is running" in err and "Stop it" in err and "garage-lite troubles" in err
    assert not out and "metadata_dir" not in err


@pytest.mark.tier("slow")
def test_the_results_of_a_real_node(tmp_path, capsys, monkeypatch):
    machine = Machine(tmp_path)
    folder = str(machine.usb / "backup")

    def result(*words, code=0):
        found = main(["-c", str(machine.config), *map(str, words), "--json"])
        out, err = capsys.readouterr()
        assert found == code and "\r" not in err, err
        return json.loads(out)

    with machine:
        machine.set_up()
        machine.call("PUT", "a", os.urandom(100_000))
        made = result("backup", "create", folder, "--encrypt")
        assert (made["copiedBlocks"], made["generation"]["objectBytes"]) == (1, 100_000)
        monkeypatch.setenv("GARAGE_BACKUP_PASSPHRASE", made["generatedPassphrase"])
        assert result("backup", "list", folder)["generations"] == [made["generation"]]
        changed = result("backup", "passphrase", folder)
        monkeypatch.setenv("GARAGE_BACKUP_PASSPHRASE", changed["generatedPassphrase"])
        assert result("backup", "schedule", folder)["schedule"]["folder"] == folder
        assert result("backup", "run")["lastGood"]["objects"] == 1
        assert result("backup", "browse", folder)["buckets"][0]["names"] == [BUCKET]
        assert [each["key"] for each in result("backup", "browse", folder, BUCKET)] == ["a"]
        job = result("backup", "restore-files", folder, BUCKET, "--into", "again")
        assert job["restored"]["objects"] == 1 and job["createdBucket"]
        assert result("backup", "schedule", "--off")["destinations"] == []
        assert result("export", BUCKET, tmp_path / "online")["source"]["kind"] == "node"
        kit = result("recovery-kit", "create", "-o", tmp_path / "kit")
        monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", kit["phrase"])
        assert result("cluster-key", "import", kit["file"])["imported"] == kit["clusterKeyIds"]
        assert len(result("cluster-key", "rotate")["keys"]) == 2
        assert result("disk", "list")["disks"] and result("disk", "status")["jobs"] == []
        assert not result("disk", "list", "--all-nodes")["error"]
        machine.stop()
    assert result("doctor", "--blocks")["sound"]
    exported = result("export", BUCKET, tmp_path / "files", "--from-backup", folder)
    assert (exported["exported"], exported["bytes"], exported["isComplete"]) == (1, 100_000, True)
    assert result("backup", "restore", folder, "--into", tmp_path / "restored")["isComplete"]
    assert result("backup", "verify", folder)["isIntact"]
    files = [each for each in (machine.usb / "backup").rglob("*") if each.is_file()]
    max(files, key=lambda each: each.stat().st_size).write_bytes(b"damaged")
    damaged = result("backup", "verify", folder, code=1)
    assert not damaged["isIntact"] and damaged["damage"]["count"] and "damaged" in damaged["error"]
