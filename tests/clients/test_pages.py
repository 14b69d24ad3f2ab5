"""Tests that programs configured as the manual describes can store, read, list and delete."""

from __future__ import annotations

import contextlib
import sqlite3
import subprocess
import time
from pathlib import Path
from typing import Any

import pytest

from tests.clients.conftest import Run, Site, content, files_of
from tests.clients.pages import ours, shown
from tests.clients.programs import application, need_fuse
from tests.support.process import client_environment
from tests.support.requirements import require_programs

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

MIB = 2**20


def keys_of(s3: Any, bucket: str) -> list[str]:
    return [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


@pytest.mark.parametrize("version", ["1.60", "1.75"])
def test_rclone(
    run: Run, site: Site, s3: Any, bucket: str, tree: Path, tmp_path: Path, version: str
) -> None:
    require_programs("rclone")
    program = "rclone" if version == "1.60" else application("rclone")
    assert run(program, "version").startswith(f"rclone v{version}")
    config = tmp_path / "rclone.conf"
    config.write_text(ours(shown("rclone", "ini"), site, {}))
    (tree / "big").write_bytes(content(11 * MIB, 9))
    commands = {f"rclone {verb} ": f"{program} {verb} " for verb in ("sync", "check")}
    places = commands | {"~/Pictures": str(tree), "garage:photos": f"garage:{bucket}"}
    settings = {"RCLONE_CONFIG": str(config), "RCLONE_S3_UPLOAD_CUTOFF": "5M"}
    for seed in range(2):
        (tree / "changed").write_bytes(content(5000, seed))
        run("sh", "-ec", ours(shown("rclone", "sh"), site, places), **settings)
    run(program, "copy", f"garage:{bucket}/pictures", tmp_path / "back", **settings)
    assert files_of(tmp_path / "back") == files_of(tree)
    run(program, "delete", f"garage:{bucket}", **settings)
    assert keys_of(s3, bucket) == []


def test_restic(run: Run, site: Site, bucket: str, tree: Path) -> None:
    require_programs("restic")
    places = {"/backups/": f"/{bucket}/", "/home": str(tree)}
    set_up, back_up = shown("restic", "sh"), shown("restic", "sh", 1)
    run("sh", "-ec", ours(set_up + back_up + "echo more > /home/more\n" + back_up, site, places))


def test_s3fs(run: Run, site: Site, s3: Any, bucket: str, tmp_path: Path) -> None:
    need_fuse("s3fs")
    point = tmp_path / "mount"
    point.mkdir()
    places = {"s3fs photos": f"s3fs {bucket}", "/mnt/photos": str(point)}
    run("sh", "-ec", ours(shown("s3fs", "sh"), site, places))
    try:
        assert point.is_mount()
        (point / "a").write_bytes(content(3 * MIB))
        assert s3.head_object(Bucket=bucket, Key="a")["ContentLength"] == 3 * MIB
        assert (point / "a").read_bytes() == content(3 * MIB)
    finally:
        run("fusermount3", "-u", point)


def test_duplicity(run: Run, site: Site, s3: Any, bucket: str, tree: Path, tmp_path: Path) -> None:
    require_programs("duplicity")
    places = {"s3://backups/": f"s3://{bucket}/", "/home": str(tree)}
    script = ours(shown("duplicity", "sh"), site, places)
    run("sh", "-ec", script)
    (tree / "added").write_bytes(content(3 * MIB, 4))
    run("sh", "-ec", script)  # an incremental backup
    settings = script[: script.index("duplicity ")]
    # Restore without the archive cache, as on a new machine.
    restore = f"{settings}duplicity $S3 restore $TARGET {tmp_path}/back"
    (tmp_path / "other").mkdir()
    run("sh", "-ec", f"cp ~/.duplicity-passphrase {tmp_path}/other")
    run("sh", "-ec", restore, HOME=str(tmp_path / "other"))
    assert files_of(tmp_path / "back") == files_of(tree)


def test_litestream(run: Run, site: Site, s3: Any, bucket: str, tmp_path: Path) -> None:
    program = application("litestream")
    database, config = tmp_path / "app.db", tmp_path / "litestream.yml"
    places = {"/var/lib/app/app.db": str(database), "bucket: databases": f"bucket: {bucket}"}
    config.write_text(ours(shown("litestream", "yaml"), site, places))
    with contextlib.closing(sqlite3.connect(database)) as connection:
        connection.execute("PRAGMA journal_mode = wal")
        connection.execute("CREATE TABLE t (body BLOB)")
        connection.commit()
        words = [program, "replicate", "-config", str(config), "-exec", "sleep 4"]
        environment = client_environment(tmp_path, site.endpoint, site.key)
        with (tmp_path / "log").open("wb") as log:
            process = subprocess.Popen(words, env=environment, stdout=log, stderr=log)
        try:
            for seed in range(20):
                connection.execute("INSERT INTO t VALUES (?)", (content(50_000, seed),))
                connection.commit()
                time.sleep(0.1)
            assert process.wait(60) == 0, (tmp_path / "log").read_text()
        finally:
            process.kill()
            process.wait()
    assert keys_of(s3, bucket), (tmp_path / "log").read_text()
    back = tmp_path / "back.db"
    run(program, "restore", "-config", config, "-o", back, database)
    with contextlib.closing(sqlite3.connect(back)) as connection:
        bodies = [row[0] for row in connection.execute("SELECT body FROM t ORDER BY rowid")]
    assert bodies == [content(50_000, seed) for seed in range(20)]


PYARROW = """
assert readings.to_table().num_rows == 3
with lake.open_output_stream("lake/big") as out:
    for number in range(12):
        out.write(bytes([number]) * 2**20)
with lake.open_input_file("lake/big") as file:
    assert file.read_at(2**20 + 2, 5 * 2**20 - 1) == b"\\4" + b"\\5" * 2**20 + b"\\6"
lake.copy_file("lake/big", "lake/copy")
assert lake.get_file_info("lake/copy").size == 12 * 2**20
lake.delete_dir_contents("lake")
"""


def test_pyarrow(run: Run, site: Site, s3: Any, bucket: str, tmp_path: Path) -> None:
    script = tmp_path / "script.py"
    text = shown("pyarrow", "python") + PYARROW
    script.write_text(ours(text, site, {'"lake': f'"{bucket}'}))
    assert run(application("python"), script) == "2\n"
    assert keys_of(s3, bucket) == []
