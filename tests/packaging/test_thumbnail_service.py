"""Runs the shipped units of the thumbnail service under real systemd, with a real node.

A container may lack the kernel's memory controller, so the memory test relies on LimitDATA.
"""

import functools
import shutil
import socket
import struct
import subprocess
import time
import zlib
from contextlib import contextmanager
from pathlib import Path

import pytest

from builders import roots
from builders.architectures import ARCHITECTURES
from builders.cache import Cache
from checks import installtest
from garage_lite.core.model.thumbnail_images import jpeg_size
from image import system
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.photos import with_exif
from tests.support import process
from tests.support.requirements import require_programs, require_root
from tests.support.thumbnail_service import SOCKET_VARIABLE, UNITS, photo

pytestmark = pytest.mark.timeout(900)

UNIT = "garage-lite-thumbnail"
SOCKET = f"/run/{UNIT}.socket"
DECODERS = {
    "bookworm": ("libvips-tools",),
    system.SUITE: tuple(
        name for name in system.PACKAGES if name.startswith(("libvips", "libheif"))
    ),
}
PROBE = r"""
id -u
ls -A /etc /var /home /srv /mnt /opt /root /sys 2>/dev/null | grep -v -e : -e '^$' -e '^tmp$'
find / \( -path /proc -o -path /run/systemd/journal \) -prune \
    -o \( -type s -o -type d,f -writable \) -print 2>/dev/null
perl -e 'socket(S, $_, 1, 0) and print "socket $_\n" for 1, 2, 10'
[ ! -e /proc/1/cmdline ] || echo other processes
grep -E '^(CapBnd|NoNewPrivs|Seccomp):' /proc/self/status
"""
"""It prints its user, whatever it can reach but should not, and three of its restrictions.
systemd gives it the journal's sockets, which it can't use, since it may create no socket."""


@pytest.fixture(scope="module", params=installtest.SUITES)
def box(request, tmp_path_factory):
    require_root("start a container")
    require_programs("systemd-nspawn")
    suite, packages = request.param, ("systemd-sysv", "dbus", *DECODERS[request.param])
    root = tmp_path_factory.mktemp("thumbnails") / f"thumbnails-{suite}"
    make = functools.partial(
        roots.make_root, root, ARCHITECTURES["amd64"], packages, suite=suite, variant="minbase"
    )
    Cache().restore_or_make(root, root.name, (roots.mirror(), *packages), make)
    for unit in UNITS.glob(f"{UNIT}*"):
        shutil.copy(unit, root / "lib/systemd/system")
    shutil.copy(UNITS / "garage-lite.sysusers", root / "usr/lib/sysusers.d/garage-lite.conf")
    with installtest.booted(root) as booted:
        booted.run("systemd-sysusers")
        booted.run("systemctl", "enable", "--now", f"{UNIT}.socket")
        booted.root, booted.socket = root, f"/proc/{booted.leader}/root{SOCKET}"
        yield booted
    shutil.rmtree(root)


@pytest.fixture
def picture_of(box, tmp_path, monkeypatch):
    """Provide a function that stores a file, and returns the response for a picture of it."""
    monkeypatch.setitem(process.NODE_ENVIRONMENT, SOCKET_VARIABLE, box.socket)
    with ConsoleNode(tmp_path).running() as node:
        node.claim()
        client = Client(node)
        at = client.bucket("photos")

        def ask(key, content, route="thumbnail", **query):
            stored = client.call("PUT", f"{at}/content", content, key=key).json["content"]
            return client.call("GET", f"{at}/{route}", key=key, content=stored, **query)

        yield ask


@contextmanager
def running_instead(box, script):
    """Replace the unit's command and nothing else, and yield a connection to it."""
    override = box.root / f"etc/systemd/system/{UNIT}@.service.d/probe.conf"
    override.parent.mkdir(exist_ok=True)
    override.write_text("[Service]\nExecStart=\nExecStart=-/bin/sh /usr/local/probe\n")
    (box.root / "usr/local/probe").write_text(script)
    box.run("systemctl", "daemon-reload")
    try:
        with connected(box) as stream:
            yield stream
    finally:
        override.unlink()
        box.run("systemctl", "daemon-reload")


def connected(box):
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(60)
        connection.connect(box.socket)
        return connection.makefile("rb")


