"""Backs up and restores the appliance that each pinned release has stored. It has versions, K2V
items, SSE-C objects, unfinished uploads and a console account."""

import os
import pwd
import shutil

from tests.release.answers import changed_answers
from tests.release.nodes import damage_found
from tests.release.stored_data import check_login, finish_uploads, release, single
from tests.services.backup.machine import command

__all__ = ["release", "single"]


def test_an_appliance_comes_back_on_an_empty_machine(single, tmp_path):
    node, manifest = single
    folder, state = tmp_path / "backup", node.config.parent
    assert "Copied 0 " not in node.cli("backup", "create", str(folder))
    node.start()
    assert "Copied 0 " in node.cli("backup", "create", str(folder))
    node.stop()
    shutil.rmtree(state)
    shutil.rmtree(node.storage)
    restored = command("backup", "restore", folder, "--directory", state, check=True)
    assert f"appliance --directory {state}" in restored.stdout
    node.start()
    assert changed_answers(node, manifest) == []
    check_login(node, manifest)
    finish_uploads(node, manifest)
    node.stop()
    assert damage_found(node) == []
    if os.geteuid() == 0:
        check_restore_for_service_user(folder, tmp_path / "service", tmp_path / "new/place")


def check_restore_for_service_user(folder, state, storage):
    user = pwd.getpwnam("nobody")
    state.mkdir()
    os.chown(state, user.pw_uid, user.pw_gid)
    command("backup", "restore", folder, "--directory", state, "--into", storage, check=True)
    paths = [storage.parent, *storage.parent.rglob("*"), *state.rglob("*")]
    assert {path.stat().st_uid for path in paths} == {user.pw_uid}
    assert (storage / "meta/rpc_secret").exists() and (state / "console.json").exists()
    os.chown(folder / "garage-lite-backup", user.pw_uid, user.pw_gid)
    (folder / "other").mkdir()
    (folder / "other/letter").touch()
    command("-c", state / "garage.toml", "backup", "create", folder, check=True)
    assert {path.stat().st_uid for path in (folder / "other", folder / "other/letter")} == {0}
    shutil.rmtree(folder / "other")
    paths += folder.rglob("*")
    assert {path.stat().st_uid for path in paths} == {user.pw_uid}


def test_a_released_snapshot_restores_without_its_key(single):
    node, manifest = single
    meta = node.storage / "meta"
    (snapshot,) = meta.glob("metalog/snapshots/*Z")
    copy = shutil.copytree(snapshot, node.directory / "copy")
    shutil.rmtree(meta)
    shutil.copytree(copy, meta / "metalog")
    (meta / "rpc_secret").write_text("7" * 64)
    (meta / "rpc_secret").chmod(0o600)
    assert damage_found(node) == []
    node.start()
    objects = [each for each in manifest["answers"] if each["request"]["api"] != "admin"]
    assert objects and changed_answers(node, {**manifest, "answers": objects}) == []
    finish_uploads(node, manifest)
