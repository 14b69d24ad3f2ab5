"""The current code continues the backups, friendships and losses of a release (see backups.py)."""

import contextlib
import os

import pytest

from tests.cluster.processes import start_together
from tests.release.answers import changed_answers, differences, send
from tests.release.archives import PREVIOUS_RELEASE, releases_with, unpack
from tests.release.backups import FOLDER, friend_node, reported_losses, until_backed_up
from tests.release.expected_files import sha256
from tests.release.nodes import TreeNode
from tests.release.people_checks import LONG_SESSIONS, check_second_factor, with_cookie
from tests.release.released_code import shared_tree
from tests.release.stored_data import refusing, taking_turns
from tests.services.backup.machine import command
from tests.support.waiting import until

pytestmark = pytest.mark.tier("slow")
with_friends = pytest.mark.parametrize("release", releases_with("friends"))
SEEN_ADDRESS = ("127.0.0.1", 11_901)
"""Each friend also dials the address from which the other one's link came."""


def run(manifest, *words):
    """Run a command with the backup's passphrase, and return its output."""
    done = command(*words, env=os.environ | {"GARAGE_BACKUP_PASSPHRASE": manifest["passphrase"]})
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def hashes(folder):
    """Return the hash of each file of an export."""
    files = {str(path.relative_to(folder)): path for path in folder.rglob("*") if path.is_file()}
    names = (name for name in files if not name.startswith(".garage-lite-export"))
    return {name: sha256(files[name].read_bytes()) for name in names}


def check_generations(manifest, source, directory):
    assert len({str(each["files"]) for each in manifest["generations"]}) >= 3
    for number, generation in enumerate(manifest["generations"]):
        target = directory / f"generation-{number}"
        run(manifest, "export", "files", target, "--from-backup", source, "--to", generation["to"])
        assert hashes(target) == generation["files"]


def read(node, manifest, name):
    return send(node, manifest["credentials"], {"api": "s3", "path": f"/files/{name}"})


def change(node, manifest, method, name, content=b""):
    call = {"api": "s3", "method": method, "path": f"/files/{name}"}
    assert send(node, manifest["credentials"], call, content).status < 300


@contextlib.contextmanager
def stopped_node(directory):
    node = TreeNode(directory, copies=1)
    try:
        yield node
    finally:
        node.kill()


@with_friends
def test_each_generation_of_an_encrypted_folder_is_restored(release, tmp_path):
    manifest, folder = unpack(release, "friends", tmp_path), tmp_path / FOLDER
    wrong = command("backup", "list", folder, env=os.environ | {"GARAGE_BACKUP_PASSPHRASE": "x"})
    assert wrong.returncode == 1 and "passphrase" in wrong.stderr
    run(manifest, "backup", "verify", folder)
    check_generations(manifest, folder, tmp_path)
    first, config = manifest["generations"][0], tmp_path / "restored/garage.toml"
    run(manifest, "backup", "restore", folder, "--into", config.parent, "--to", first["to"])
    run(manifest, "-c", config, "export", "files", tmp_path / "files", "--offline")
    assert hashes(tmp_path / "files") == first["files"]


@pytest.fixture
def friends(release, tmp_path):
    """The owner, the host and their manifest. Their addresses are fixed, so tests take turns."""
    manifest = unpack(release, "friends", tmp_path)
    with taking_turns("friends"), contextlib.ExitStack() as stack:
        stack.enter_context(refusing({"addresses": [SEEN_ADDRESS]}))
        owner, host = (friend_node(tmp_path / x, at) for x, at in manifest["friends"].items())
        stack.callback(owner.kill)
        stack.callback(host.kill)
        yield owner, host, manifest


def states(node):
    return {friend["name"]: friend["state"] for friend in node.asked("ListFriends")}


def back_up(node, destination):
    """Add a generation that has every write so far, and return the times of all generations.

    On a later date a run is due at the start. The first request may only wait for that one.
    """
    for _ in range(2):
        node.cli("backup", "run", destination, timeout=120)
    return node.asked(f"ListBackupGenerations?destination={destination}")["generations"]


