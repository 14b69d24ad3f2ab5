"""Runs `import FOLDER` against real nodes."""

import json
import os
import signal
import subprocess
from contextlib import closing, suppress
from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from garage_lite.cli.remote.import_folder import _file_system_id
from tests.clients.conftest import Site, boto_client
from tests.cluster.processes import process_cluster
from tests.durability.small_disk import small_disk
from tests.services.transfer.importing.folders import write_files
from tests.support.node_fixtures import node_of_module  # noqa: F401
from tests.support.process import PROGRAM, NodeProcess
from tests.support.waiting import until


def imported(node, *words, before=(), **options):
    command = [*before, *PROGRAM, "-c", node.config, "import", *words]
    return subprocess.run(command, capture_output=True, text=True, input="", timeout=120, **options)


def readers(node):
    """Return the ids of the readers that the commands for this node have left."""
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            if f"{node.config}\0import\0".encode() in path.read_bytes():
                found.append(int(path.parent.name))
    return found


def test_a_folder_as_people_type_it(node, tmp_path):
    write_files(tmp_path, {"Été 2009/a.jpg": b"photo"})
    (tmp_path / "link").symlink_to("Été 2009")
    options = {"cwd": tmp_path, "env": os.environ | {"HOME": str(tmp_path)}}
    assert "complete: 1 object copied" in imported(node, "Été 2009", **options).stdout
    for typed in ("./Été 2009/", "~/Été 2009", "link/"):
        (bucket,) = json.loads(imported(node, typed, "--json", **options).stdout)["buckets"]
        assert (bucket["name"], bucket["counts"]["unchanged"]) == ("ete-2009", 1)
    until(lambda: not readers(node))


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["./missing"], "No such file"),
        (["missing"], "There is no folder"),
        (["./empty"], "mount the disk"),
        (["./full/file"], "Not a directory"),
        (["./full", "--versions"], "does not apply"),
        (["./full", "--bucket", "No Name"], "was not started"),
        (["./full", "--bucket", "name/../x"], "two dots"),
        (["./full", "--check", "--overwrite"], "can't be combined"),
        (["./full", "--keep-both", "--overwrite"], "can't be combined"),
        (["./full", "--check"], "NoSuchBucket"),
        (["http://127.0.0.1:1", "--check"], "only to a folder"),
        (["./meta/metalog"], "part of a node"),
    ],
)
def test_a_refusal_leaves_no_reader(node, tmp_path, words, message):
    write_files(tmp_path, {"full/file": b"x"})
    (tmp_path / "empty").mkdir()
    (tmp_path / "meta").symlink_to(node.directory / "meta")
    done = imported(node, *words, cwd=tmp_path)
    assert done.returncode == 1 and message in done.stderr
    until(lambda: not readers(node))


@pytest.mark.parametrize(("typed", "result"), [(b"\n", "complete"), (b"s\n\x04", "access key ID")])
def test_a_terminal_is_asked_whether_a_bare_name_is_a_server(node, tmp_path, typed, result):
    write_files(tmp_path, {"localhost/file": b"x"})
    terminal, device = os.openpty()
    with open(terminal, "wb", buffering=0) as keyboard, open(device) as stdin:
        keyboard.write(typed)
        command = [*PROGRAM, "-c", node.config, "import", "localhost"]
        done = subprocess.run(command, stdin=stdin, capture_output=True, text=True, cwd=tmp_path)
    assert result in done.stdout + done.stderr


def test_a_folder_joins_an_existing_bucket_only_if_that_is_named(node, tmp_path):
    write_files(tmp_path, {"Family/tax": b"private"})
    node.cli("bucket", "create", "family")
    assert "add --bucket family" in imported(node, tmp_path / "Family").stderr
    assert node.asked("GetBucketInfo?globalAlias=family")["objects"] == 0
    until(lambda: not readers(node))


def test_names_that_a_drive_cannot_tell_apart_and_replacements_are_reported(node, tmp_path):
    write_files(tmp_path / "one", dict.fromkeys(("a", "b/file", "\u00e9/file", "\u00fc"), b"x"))
    write_files(tmp_path / "two", dict.fromkeys(("a/file", "b", "e\u0301/file", "u\u0308"), b"y"))
    assert imported(node, tmp_path / "one", "--bucket", "names").returncode == 0
    report = json.loads(imported(node, tmp_path / "two", "--bucket", "names", "--json").stdout)
    assert sorted(each["key"] for each in report["failures"]) == ["a/file", "b"]
    assert [each["count"] for each in report["notes"] if "Unicode" in each["message"]] == [2]
    write_files(tmp_path / "one", {"a": b"another"})
    assert "has replaced" in imported(node, tmp_path / "one", "--bucket", "names").stdout


def test_the_report_says_whether_the_source_can_be_erased(node, tmp_path):
    write_files(tmp_path, {"a": b"x"})
    assert "with --check" in imported(node, tmp_path, "--bucket", "erase").stdout
    assert "You can erase" in node.cli("import", str(tmp_path), "--bucket", "erase", "--check")
    write_files(tmp_path, {f"new/{n}": b"x" for n in range(150)})
    done = imported(node, tmp_path, "--bucket", "erase", "--check")
    assert done.returncode == 1 and "Don't erase" in done.stdout
    assert " 150  erase/new/\n" in done.stdout
    assert node.cli("import-status", "--full").count("\tIt is not here.") == 150


