"""Makes later releases from a built package in seconds, and serves them on loopback."""

from __future__ import annotations

import contextlib
import functools
import http.server
import marshal
import re
import shutil
import struct
import threading
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import environment
import release
from image import activate
from selftest import require

SCRIPT: Final = "usr/local/sbin/garage-lite-grow"
"""A file of the image, to which each later version adds its number."""


def with_version(program: bytes, old: str, new: str) -> bytes:
    """Change `__version__` in a frozen program, without moving anything in its archive."""
    archive = re.search(rb"PYZ\0..\r\n(....)", program, re.DOTALL)
    assert archive is not None
    (contents_at,) = struct.unpack("!I", archive[1])
    _, offset, size = dict(marshal.loads(program[archive.start() + contents_at :]))["garage_lite"]
    start = archive.start() + offset
    code = zlib.decompress(program[start : start + size])
    before, after = (bytes([len(each)]) + each.encode() for each in (old, new))
    require(code.count(before) == 1, f"the program is not version {old}")
    # Only tracebacks use the file's name. This one compresses better, which makes room.
    name = b"garage_lite/__init__.py"
    packed = zlib.compress(code.replace(before, after).replace(name, b"_" * len(name)), 9)
    require(len(packed) <= size, f"version {new} does not fit into the program")
    return program[:start] + packed.ljust(size, b"\0") + program[start + size :]


def publish(package: Path, key: Path, folder: Path, version: str, *, starts: bool) -> None:
    """Put a signed release of a copy of the package into `folder`."""
    _, old, end = package.name.replace("~", "").split("_")
    tree = folder / "unpacked"
    environment.run(["dpkg-deb", "--raw-extract", package, tree])
    control, program = tree / "DEBIAN/control", tree / "usr/lib/garage-lite/garage-lite"
    control.write_text(re.sub(r"(?m)^Version: .*$", f"Version: {version}", control.read_text()))
    program.write_bytes(
        with_version(program.read_bytes(), old, version) if starts else b"#!/bin/sh\nexit 1\n"
    )
    with (tree / activate.HOME / "tree" / SCRIPT).open("a") as script:
        script.write(f"# {version}\n")
    made = folder / f"garage-lite_{version}_{end}"
    environment.run(["dpkg-deb", "-Zgzip", "-z1", "--build", "--root-owner-group", tree, made])
    shutil.rmtree(tree)
    release.sign_files([made], key, version)


@contextlib.contextmanager
def serving(folder: Path) -> Iterator[int]:
    """Serve a folder on loopback, and provide the port."""
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(folder))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
