"""Imports real folders into a node in this process."""

import errno
import os
import socket
import threading

import pytest

from garage_lite.core import optional
from garage_lite.core.errors import InvalidArgument
from garage_lite.privileged import folder_reader
from garage_lite.privileged.folder_reader import FolderReader, Handshake
from garage_lite.services.transfer.importing import folder_source
from garage_lite.services.transfer.importing.record import FolderAccess
from tests.services.transfer.importing.folders import (
    before_reading,
    failures,
    importing_node,  # noqa: F401
    write_files,
)

PHOTO = os.urandom(50_000)


@pytest.fixture(autouse=True)
def short_ranges(monkeypatch):
    monkeypatch.setattr(folder_source, "_RANGE_BYTES", 20_000)


async def test_content_dates_types_and_empty_folders_are_kept(site):
    files = {"Été 2009/a.JPG": PHOTO, "empty.txt": b"", "line\nfeed": b"x"}
    write_files(site.folder, {**files, "$RECYCLE.BIN/old": b"x"})
    (site.folder / "a/b").mkdir(parents=True)
    untouched = [site.folder / "Été 2009/a.JPG", site.folder / "Été 2009"]
    for path in untouched:
        os.utime(path, ns=(5, 1_234_567_890_123_456_789))
    os.utime(site.folder / "empty.txt", (0, -1.5))
    record = await site.run(into="/files/Old disk/")
    assert record.is_complete and record.report.sum().copied == 4
    assert [note.key for note in record.report.notes] == ["Old disk/$RECYCLE.BIN"]
    found = {key: await site.read(f"Old disk/{key}") for key in (*files, "a/b/")}
    assert {key: each.body for key, each in found.items()} == {**files, "a/b/": b""}
    assert found["Été 2009/a.JPG"].headers["content-type"] == "image/jpeg"
    assert found["Été 2009/a.JPG"].headers["x-amz-meta-mtime"] == "1234567890.123456789"
    assert found["empty.txt"].headers["x-amz-meta-mtime"] == "-1.500000000"
    assert [path.stat().st_atime_ns for path in untouched] == [5, 5]


async def test_a_second_run_copies_changes_and_keeps_edits_whatever_the_clock(site, monkeypatch):
    write_files(site.folder, dict.fromkeys(("same", "changed", "edited", "copied"), b"one"))
    await site.run()
    await site.world.call("PUT", "/files/edited", body=b"own")
    await site.world.call("PUT", "/files/uploaded", body=b"two")
    await site.world.call("PUT", "/files/copied", headers={"x-amz-copy-source": "/files/same"})
    write_files(site.folder, dict.fromkeys(("changed", "edited", "uploaded", "copied"), b"two"))
    os.utime(site.folder / "changed", (0, 0))
    read = []
    before_reading(monkeypatch, lambda key, _: read.append(key))
    site.world.clock.offset_s = -86400 * 400
    record = await site.run()
    site.world.clock.offset_s = 0
    assert (record.report.sum().copied, record.report.sum().unchanged) == (1, 2)
    assert failures(record).keys() == {"edited", "copied"} and "same" not in read
    assert [(await site.read(key)).body for key in ("changed", "edited")] == [b"two", b"own"]
    assert (await site.run(overwrite=True)).is_complete
    assert (await site.read("edited")).body == b"two"
    write_files(site.folder, {"same": b"of another disk"})
    assert failures(await site.run("another disk")).keys() == {"same"}


async def test_an_edit_during_the_copy_is_kept(site, monkeypatch):
    write_files(site.folder, {"a": PHOTO})
    edits = [b"own"]
    s3 = site.world.boto()
    before_reading(
        monkeypatch, lambda *_: edits and s3.put_object(Bucket="files", Key="a", Body=edits.pop())
    )
    assert (await site.run()).report.sum().conflicts == 1
    assert (await site.read("a")).body == b"own"
    s3.close()