def test_the_node_s_own_files_can_not_be_imported(node):
    report = json.loads(imported(node, node.directory, "--bucket", "own", "--json").stdout)
    assert {"meta/", "data/", "garage.toml"} <= {each["key"] for each in report["failures"]}
    path = f"{node.directory}/meta"
    for source in ({"disk": path}, {"reader": dict.fromkeys(("secret", "name", "origin"), path)}):
        with pytest.raises(AssertionError, match="400"):
            node.asked("StartFolderImport", {"bucket": "own", **source})
    assert node.asked("ListImportDisks") == {"disks": None}


def test_missing_permissions_are_named(node, tmp_path):
    write_files(tmp_path, dict.fromkeys(("open", "file", "folder/file"), b"x"))
    for name in ("file", "folder"):
        (tmp_path / name).chmod(0)
    before = () if os.getuid() else ("setpriv", "--bounding-set=-all", "--inh-caps=-all")
    done = imported(node, tmp_path, "--bucket", "shut", before=before)
    assert done.returncode == 1 and "2 objects could not be copied" in done.stderr
    for name in ("file", "folder/"):
        assert f"shut/{name}: It can't be read: Permission denied." in done.stdout


def test_a_locked_and_encrypted_bucket_keeps_both_versions(node, tmp_path):
    with closing(boto_client(Site(node.endpoint, node.create_key("app")))) as s3:
        at = {"Bucket": "locked"}
        s3.create_bucket(**at, ObjectLockEnabledForBucket=True)
        rule = {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}
        lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
        s3.put_object_lock_configuration(**at, ObjectLockConfiguration=lock)
        rules = [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]
        s3.put_bucket_encryption(**at, ServerSideEncryptionConfiguration={"Rules": rules})
        for size in (5000, 6000, 6000):
            write_files(tmp_path, {"a": b"x" * size})
            os.utime(tmp_path / "a", (1, 1))
            node.cli("import", str(tmp_path), "--bucket", "locked", "--recheck")
        assert [each["Size"] for each in s3.list_object_versions(**at)["Versions"]] == [6000, 5000]
        found = s3.get_object(**at, Key="a")
        assert (found["Body"].read(), found["ServerSideEncryption"]) == (b"x" * 6000, "AES256")
        assert found["ObjectLockRetainUntilDate"] > datetime.now(UTC)
        s3.delete_object(**at, Key="a")
        assert "1 object copied" in node.cli("import", str(tmp_path), "--bucket", "locked")


def test_a_quota_and_a_full_disk_stop_it_until_there_is_room(tmp_path):
    write_files(tmp_path / "big", {str(n): os.urandom(10_000_000) for n in range(20)})
    with small_disk(tmp_path / "disk", 192) as disk, NodeProcess(disk).running() as node:
        node.cli("bucket", "create", "big")
        for quota, cause in (("2", "quota is used up"), ("none", "cannot store the data")):
            node.cli("bucket", "set-quotas", "big", "--max-objects", quota)
            done = imported(node, tmp_path / "big", "--bucket", "big")
            assert done.returncode == 1 and cause in done.stderr
        subprocess.run(["mount", "-o", "remount,size=1g", disk], check=True)
        until(lambda: imported(node, tmp_path / "big").returncode == 0)
        assert node.asked("GetBucketInfo?globalAlias=big")["objects"] == 20


def test_it_resumes_in_a_cluster_with_a_node_down(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.cluster.machines.can_make_namespaces", lambda: False)
    files, folder = {f"{n % 7}/{n}": os.urandom(5000) for n in range(500)}, tmp_path / "many"
    write_files(folder, files)
    with process_cluster(tmp_path, count=3) as cluster:
        cluster.start()
        first, second, third = cluster.nodes
        key = first.create_key("app")
        first.cli("import", str(folder), "--detach")
        until(lambda: first.asked("ListImports")[0]["counts"]["copied"])
        (reader,) = readers(first)
        os.kill(reader, signal.SIGKILL)
        assert "has ended" in until(lambda: first.asked("ListImports")[0]["error"])
        assert first.asked("ListImports")[0]["retryable"]
        first.cli("bucket", "allow", "many", "--key", "app", "--read")
        first.cli("import", str(folder), "--detach")
        first.kill()
        third.kill()
        first.start()
        assert "is complete" in first.cli("import", str(folder), timeout=120)
        assert "Resuming the import" in first.log.read_text()
        assert all(job["complete"] for job in first.asked("ListImports")[:-1])
        with second.s3_client(key) as s3:
            assert {name: s3.call("GET", "many", name).body for name in files} == files
        until(lambda: not readers(first))


@pytest.mark.parametrize(("major", "number", "ids"), [(8, 0, 2), (8, 5, 1), (0, 0, 1)])
def test_a_disk_without_an_id_is_never_taken_for_an_earlier_one(monkeypatch, major, number, ids):
    folder = Mock(**{"stat.return_value.st_dev": os.makedev(major, 1)})
    with monkeypatch.context() as patch:
        patch.setattr(Path, "glob", lambda *_: [])
        patch.setattr(os, "statvfs", lambda _: Mock(f_fsid=number))
        assert len({_file_system_id(folder) for _ in range(2)}) == ids
