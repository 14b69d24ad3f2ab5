"""Tests that streamed ZIP archives can be read by other implementations."""

from __future__ import annotations

import io
import os
import subprocess
import zipfile
from datetime import UTC, timedelta, timezone
from pathlib import Path

import pytest

from garage_lite.web.s3.archive.zip_stream import ZipStream
from tests.support.requirements import require_programs

GIB = 1 << 30
WHEN_MS = 1_766_000_000_000
JAVA = """
import java.io.*;
import java.util.zip.*;
class List {
  public static void main(String[] arguments) throws IOException {
    var file = new BufferedInputStream(new FileInputStream(arguments[0]), 1 << 20);
    var archive = new ZipInputStream(file);
    for (ZipEntry entry; (entry = archive.getNextEntry()) != null; ) {
      long size = archive.transferTo(OutputStream.nullOutputStream());
      System.out.println(entry.getName() + " " + size + " " + entry.getTime() / 1000);
    }
  }
}
"""


def archive(files: list[tuple[str, bytes, int]]) -> bytes:
    """Return an archive of `files`, each given as (name, content, declared size)."""
    stream = ZipStream()
    out = bytearray()
    for name, content, size in files:
        out += stream.begin(name, size, WHEN_MS)
        for at in range(0, len(content), 1000):
            out += stream.add(content[at : at + 1000])
        out += stream.end()
    return bytes(out + b"".join(stream.finish()))


def read(data: bytes) -> dict[str, bytes]:
    with zipfile.ZipFile(io.BytesIO(data)) as found:
        assert found.testzip() is None
        return {name: found.read(name) for name in found.namelist()}


def test_what_is_put_in_comes_out() -> None:
    files = {"a/b.txt": b"hello" * 999, "empty": b"", "é/ü 中.bin": bytes(range(256))}
    assert read(archive([(name, data, len(data)) for name, data in files.items()])) == files
    assert read(archive([])) == {}


@pytest.mark.parametrize("size", [1, 65_534, 65_535, 65_536, 131_070, 200_000])
def test_sizes_around_a_deflate_block(size: int) -> None:
    content = os.urandom(size)
    assert read(archive([("a", content, size)])) == {"a": content}


def test_the_local_time_is_that_of_the_zone_and_within_its_range() -> None:
    for seconds, expected in (
        (1_577_831_400, (2020, 1, 1, 7, 30, 0)),
        (0, (1980, 1, 1, 0, 0, 0)),
        (9_999_999_999, (2107, 12, 31, 0, 0, 0)),
    ):
        stream = ZipStream(timezone(timedelta(hours=9)))
        data = stream.begin("a", 0, seconds * 1000) + stream.end() + b"".join(stream.finish())
        with zipfile.ZipFile(io.BytesIO(data)) as found:
            assert found.getinfo("a").date_time == expected


def streamed_by_java(path: Path, zone: str = "UTC") -> dict[str, tuple[int, int]]:
    """Return the size and date of each entry."""
    require_programs("java")
    (source := path.with_name("List.java")).write_text(JAVA)
    command = ["java", "-Dfile.encoding=UTF-8", f"-Duser.timezone={zone}", source, path]
    lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()
    return {name: (int(size), int(date)) for name, size, date in map(str.split, lines)}


@pytest.mark.tier("slow")
@pytest.mark.parametrize("zone", ["UTC", "Europe/Paris", "America/Los_Angeles"])
def test_extractors_give_the_same_dates_in_any_zone(tmp_path: Path, zone: str) -> None:
    require_programs("unzip", "7z")
    dates = {"1960": -315_619_200, "1975": 157_766_401, "summer": 1_593_561_601}
    dates |= {"folder/": 1_577_831_401, "2040": 2_208_988_801, "2100": 4_102_444_801}
    stream, path = ZipStream(UTC), tmp_path / "a.zip"
    sizes = {name: 0 if name in ("folder/", "1975") else 70_000 for name in dates}
    with path.open("wb") as out:
        for name, size in sizes.items():
            out.write(stream.begin(name, size, dates[name] * 1000))
            out.write(stream.add(bytes(size)) + stream.end())
        out.writelines(stream.finish())
    assert streamed_by_java(path, zone) == {name: (sizes[name], dates[name]) for name in dates}
    for command in (["7z", "x", path], ["unzip", path]):
        (folder := tmp_path / str(command[0])).mkdir()
        environment = {**os.environ, "TZ": zone}
        subprocess.run(command, check=True, capture_output=True, cwd=folder, env=environment)
        if command[0] == "unzip":  # It has no dates before 1970.
            del dates["1960"]
        assert {name: (folder / name).stat().st_mtime for name in dates} == dates
        assert (folder / "folder").is_dir() and (folder / "2040").read_bytes() == bytes(70_000)


@pytest.mark.tier("slow")
@pytest.mark.timeout(900)
def test_a_file_that_needs_zip64_only_with_its_block_headers(tmp_path: Path) -> None:
    require_programs("unzip", "7z")
    stream, path, size, chunk = ZipStream(), tmp_path / "a.zip", 4 * GIB - 2**18, bytes(2**18)
    with path.open("wb") as out:
        out.write(stream.begin("big", size, WHEN_MS))
        for _ in range(size // len(chunk)):
            data = stream.add(chunk)
            for at in range(0, len(data), 4096):  # Leave holes, to spare the disk.
                page = data[at : at + 4096]
                out.seek(len(page), os.SEEK_CUR) if chunk.startswith(page) else out.write(page)
        out.write(stream.end() + stream.begin("next", 1, WHEN_MS) + stream.add(b"y") + stream.end())
        out.writelines(stream.finish())
    with zipfile.ZipFile(path) as found:
        assert found.getinfo("big").file_size == size and found.read("next") == b"y"
    seconds = WHEN_MS // 1000
    assert streamed_by_java(path) == {"big": (size, seconds), "next": (1, seconds)}
    for command in (["7z", "t", path], ["unzip", "-t", path]):
        subprocess.run(command, check=True, capture_output=True)
    path.unlink()


@pytest.mark.tier("slow")
def test_more_files_than_16_bits_count() -> None:
    found = read(archive([(str(n), b"", 0) for n in range(70_000)]))
    assert len(found) == 70_000
