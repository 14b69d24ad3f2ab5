"""Tests the `friend` commands, and the restore after a wipe, with two real nodes."""

import asyncio
import json
import os
import re
import subprocess
import sys

import pytest

from garage_lite.services.friends import codes, recovery
from tests.services.backup.machine import BUCKET, Machine, command
from tests.services.friends.boxes import ENTROPY, wipe
from tests.support.stored_blocks import file_contents
from tests.support.waiting import until

MARKER = "marker-7f3a9c"
FILES = {
    f"{MARKER}-small": MARKER.encode(),
    f"{MARKER}-large": b"".join(os.urandom(1000) + MARKER.encode() for _ in range(1500)),
}


@pytest.fixture
def machines(tmp_path):
    made = []
    try:
        for name in ("host", "guest"):
            (tmp_path / name).mkdir()
            made.append(Machine(tmp_path / name))
            made[-1].set_up()
        for key, content in FILES.items():
            made[1].call("PUT", key, content)
        yield made
    finally:
        for each in made:
            each.kill()


def with_passphrase(passphrase, *words, status=0):
    done = command(*words, env=os.environ | {"GARAGE_BACKUP_PASSPHRASE": passphrase})
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.mark.tier("slow")
def test_a_wiped_backup_is_restored_from_the_recovery_code(machines, tmp_path):
    host, guest = machines
    invited = command("-c", host.config, "friend", "invite", "Anna", "--space", "50 MB")
    assert "only local addresses" in invited.stderr
    added = guest.cli("friend", "add", invited.stdout, "--name", "ben", "--space", "20MB")
    passphrase, code = re.findall(r"^    (\S.*)$", added, re.M)
    guest.cli("backup", "run", "friend:ben", timeout=120)
    assert re.search(
        r"anna +online +\S+ MB of 50.0 MB +\d{4}.* 0 B of 20.0 MB", host.cli("friend", "list")
    )

    # The host's own backup leaves out that of its guest.
    host.asked("SetBackupSchedule", {"destination": "friend:anna", "passphrase": passphrase})
    (back,) = until(
        lambda: [
            each["lastGood"]
            for each in host.asked("GetBackupStatus")["destinations"]
            if each["lastGood"]
        ]
    )
    assert back["objects"] == 0
    browsed = host.asked("BrowseBackup", {"destination": "friend:anna"})["buckets"]
    assert [each["names"] for each in browsed] == [[BUCKET]]

    asyncio.run(wipe(code))
    guest.wipe()
    assert host.call("GET") and BUCKET.encode() in host.call("GET")
    for path, content in file_contents(host.directory).items():
        assert MARKER.encode() not in content, path

    assert "passphrase" in with_passphrase("wrong", "backup", "list", code, status=1)
    with_passphrase(passphrase, "export", BUCKET, tmp_path / "out", "--from-backup", code)
    assert {key: (tmp_path / "out" / key).read_bytes() for key in FILES} == FILES
    restored = with_passphrase(passphrase, "backup", "restore", code, "--into", guest.directory)
    assert "Using the state that the friend's box received at" in restored
    assert "Off-site backups are now turned off" in restored
    guest.start()
    assert guest.asked("GetBackupStatus")["destinations"] == []
    assert {key: guest.call("GET", key) for key in FILES} == FILES
    until(lambda: guest.asked("ListFriends")[0]["state"] == "online")
    assert guest.asked("GetFriendRecoveryCode", {"name": "ben"}) == {"recoveryCode": code}

    for box, name in ((guest, "ben"), (host, "anna")):
        box.asked("RemoveFriend", {"name": name})
        assert box.asked("GetBackupStatus")["destinations"] == box.asked("ListFriends") == []
    invitation = host.asked("InviteFriend", {"name": "anna2", "space": 10**7})["code"]
    assert passphrase not in guest.cli("friend", "add", invitation, "--name", "ben2")
    guest.cli("backup", "run", "friend:ben2", timeout=120)


@pytest.mark.tier("slow")
def test_the_first_copy_is_carried_over_and_an_earlier_state_is_chosen(machines):
    host, guest = machines
    disk, passphrase = guest.usb / "backup", "chosen by the owner"
    with_passphrase(passphrase, "-c", guest.config, "backup", "create", disk, "--encrypt")
    invitation = host.cli("friend", "invite", "anna", "--space", "50MB", "-q").strip()
    guest.cli("friend", "add", invitation, "--name", "ben", "--no-backup")
    assert "anna can now back up here" in host.cli("friend", "import", "anna", str(disk))
    with pytest.raises(AssertionError, match="No import or export is running"):
        host.cli("friend", "cancel", "anna")
    imported = host.asked("ListFriends")[0]["here"]["used"]
    with_passphrase(passphrase, "-c", guest.config, "backup", "schedule", "friend:ben", "--add")
    guest.cli("backup", "run", "friend:ben", timeout=120)
    assert host.asked("ListFriends")[0]["here"]["used"] - imported < len(FILES[f"{MARKER}-large"])
    assert "intact" in guest.cli("backup", "verify", "friend:ben")

    code = guest.cli("friend", "recovery-code", "ben").strip()
    assert json.loads(guest.cli("friend", "recovery-code", "ben", "--json"))["recoveryCode"] == code

    async def first_root_s():
        async with recovery.connected(codes.decode_recovery(code), ENTROPY) as backend:
            return (await recovery.root_versions(backend, 0))[-2][1].time_us / 1e6 + 0.001

    history = guest.cli("friend", "history", code, "--before", f"@{asyncio.run(first_root_s())}")
    assert history.count("written") == 1
    states = json.loads(guest.cli("friend", "history", code, "--json"))["states"]
    assert len(states) > 1 and {each["change"] for each in states} == {"written"}
    earlier, newest = (
        with_passphrase(passphrase, "backup", "list", each) for each in (history.split()[-1], code)
    )
    assert len(earlier.splitlines()) < len(newest.splitlines())

    assert "stays in the bucket friend-anna" in host.cli("friend", "remove", "anna", "--yes")
    assert "no friends" in host.cli("friend", "list")


def test_a_node_without_friends_loads_only_their_operations():
    script = (
        "import sys, garage_lite.server.main;"
        "print(*(name for name in sys.modules if name.startswith('garage_lite.services.friends.')))"
    )
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert done.stdout.split() == ["garage_lite.services.friends.operations"], done.stderr