def huge_png(side):
    """Return a small file with a black, interlaced image, which a decoder must hold whole."""

    def chunk(body):
        return struct.pack(">I", len(body) - 4) + body + struct.pack(">I", zlib.crc32(body))

    packer, row = zlib.compressobj(1), bytes(3 * side + 2)
    data = b"".join(packer.compress(row) for _ in range(side)) + packer.flush()
    header = b"IHDR" + struct.pack(">IIBBBBB", side, side, 8, 2, 0, 0, 1)
    return b"\x89PNG\r\n\x1a\n" + b"".join(map(chunk, (header, b"IDAT" + data, b"IEND")))


def colour_at(image, x, y, folder: Path):
    (folder / "a.jpg").write_bytes(image)
    shown = subprocess.check_output(["vips", "getpoint", folder / "a.jpg", str(x), str(y)])
    return [float(band) for band in shown.split()]


def test_a_bad_image_costs_only_its_own_tile(box, picture_of):
    good, heic = photo(4000, 3000), photo(800, 600, ".heic")
    drawing = b'<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9"/>'
    bad = {"cut.jpg": good[: len(good) // 2], "cut.heic": heic[:600], "svg.png": drawing}
    for name, content in (bad | {"huge.png": huge_png(16_000)}).items():
        assert picture_of(name, content).status == 400, name
        assert jpeg_size(picture_of("good.jpg", good).body) == (400, 300)
    assert picture_of("large.png", huge_png(4000)).status == 200
    assert box.run("systemctl", "is-system-running").strip() == "running"


def test_pictures_are_upright_and_have_no_metadata(picture_of, tmp_path):
    turned = with_exif(photo(2400, 1800), b"where it was taken", 6)
    (tmp_path / "turned.jpg").write_bytes(turned)
    subprocess.run(["vips", "autorot", "turned.jpg", "up.heic[effort=0]"], cwd=tmp_path, check=True)
    heic = (tmp_path / "up.heic").read_bytes()
    assert b"Exif" in heic
    for answer, size in (
        (picture_of("a.jpg", turned + bytes(3_000_000)), (300, 400)),
        (picture_of("a.heic", heic), (300, 400)),
        (picture_of("a.heic", heic, "content", view="screen"), (1536, 2048)),
        (picture_of("jpeg.heic", turned, "content", view="screen"), (1536, 2048)),
    ):
        assert (answer.headers["content-type"], jpeg_size(answer.body)) == ("image/jpeg", size)
        assert b"Exif" not in answer.body and b"taken" not in answer.body
        left, right = (colour_at(answer.body, x, 9, tmp_path) for x in (9, size[0] - 9))
        assert left + right == pytest.approx([255, 0, 0, 0, 0, 255], abs=9)
    subprocess.run(["vips", "colourspace", "turned.jpg", "b.jpg", "b-w"], cwd=tmp_path, check=True)
    assert picture_of("grey.jpg", (tmp_path / "b.jpg").read_bytes()).status == 200
    for suffix in (".png", ".webp", ".gif", ".avif"):
        assert jpeg_size(picture_of(f"a{suffix}", photo(200, 100, suffix)).body) == (200, 100)


def test_it_has_no_files_no_network_and_no_rights(box):
    with running_instead(box, PROBE) as stream:
        user, *rest = stream.read().decode().split()
    assert 61184 <= int(user) <= 65519  # systemd's range of dynamic users
    assert rest == ["CapBnd:", "0" * 16, "NoNewPrivs:", "1", "Seccomp:", "2"]


def test_only_the_node_s_user_may_connect(box):
    script = f'print IO::Socket::UNIX->new(Peer => "{SOCKET}") ? "connected" : $!'
    for user, outcome in (("nobody", "Permission denied"), ("garage-lite", "connected")):
        assert box.run("runuser", "-u", user, "--", "perl", "-MIO::Socket", "-e", script) == outcome
    box.until(30, "test", "!", "-e", f"/run/{UNIT}")


def test_one_runs_at_a_time_and_for_30_seconds(box):
    with running_instead(box, "trap '' TERM; echo started; sleep 100") as stream:
        assert stream.readline() == b"started\n"
        begun = time.monotonic()
        with connected(box) as second:
            assert second.read() == b""
        assert stream.read() == b"" and 20 < time.monotonic() - begun < 35
    assert box.run("systemctl", "is-system-running").strip() == "running"
