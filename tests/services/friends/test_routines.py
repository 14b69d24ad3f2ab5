"""The owner's routines with real nodes: a new passphrase, a trial, a disk and a lost cluster."""

import asyncio
import os
import re
import subprocess
from contextlib import ExitStack

import pytest

from tests.release.archives import PREVIOUS_RELEASE
from tests.release.nodes import ROOT, program
from tests.release.released_code import shared_tree
from tests.services.backup.machine import command
from tests.services.friends.two_nodes import CONTENT, back_up, befriended, machine_in, shown
from tests.support.waiting import until_async
from tests.web.admin.health.receivers import webhook

pytestmark = pytest.mark.tier("slow")
OLD_HOST = "cd694862"
"""A friend's box may run any release, and this is the first that has friends."""


def run(passphrase, *words, status=0, **variables):
    done = command(*words, env=os.environ | {"GARAGE_BACKUP_PASSPHRASE": passphrase, **variables})
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def continues_without_resending(host, guest):
    used = host.asked("ListFriends")[0]["here"]["used"]
    guest.start()
    assert guest.call("GET", "file") == CONTENT
    back_up(guest)
    assert host.asked("ListFriends")[0]["here"]["used"] - used < len(CONTENT) * 2 // 3


@pytest.mark.parametrize("is_old_host", [False, True])
def test_a_backup_gets_a_new_passphrase_and_is_carried_home(
    stack, tmp_path, tmp_path_factory, is_old_host
):
    tree = shared_tree(OLD_HOST, tmp_path_factory) if is_old_host else ROOT
    host, guest, old, code = befriended(stack, tmp_path, tree)
    back_up(guest)
    (new,) = shown(guest.cli("backup", "passphrase", "friend:ben", timeout=120))
    assert "confirm its passphrase" in guest.cli("backup", "status")
    run(new, "-c", guest.config, "backup", "confirm", "friend:ben")
    listing = run(old, "backup", "list", code)
    assert "Using the state" in listing and "may have been changed" in listing
    assert "intact" in run(new, "backup", "verify", code)
    guest.wipe()

    disk = tmp_path / "disk"
    host.cli(*(("export", "friend-anna") if is_old_host else ("friend", "export", "anna")), disk)
    assert "does not open" in run(old, "backup", "list", disk, status=1)
    previous = program(shared_tree(PREVIOUS_RELEASE, tmp_path_factory))
    verify = [*previous, "backup", "verify", str(disk)]
    subprocess.run(verify, env=os.environ | {"GARAGE_BACKUP_PASSPHRASE": new}, check=True)
    run(new, "backup", "restore", disk, "--into", guest.directory)
    continues_without_resending(host, guest)

    changed = run(new, "backup", "passphrase", disk, GARAGE_BACKUP_NEW_PASSPHRASE="1")
    assert "easy to guess" in changed and "is changed" in changed
    assert "easy to guess" not in run("1", "backup", "verify", disk)


async def test_a_trial_beside_the_running_box_leaves_it_and_its_friend_alone(stack, tmp_path):
    host, guest, passphrase, code = befriended(stack, tmp_path)
    trial = machine_in(stack, tmp_path / "trial")
    async with webhook() as hook:
        settings = {"webhook": {"url": hook.url}, "heartbeat": {"url": hook.url}}
        await asyncio.to_thread(guest.asked, "UpdateAlertSettings", settings)
        await until_async(lambda: hook.got)
        await asyncio.to_thread(back_up, guest)
        guest.stop()
        output = run(passphrase, "-c", trial.config, "backup", "restore", code, "--trial")
        assert "end-trial" in output
        hook.got.clear()
        before = host.asked("ListFriends")[0]["here"]
        trial.key = guest.key
        await asyncio.to_thread(trial.start)
        assert trial.call("GET", "file") == CONTENT
        for words in (("run",), ("create", tmp_path / "other"), ("verify", "friend:ben")):
            refusal = await asyncio.to_thread(command, "-c", trial.config, "backup", *words)
            assert refusal.returncode == 1 and "trial restore" in refusal.stderr
        assert "trial restore" in trial.cli("friend", "list")
        (anna,) = host.asked("ListFriends")
        assert (anna["state"], anna["here"], hook.got) == ("offline", before, [])
        await asyncio.to_thread(guest.start)
        await asyncio.to_thread(back_up, guest)
        guest.stop()
        hook.got.clear()
        trial.cli("backup", "end-trial", "--yes")
        trial.stop()
        await asyncio.to_thread(trial.start)
        await until_async(lambda: host.asked("ListFriends")[0]["state"] == "online")
        assert not trial.asked("GetBackupStatus")["isTrialRestore"]


def test_a_restored_cluster_continues_at_a_friend(stack, tmp_path):
    host, guest, passphrase, code = befriended(stack, tmp_path)
    second = machine_in(stack, tmp_path / "second")
    secret = re.search(r"(?m)^rpc_secret = .*$", guest.config.read_text())[0]
    second.config.write_text(re.sub(r"(?m)^rpc_secret = .*$", secret, second.config.read_text()))
    second.start()
    guest.cli("node", "connect", second.cli("node", "id", "--quiet").strip())
    added = second.cli("node", "id", "--quiet")[:16]
    guest.cli("layout", "assign", added, "--zone", "far", "--capacity", "1G")
    guest.cli("layout", "apply", "--version", "2")
    back_up(guest)
    second.kill()
    guest.wipe()
    assert "new cluster" in run(passphrase, "backup", "restore", code, "--into", guest.directory)
    continues_without_resending(host, guest)
    run(passphrase, "-c", guest.config, "friend", "add", code, "--name", "ben")
