"""Exports and imports the rows that a real node has set aside, with the commands."""

import asyncio
import re
import subprocess
import sys

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.options import MetadataOptions
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.system import SystemClock, SystemEntropy
from tests.cli.export.running_node import export, running  # noqa: F401
from tests.release.dataset import MIB, noise
from tests.services.export.folders import contents
from tests.support import process
from tests.support.process import PROGRAM, NodeProcess
from tests.support.stored_blocks import pack_files
from tests.support.waiting import until

NAME = "2027-01-03T08-00-00Z"
FILES = {"inline": b"small", "large": noise("large", MIB + 5), "packed": noise("packed", 8000)}
PROMPT_DELETION = (
    "import sys; from garage_lite.core import limits; limits.BLOCK_DELETE_DELAY_MS = 500;"
    "from garage_lite import cli; sys.exit(cli.main(sys.argv[1:]))"
)


@pytest.fixture(autouse=True)
def without_deletion_delay(monkeypatch):
    """A pack is compacted only once its unreferenced blocks have been deleted."""
    monkeypatch.setattr(process, "PROGRAM", [sys.executable, "-c", PROMPT_DELETION])


async def take_snapshot(metadata_dir, folder):
    """`meta snapshot` would keep every block for a day."""
    options, path = MetadataOptions(dict(SUFFIX_BYTES)), f"{metadata_dir}/metalog"
    store = await MetadataStore.open(LocalFiles(), path, SystemClock(), SystemEntropy(), options)
    await store.snapshot("metalog", str(folder), for_backup=True)
    await store.close()


def set_rows_aside(node, s3):
    """Leave FILES in set-aside rows alone, encrypted, and in another pack than those rows say."""
    node.cli("bucket", "encryption", "photos", "--enable")
    garbage = {"Bucket": "photos", "Key": "garbage"}
    garbage["UploadId"] = s3.create_multipart_upload(**garbage)["UploadId"]
    s3.upload_part(**garbage, PartNumber=1, Body=noise("garbage", 10 * MIB))
    for key, content in FILES.items():
        s3.put_object(Bucket="photos", Key=key, Body=content)
    node.stop()
    meta, packs = node.directory / "meta", pack_files(node.directory / "data")
    asyncio.run(take_snapshot(meta, node.directory / NAME))
    node.start()
    s3.abort_multipart_upload(**garbage)
    until(lambda: not any(pack.exists() for pack in packs), 60)
    node.stop()
    (meta / "set-aside").mkdir()
    folder = (node.directory / NAME).rename(meta / "set-aside" / NAME)
    node.start()
    for key in FILES:
        s3.delete_object(Bucket="photos", Key=key)
    return folder


def run(*words, cwd=None):
    command = [*PROGRAM, *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, cwd=cwd, timeout=120)
    return done.returncode, done.stdout + done.stderr


def test_set_aside_files_are_exported_and_imported(running, tmp_path):  # noqa: F811
    node, s3 = running
    folder, data = set_rows_aside(node, s3), node.directory / "data"

    def check(out, result, blocks_from):
        code, output = result
        assert code == 0 and blocks_from in output and "WARNING" not in output, output
        assert contents(out) == FILES

    for out, options in ((tmp_path / "a", ()), (tmp_path / "b", ("--data-dir", data))):
        result = export(node, "photos", out, "--metadata-dir", f"{folder}/", *options)
        check(out, result, "from the running node")
    node.stop()
    out = tmp_path / "stopped"
    check(out, export(node, "photos", out, "--metadata-dir", folder), "from the disks")
    (other := tmp_path / "other").mkdir()
    for config in (tmp_path / "missing.toml", NodeProcess(other).config):
        out = tmp_path / config.stem
        words = ("-c", config, "export", "photos", out, "--metadata-dir", NAME)
        code, output = run(*words, cwd=folder.parent)
        assert code == 1 and "--data-dir" in output
        check(out, run(*words, "--data-dir", data, cwd=folder.parent), "from the disks")
    code, output = export(node, "photos", folder.parents[1] / "out", "--metadata-dir", folder)
    assert code == 1 and "is inside the node's directory" in output

    node.start()
    output = node.cli("import", "--set-aside", NAME)
    assert "0 objects copied" in output and "Check them before you delete" in output
    output = node.cli("import", "--set-aside", NAME, "--separate")
    assert "3 objects copied" in output and "You can delete what was set aside" in output
    private = re.search("set-aside-[0-9a-f]{8}", output)[0]
    assert export(node, private, tmp_path / "imported")[0] == 0
    assert contents(tmp_path / "imported") == {f"photos/{key}": FILES[key] for key in FILES}
    for words, refusal in (
        ((), "Name a folder"),
        (("--set-aside", "other"), "No rows are set aside"),
        (("--set-aside", NAME, "--overwrite"), "--overwrite does not apply"),
        (("--set-aside", NAME, tmp_path), "can't be combined"),
        ((tmp_path, "--separate"), "--separate needs"),
    ):
        code, output = run("-c", node.config, "import", *words)
        assert code == 1 and refusal in output