@with_friends
def test_friends_reconnect_and_the_owner_restores_and_backs_up_again(friends, tmp_path):
    owner, host, manifest = friends
    code, generations = manifest["recoveryCode"], manifest["generations"]
    host.preamble = LONG_SESSIONS
    host.start()
    assert states(host) == {"anna": "offline", "cleo": "invited"}
    assert with_cookie(host, manifest["factor"]["cookie"]).status == 200
    check_second_factor(host, manifest["factor"])
    check_generations(manifest, code, tmp_path)

    owner.start()
    until(lambda: states(owner)["ben"] == states(host)["anna"] == "online", log=owner.log_tail)
    assert changed_answers(owner, manifest) == []
    code = owner.asked("GetFriendRecoveryCode", {"name": "ben"})["recoveryCode"]
    old_folder, folder = f"{manifest['directory']}/{FOLDER}", str(tmp_path / FOLDER)
    scheduled = owner.asked("GetBackupStatus")["destinations"]
    assert {each["destination"] for each in scheduled} == {"friend:ben", old_folder}
    owner.asked("SetBackupSchedule", {"destination": old_folder, "remove": True})
    moved = {"destination": folder, "add": True, "passphrase": manifest["passphrase"]}
    owner.asked("SetBackupSchedule", moved)
    until_backed_up(owner)

    first = ("--key", "deleted", "--to", generations[0]["to"])
    owner.cli("backup", "restore-files", "friend:ben", "files", *first, timeout=120)
    assert sha256(read(owner, manifest, "deleted").body) == generations[0]["files"]["deleted"]
    change(owner, manifest, "PUT", "new", b"new")
    newest = {"deleted": generations[0]["files"]["deleted"], "new": sha256(b"new")}
    for name, destination, source in (("friend", "friend:ben", code), ("folder", folder, folder)):
        assert len(back_up(owner, destination)) > len(generations)
        run(manifest, "export", "files", tmp_path / name, "--from-backup", source)
        assert hashes(tmp_path / name) == generations[-1]["files"] | newest

    owner.asked("AddFriend", {"code": manifest["invitation"], "name": "second"})
    until(lambda: states(host)["cleo"] == "online", log=host.log_tail)


@with_friends
@pytest.mark.parametrize("old", ["owner", "host"])
def test_friends_are_updated_at_different_times(friends, old, release, tmp_path, tmp_path_factory):
    """Neither can update the other's box, so a friend may run any release."""
    owner, host, manifest = friends
    {"owner": owner, "host": host}[old].tree = shared_tree(release, tmp_path_factory)
    start_together([owner, host])
    change(owner, manifest, "PUT", "new", b"new")
    back_up(owner, "friend:ben")
    if old == "host":
        owner.cli("backup", "restore-files", "friend:ben", "files", "--key", "new", timeout=120)
    owner.stop()
    run(manifest, "export", "files", tmp_path / "out", "--from-backup", manifest["recoveryCode"])
    files = manifest["generations"][-1]["files"]
    assert hashes(tmp_path / "out") == files | {"new": sha256(b"new")}


@pytest.mark.parametrize("release", ["e1a6caac"])
def test_the_previous_release_continues_a_backup_at_a_friend(friends, tmp_path, tmp_path_factory):
    """Both nodes go back, as after a failed trial."""
    owner, host, manifest = friends
    start_together([owner, host])
    change(owner, manifest, "PUT", "first", b"first")
    back_up(owner, "friend:ben")
    owner.cli("backup", "restore-files", "friend:ben", "files", "--key", "first", timeout=120)
    for node in (owner, host):
        node.stop()
        node.tree = shared_tree(PREVIOUS_RELEASE, tmp_path_factory)
    assert list(tmp_path.rglob("backup-cache/*.sqlite"))
    start_together([owner, host])
    change(owner, manifest, "PUT", "second", b"second")
    back_up(owner, "friend:ben")
    owner.stop()
    run(manifest, "export", "files", tmp_path / "out", "--from-backup", manifest["recoveryCode"])
    added = {"first": sha256(b"first"), "second": sha256(b"second")}
    assert hashes(tmp_path / "out") == manifest["generations"][-1]["files"] | added


@pytest.mark.parametrize("release", releases_with("loss"))
def test_a_loss_is_reported_until_it_is_accepted(release, tmp_path):
    manifest, folder = unpack(release, "loss", tmp_path), tmp_path / FOLDER
    assert manifest["losses"].keys() == {"older_metadata", "missing_blocks"}
    with refusing(manifest), stopped_node(tmp_path / "node") as node:
        node.start()
        assert reported_losses(node).keys() == manifest["losses"].keys()
        for kind, loss in reported_losses(node).items():
            stored = manifest["losses"][kind]
            assert (loss["since"], loss["objects"]) == (stored["since"], stored["objects"])
            assert set(stored["details"]) <= set(loss["details"])
        assert changed_answers(node, manifest) == []
        assert list(differences(manifest["alerts"], node.asked("GetAlertSettings"))) == []
        dns = manifest["dynamicDns"]["settings"]
        assert list(differences(dns, node.asked("GetDynamicDns")["settings"])) == []

        with pytest.raises(AssertionError, match="incomplete"):
            node.cli("backup", "create", str(folder))
        config, saved = tmp_path / "restored/garage.toml", tmp_path / "saved"
        command("backup", "restore", folder, "--into", config.parent, "--last-complete", check=True)
        command("-c", config, "export", "files", saved, "--offline", check=True)
        assert hashes(saved) == manifest["files"]

        for name in ("damaged", "forgotten"):
            change(node, manifest, "PUT", name, (saved / name).read_bytes())
        node.cli("loss", "accept", "--yes")
        node.stop()
        node.start()
        assert reported_losses(node) == {}
        node.cli("backup", "create", str(folder))
        for name, digest in manifest["files"].items():
            assert sha256(read(node, manifest, name).body) == digest