async def test_recheck_compares_the_content(site):
    for content, recheck, copied in (
        (PHOTO, False, 3),
        (PHOTO[::-1], False, 0),
        (PHOTO[::-1], True, 1),
    ):
        write_files(site.folder, {"a": content, "b": b"small", "c": b""})
        for path in site.folder.iterdir():
            os.utime(path, (1, 1))
        assert (await site.run(recheck=recheck)).report.sum().copied == copied
    assert (await site.read("a")).body == PHOTO[::-1]


async def test_what_is_not_copied_is_named(site, tmp_path, monkeypatch):
    top, long = site.folder, "/".join(["n" * 250] * 5)
    names = ("good", "caf\udce9", long, "meta/node_key", "usb/garage-lite-backup", "garage.toml")
    write_files(top, {**dict.fromkeys(names, b"x"), "bad sector": PHOTO})
    (top / "link").symlink_to(tmp_path)
    os.mkfifo(top / "pipe")
    send = optional.send_file

    def failing(target, file, offset, length):
        if offset > 45_000:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return send(target, file, offset, min(length, 1000))

    monkeypatch.setattr(optional, "send_file", failing)
    record = await site.run()
    assert {key: text.code.removeprefix("import.") for key, text in failures(record).items()} == {
        long[:1024]: "long",
        **{"meta/": "node", "usb/": "node", "garage.toml": "node", "bad sector": "unreadable"},
    }
    assert [(n.message.code, n.count) for n in record.report.notes] == [("import.links", 2)]
    assert record.report.sum().copied == 2 and not record.is_complete
    assert (await site.read("bad sector")).status == 404


@pytest.mark.parametrize("swapped", ["a", "a/file"])
async def test_a_link_that_appears_during_the_run_is_not_followed(
    site, tmp_path, monkeypatch, swapped
):
    write_files(tmp_path, {"source/a/file": b"inside", "a/file": b"secret"})

    def swap(*_):
        (site.folder / swapped).rename(tmp_path / "moved")
        (site.folder / swapped).symlink_to(tmp_path / swapped)

    before_reading(monkeypatch, swap)
    assert "a/file" in failures(await site.run())
    assert (await site.read("a/file")).status == 404


async def test_a_changing_file_is_never_stored_in_part(site, monkeypatch):
    write_files(site.folder, {"once": PHOTO, "always": PHOTO})

    def change(key, offset):
        path = site.folder / key
        if offset:
            path.write_bytes(b"short" if key == "once" else path.read_bytes() + b"x")

    before_reading(monkeypatch, change)
    assert failures(await site.run()).keys() == {"always"}
    assert (await site.read("once")).body == b"short" and (await site.read("always")).status == 404


async def test_a_hung_source_ends_only_the_import(site, monkeypatch):
    write_files(site.folder, {"a": PHOTO})
    monkeypatch.setattr(folder_source, "SILENCE_SECONDS", 1)
    answers = threading.Event()
    before_reading(monkeypatch, lambda *_: answers.wait())
    assert (await site.run()).error.code == "import.hung"
    answers.set()
    assert (await site.run()).is_complete


async def test_a_reader_serves_only_its_node_and_its_folder(site, tmp_path, monkeypatch):
    write_files(tmp_path, {"outside": b"secret"})
    monkeypatch.setattr(folder_reader, "IDLE_SECONDS", 0.3)
    reader = FolderReader(str(site.folder))
    (thread := threading.Thread(target=reader.serve, daemon=True)).start()
    source = folder_source.FolderSource(reader.secret)
    for key in ("../outside", f"{tmp_path}/outside"):
        assert (await source.lookup(key))[0].etag.startswith("!")
    with socket.socket(socket.AF_UNIX) as stranger:
        stranger.connect(Handshake.of(reader.secret).address)
        stranger.sendall(b'["list"]\n')
        assert stranger.recv(100) == b""
    source.close()
    thread.join(10)  # It ends by itself without a node.
    with pytest.raises(InvalidArgument, match="has ended"):
        await site.start(FolderAccess("disk", secret=reader.secret))
