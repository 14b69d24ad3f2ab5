"""Exports from the disks of stopped nodes, as the pinned release left them, and after damage."""

import base64
import fcntl
import os
import shutil

import pytest

from garage_lite.cli import main
from tests.release.archives import unpack
from tests.release.dataset import MIB, SSE_C, noise, text
from tests.services.export.folders import contents, files, records


@pytest.fixture(scope="module")
def pristine(tmp_path_factory):
    directory = tmp_path_factory.mktemp("release")
    unpack("1225d80", "single", directory)
    return directory


class Disks:
    def __init__(self, directory, out, capsys):
        self.directory, self.out, self._capsys = directory, out, capsys
        self.metalog = next(directory.rglob("metalog"))
        self.data = next(directory.rglob("garage-lite-marker")).parent
        self.key_file = out.with_name("key")
        self.key_file.write_text(SSE_C["x-amz-server-side-encryption-customer-key"] + "\n")

    def export(self, bucket="plain", *options, with_key=True):
        """Run the command, check that it changed nothing, and return its exit code and output."""
        before = files(self.directory)
        paths = ["--metadata-dir", str(self.metalog.parent), "--data-dir", str(self.data)]
        key = ["--sse-c-key-file", str(self.key_file)] if with_key else []
        code = main(["export", bucket, str(self.out), *paths, *key, *options])
        assert files(self.directory) == before
        return code, "".join(self._capsys.readouterr())


@pytest.fixture
def disks(pristine, tmp_path, capsys):
    return Disks(shutil.copytree(pristine, tmp_path / "node"), tmp_path / "out", capsys)


def overwrite(path, offset, length):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(b"\xa5" * length)


def test_every_kind_of_object_is_exported_with_its_metadata(disks):
    (disks.metalog.parent / "node_key").unlink()
    code, output = disks.export()
    assert code == 0 and "from the disks" in output and "WARNING" not in output
    found, described = contents(disks.out), {r["key"]: r for r in records(disks.out)}
    assert len(found) == 28 and found == files(disks.out)
    for folder in ("sstable", "wal"):
        part = f"/plain/{folder} part"
        assert found[f"{folder}/multipart"] == text(part, 5 * MIB) + noise(part, 4000)
        assert found[f"{folder}/sse-c-parts"] == noise(part, 4000)
        assert found[f"{folder}/sse-c-inline"] == noise("sse-c-inline", 100)
        assert found[f"{folder}/compressed"] == text(folder, 2 * MIB + 5)
        assert found[f"{folder}/overwritten"] == b"second content"
    assert described["wal/tagged"]["tags"] == {"a": "1", "b": "two words"}
    assert described["wal/checksum"]["checksum"]["algorithm"] == "CRC32"
    assert described["wal/inline"]["metadata"] and described["wal/inline"]["headers"]


def test_versions_and_settings(disks):
    assert "left out (--all-versions exports them): 10" in disks.export("versioned")[1]
    assert disks.export("versioned", "--all-versions")[0] == 0
    assert len(files(disks.out)) == 12
    assert [r["status"] for r in records(disks.out)].count("deleteMarker") == 2
    disks.out = disks.out.with_name("site")
    assert disks.export("site")[0] == 0
    settings = records(disks.out, "bucket")[0]["settings"]
    assert settings["websiteConfig"]["indexDocument"] and "site" in settings["globalAliases"]


def test_encrypted_objects_need_their_key(disks):
    disks.key_file.write_bytes(base64.b64encode(b"another key".ljust(32)))
    code, output = disks.export()
    assert code == 1 and output.count("encrypted with SSE-C") == 6
    disks.key_file.write_text("too short")
    assert "does not hold an SSE-C key" in disks.export()[1]


@pytest.mark.parametrize("problem", ["missing", "corrupt"])
def test_objects_without_their_blocks_are_listed(disks, problem):
    for block in list(disks.data.glob("??/??/*")):
        overwrite(block, 20, 4)
    if problem == "missing":
        shutil.rmtree(disks.data)
    code, output = disks.export()
    failed = {r["key"]: r["reason"] for r in records(disks.out) if r["status"] == "failed"}
    assert code == 1 and "Not exported: wal/block: block" in output
    assert failed["wal/multipart"].endswith(problem) and not set(failed) & set(files(disks.out))
    assert files(disks.out)["wal/inline"] == text("wal", 3072)


def test_a_damaged_sstable_loses_only_the_rows_in_the_damaged_part(disks):
    disks.export()
    whole = contents(disks.out)
    (segment,) = disks.metalog.glob("segment-*")
    intact = segment.read_bytes()
    codes = set()
    for offset in (10, 1200, 2500, 5000, len(intact) - 10):
        segment.write_bytes(intact)
        overwrite(segment, offset, 4)
        disks.out = disks.out.with_name(f"at-{offset}")
        code, output = disks.export(records(disks.out.with_name("out"), "bucket")[0]["id"][:8])
        assert contents(disks.out).items() <= whole.items()
        assert code == 1 or contents(disks.out) == whole
        assert "Damage: " in output or "Not exported: " in output or code == 0
        codes.add(code)
    assert codes == {0, 1}


@pytest.mark.parametrize("problem", ["manifest", "log", "truncated log"])
def test_damage_that_may_hide_newer_versions_is_reported(disks, problem):
    (log,) = disks.metalog.glob("log-*")
    if problem == "manifest":
        overwrite(disks.metalog / "manifest", 40, 8)
    elif problem == "log":
        overwrite(log, 7_000_000, 8192)
    else:
        os.truncate(log, 7_000_000)
    code, output = disks.export()
    assert code == 1 and "may hide a newer version" in output
    assert all(record["uncertain"] for record in records(disks.out))
    assert contents(disks.out)["sstable/compressed"] == text("sstable", 2 * MIB + 5)


def test_an_sstable_that_was_truncated_to_nothing_is_reported(disks):
    disks.export()
    bucket = records(disks.out, "bucket")[0]["id"]
    os.truncate(next(disks.metalog.glob("segment-*")), 0)
    code, output = disks.export(bucket)
    assert code == 1 and "Objects from the first key to the last key may be missing" in output


def test_an_unknown_name_lists_the_buckets(disks):
    code, output = disks.export("nothing")
    assert code == 1 and "  versioned" in output and not disks.out.exists()
    next(disks.metalog.glob("segment-*")).unlink()
    code, output = disks.export()
    assert code == 1 and "The metadata is damaged" in output
    line = next(each for each in output.splitlines() if "first key is sstable/block" in each)
    assert disks.export(line.split()[0])[0] == 1
    assert contents(disks.out)["wal/block"] == noise("wal", 8000)


def test_the_disks_of_a_running_node_and_a_folder_on_them_are_refused(disks):
    with (disks.metalog.parent / "lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert "a node is running" in disks.export()[1]
    disks.out = disks.data / "out"
    assert "is inside the node's directory" in disks.export()[1]


def test_one_node_of_a_cluster_may_be_out_of_date(tmp_path, capsys):
    unpack("1225d80", "cluster", tmp_path)
    disks = Disks(tmp_path / "node1", tmp_path / "out", capsys)
    code, output = disks.export()
    assert code == 0 and "partial or out of date" in output
    assert records(disks.out, "bucket")[0]["warnings"]
    assert contents(disks.out)["wal/block"] == noise("wal", 8000)
