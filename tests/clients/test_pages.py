"""Runs real programs with the settings of the manual and the console, with each kind of key."""

from __future__ import annotations

import contextlib
import json
import re
import shlex
import sqlite3
import sys
from pathlib import Path

import pytest

from environment import MINIO_CLIENT, S3FS
from tests.clients.conftest import content, files_of
from tests.clients.pages import PAGES, ours, shown
from tests.clients.places import in_places, node, place, shell
from tests.clients.programs import application, need_fuse
from tests.support.process import CLIENT_PATH
from tests.support.requirements import require_programs, unavailable

__all__ = ["node", "place", "shell"]

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

MIB = 2**20


def in_url(path):
    return path.replace("%", "%25").replace("#", "%23")


def path_with(program):
    return f"{Path(program).parent}:{CLIENT_PATH}"


@in_places("bucket", "device", "nested", "https")
@pytest.mark.parametrize("version", ["1.60", "1.76"])
def test_rclone(shell, place, tree, tmp_path, version):
    require_programs("rclone")
    (config := tmp_path / "home/.config/rclone").mkdir(parents=True)
    (config / "rclone.conf").write_text(place.snippet("rclone"))
    path = CLIENT_PATH if version == "1.60" else path_with(application("rclone"))
    settings = {"PATH": path, "RCLONE_S3_UPLOAD_CUTOFF": "5M"}
    assert shell("rclone version", **settings).startswith(f"rclone v{version}")
    places = {"~/Pictures": str(tree), "photos/pictures": place.path}
    script = ours(shown("rclone", "sh"), place.site, places)
    shell(script, **settings)
    (tree / "small.txt").write_text("changed")
    expected = files_of(tree)
    (tree / "deep/big.bin").unlink()  # Freeing space on the computer must not delete the copy.
    shell(script, **settings)
    assert place.files() == set(expected)
    remote = f"garage:{place.path}"
    shell(f'rclone copy "{remote}" back; rclone purge "{remote}/deep"', **settings)
    assert files_of(tmp_path / "back") == expected
    shell(f'rclone delete "{remote}"', **settings)
    assert place.files() == set()


@in_places("bucket")
def test_rclone_purge_destroys_versions_and_delete_keeps_them(shell, place, tmp_path):
    (tmp_path / "config").write_text(place.snippet("rclone"))
    s3, bucket = place.owner, place.bucket
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    for verb in ("delete", "purge"):
        s3.put_object(Bucket=bucket, Key=f"{verb}/a")
        shell(f"{application('rclone')} --config config {verb} garage:{bucket}/{verb}")
    versions = s3.list_object_versions(Bucket=bucket)["Versions"]
    assert (place.files(), [each["Key"] for each in versions]) == (set(), ["delete/a"])


@in_places("bucket", "nested", "symbols", "https")
def test_aws(shell, place, tmp_path):
    require_programs("aws")
    (tmp_path / "photo.jpg").write_bytes(content(9 * MIB))
    assert f"{9 * MIB} photo.jpg" in shell(place.snippet("aws"))
    assert place.files() == {"photo.jpg"}


@in_places("device")
def test_aws_by_the_page(shell, place, tmp_path):
    require_programs("aws")
    (tmp_path / "photo.jpg").write_bytes(b"photo")
    shell(ours(shown("aws-cli", "sh"), place.site, {"photos": place.path}))
    assert place.files() == {"photo.jpg"}


@in_places("bucket", "device", "symbols")
def test_restic(shell, place, tree, tmp_path):
    require_programs("restic")
    set_up = ours(shown("restic", "sh"), place.site, {"/backups/": f'/"{in_url(place.path)}"/'})
    back_up = ours(shown("restic", "sh", 1), place.site, {"$HOME": str(tree)})
    other = "restic backup --host other --time '2025-01-01 {}:00:00' tree\n"
    others = "".join(other.format(hour) for hour in (10, 11, 12))
    restore = "restic restore latest --target back; restic snapshots --json --host other"
    output = shell(f"{set_up}{others}{back_up}echo more > tree/more\n{back_up}{restore}")
    assert len(json.loads(output.splitlines()[-1])) == 3, "another computer keeps its backups"
    assert files_of(tmp_path / "back" / tree.relative_to("/")) == files_of(tree)


@in_places("nested", "symbols", "https")
def test_restic_by_the_console(shell, place):
    require_programs("restic")
    shell(place.snippet("restic"))
    assert "laptop/config" in place.files()


@pytest.mark.parametrize(
    ("place", "is_current"),
    [("bucket", False), ("bucket", True), ("plain", True)],
    indirect=["place"],
)
def test_s3fs(shell, place, tmp_path, is_current):
    need_fuse(str(S3FS) if is_current else "s3fs")
    (earlier := tmp_path / "home/.passwd-s3fs").write_text("another:key\n")
    earlier.chmod(0o600)
    place.owner.put_object(Bucket=place.bucket, Key=f"{place.prefix}2026/b", Body=b"b")
    for_device = re.findall(r"`(s3fs -o .*?)`", (PAGES / "s3fs.md").read_text())[0]
    command = for_device if place.prefix else "s3fs photos"
    places = {"s3fs photos": command, "photos": place.bucket}
    path = path_with(S3FS) if is_current else CLIENT_PATH
    point = tmp_path / "home/garage"
    place.owner.put_object(Bucket=place.bucket, Key=f"{place.prefix}empty/")
    try:
        # s3fs 1.97 repeats a failed first request forever, in the background.
        shell("ulimit -t 20\n" + ours(shown("s3fs", "sh"), place.site, places), PATH=path)
        assert (point / "empty").is_dir()
        (point / "new").write_bytes(content(3 * MIB))
        (point / "new").rename(point / "a")
        assert place.files() == {"a", "2026/b"}
        assert files_of(point) == {"a": content(3 * MIB), "2026/b": b"b"}
    finally:
        shell(f"fusermount3 -uz {point}")
    assert earlier.read_text() == "another:key\n"


