"""Tests zip archives of selections, and that interrupted downloads release their memory."""

import io
import ntpath
import unicodedata
import zipfile
from types import SimpleNamespace

import pytest

from garage_lite.web.console.objects.request import send_all
from garage_lite.web.s3.archive.selection import Selection, fits, zipped
from tests.core.store.files.support import files_of
from tests.core.store.world import World, pattern
from tests.support.waiting import until_async

HOSTILE = [
    "../x", "_/x", "/x", "x", "./x", "a//b", "a/b", "a", "a.txt", "a\\..\\b", "a/_/b", "C:/x",
    "line\nbreak", "line_break", "nul\0.txt", "é" * 300, "é" * 301, "data/", ".. /x", "<b>\"'.txt",
    "Y", "y", "Y.D/b", "y.d", "caf\u00e9", "cafe\u0301", "CAFÉ/x", "2:30.pdf", "who?.jpg", "dot./x",
    "dot/x", "space ", "con", "NUL.tar.gz", "aux /x", "COM¹.txt", "CONIN$", ".profile",
    "- it's (1).txt", "/" * 900 + "x", "ß", "SS",
]  # fmt: skip


@pytest.fixture
async def w(tmp_path):
    async with World(tmp_path) as world:
        yield world


async def download(w, folder, names):
    chunks = zipped(files_of(w), Selection(folder, names, "top"), "missing.txt")
    return zipfile.ZipFile(io.BytesIO(b"".join([chunk async for chunk in chunks])))


async def released(w):
    """Wait until the canceled reads have returned their memory."""
    await until_async(lambda: not w.budget.reservation_count, 30)


def check_portable(paths):
    """Assert that Windows and macOS accept the paths, and take no two of them for the same."""
    seen = {}
    for path in paths:
        parts = path.split("/")
        for depth, part in enumerate(parts, 1):
            assert not ntpath.isreserved(part) and not set(part) & set('<>:"|?*')
            assert part[-1] not in ". " and len(part.encode()) <= 255
            exact = "/".join(parts[:depth])
            entry = (exact, depth == len(parts))
            assert seen.setdefault(unicodedata.normalize("NFD", exact).casefold(), entry) == entry


async def test_every_hostile_name_is_extracted_to_a_file_of_its_own(w, tmp_path):
    for name in HOSTILE:
        await w.put(name.encode(), name.encode())
    with await download(w, b"", [b""]) as found:
        for name in found.namelist():
            assert name.isprintable() and "\\" not in name
            assert not {"", ".", ".."} & set(name.split("/"))
        assert {"top/x", "top/a", "top/.profile", "top/- it's (1).txt"} <= set(found.namelist())
        check_portable(found.namelist())
        found.extractall(tmp_path / "out")
    files = [path for path in (tmp_path / "out" / "top").rglob("*") if path.is_file()]
    assert sorted(path.read_bytes().decode() for path in files) == sorted(HOSTILE)


async def test_a_selection_has_each_file_once_and_reports_missing_ones(w):
    for key in (b"f/a", b"f/ab", b"f/d/1", b"f/d/empty/", b"f/e/2"):
        await w.put(key, b"")
    with await download(w, b"f/", [b"d/1", b"d/", b"a", b"a", b"go\nne"]) as found:
        assert found.namelist() == ["top/a", "top/d/1", "top/d/empty/", "missing.txt"]
        (line,) = found.read("missing.txt").decode().splitlines()
        assert line.startswith('"go\\nne": ')


async def test_a_date_before_1970_is_kept(w):
    await w.put(b"scan", b"1", headers=(("x-amz-meta-mtime", "-315619200.000000000"),))
    with await download(w, b"", [b""]) as found:
        assert found.getinfo("top/scan").extra[5:9] == (-315619200).to_bytes(
            4, "little", signed=True
        )


async def test_too_many_files_are_refused_in_advance(w):
    for n in range(5):
        await w.put(b"%d" % n, b"")
    assert await fits(files_of(w), Selection(b"", [b"1", b"2"], "top", directory_bytes_max=100))
    assert not await fits(files_of(w), Selection(b"", [b""], "top", directory_bytes_max=100))


async def test_an_archive_that_ends_after_a_file_header_releases_the_file(w):
    await w.put(b"big", pattern(9000))
    chunks = zipped(files_of(w), Selection(b"", [b""], "top"), "missing.txt")
    await anext(chunks)
    assert w.budget.reservation_count > 0
    await chunks.aclose()
    await released(w)


async def test_a_download_whose_headers_cannot_be_sent_releases_the_file(w):
    async def prepare(request):
        raise ConnectionResetError

    version = await w.put(b"big", pattern(9000))
    content = await w.objects.read(w.bucket.id, version, 0, version.size)
    assert w.budget.reservation_count > 0
    protocol = SimpleNamespace(transport=None)
    request = type("Request", (dict,), {"transport": None, "protocol": protocol})()
    ctx = SimpleNamespace(request=request)
    with pytest.raises(ConnectionResetError):
        await send_all(ctx, SimpleNamespace(prepare=prepare, status=200), content)
    await released(w)