@in_places("device")
def test_s3fs_with_a_refused_key_fails_visibly(shell, place):
    need_fuse("s3fs")
    with pytest.raises(AssertionError, match=r"is not a mountpoint|mountpoint: "):
        shell("ulimit -t 20\n" + ours(shown("s3fs", "sh"), place.site, {}))


@in_places("bucket", "nested", "symbols")
def test_duplicity(shell, place, tree, tmp_path):
    """The home folder, with duplicity's cache, is in the backup. zsh is the shell of macOS."""
    require_programs("duplicity", "zsh")
    tree = tree.rename(tmp_path / "home/tree")
    places = {"s3://backups/": f"s3://{in_url(place.path)}/"}
    script = ours(shown("duplicity", "sh"), place.site, places)
    shell(script)
    (tree / "added").write_bytes(content(3 * MIB, 4))
    shell(script, "zsh")
    assert any(name.startswith("laptop/duplicity-inc.") for name in place.files())
    # Restore without the cache, as on a new machine.
    shell("mkdir other; cp ~/.duplicity-passphrase other")
    settings = script[: script.index("\nduplicity ")]
    shell(f"{settings}\n{shown('duplicity', 'sh', 1)}", HOME=str(tmp_path / "other"))
    assert files_of(tmp_path / "restored/tree") == files_of(tree)


WRITER = """
import glob, pathlib, sqlite3, time
while not glob.glob(".app.db-litestream/ltx/0/*.ltx"):
    time.sleep(0.1)
connection = sqlite3.connect("app.db", isolation_level=None)
for number in range(20):
    if number == 19:
        pathlib.Path("asleep").touch()
    connection.execute("INSERT INTO t VALUES (?)", (bytes([number]) * 50_000,))
    time.sleep(0.1)
"""


@in_places("bucket", "device", "nested", "asleep")
def test_litestream(shell, place, tmp_path):
    path = path_with(application("litestream"))
    database = {"/var/lib/app/app.db": str(tmp_path / "app.db")}
    places = {"databases": place.bucket, "path: app": f"path: {place.prefix}app"}
    (tmp_path / "config").write_text(
        ours(shown("litestream", "yaml"), place.site, database | places)
    )
    (tmp_path / "writer.py").write_text(WRITER)
    with contextlib.closing(sqlite3.connect(tmp_path / "app.db")) as connection:
        connection.executescript("PRAGMA journal_mode = wal; CREATE TABLE t (body BLOB)")
    places = {"/var/lib/app": str(tmp_path), "/etc/litestream.yml": "config"}
    replicate, restore = ours(shown("litestream", "sh"), place.site, places).splitlines()
    shell(f"{replicate} -exec '{sys.executable} writer.py'\n{restore}", PATH=path)
    assert place.files()
    assert (tmp_path / "restored.db").stat().st_mode & 0o077 == 0
    with contextlib.closing(sqlite3.connect(tmp_path / "restored.db")) as connection:
        bodies = [row[0] for row in connection.execute("SELECT body FROM t ORDER BY rowid")]
    assert bodies == [bytes([number]) * 50_000 for number in range(20)]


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


@in_places("bucket", "device", "nested", "asleep")
def test_pyarrow(shell, place, tmp_path):
    text = ours(shown("pyarrow", "python") + PYARROW, place.site, {'"lake': f'"{place.path}'})
    (tmp_path / "script.py").write_text(text)
    assert shell(f"{application('python')} script.py") == "2\n"
    assert place.files() == set()


def test_mc(shell, place, tree, tmp_path):
    if not MINIO_CLIENT.exists():
        unavailable("mc is installed only with micromamba")
    key, remote = place.site.key, shlex.quote(f"box/{place.path}")
    script = f"""
        mc alias set box {place.site.endpoint} {key.access_key} {key.secret_key}
        mc ls {remote}
        mc mirror tree {remote}
        mc cp tree/small.txt {remote}
        mc mirror {remote} back
        mc find {remote} | grep small.txt
        mc rm --recursive --force {remote}
    """
    shell(script, PATH=path_with(MINIO_CLIENT))
    assert files_of(tmp_path / "back") == files_of(tree)
    assert place.files() == set()


def test_s3cmd(shell, place, tree, tmp_path):
    require_programs("s3cmd")
    site, remote = place.site, shlex.quote(f"s3://{place.path}/")
    (tmp_path / "home/.s3cfg").write_text(
        f"[default]\naccess_key = {site.key.access_key}\nsecret_key = {site.key.secret_key}\n"
        f"host_base = {site.host}\nhost_bucket = {site.host}\nuse_https = False\n"
    )
    script = f"""
        s3cmd ls {remote}
        s3cmd sync --multipart-chunk-size-mb=5 tree/ {remote}
        s3cmd sync {remote} back/
        s3cmd ls --recursive {shlex.quote(f"s3://{place.path}")} | grep small.txt
        s3cmd mv {remote}small.txt {remote}moved
        s3cmd del --recursive --force {remote}
    """
    shell(script)
    assert files_of(tmp_path / "back") == files_of(tree)
    assert place.files() == set()
