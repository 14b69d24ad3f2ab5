"""Photos made with libvips, and a stand-in for the thumbnail service that needs no systemd."""

from __future__ import annotations

import re
import socket
import socketserver
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.requirements import require_programs
from tests.support.thumbnail_images import frame, jpeg

UNITS = Path(__file__).parents[2] / "packaging/debian"
SOCKET_VARIABLE = "GARAGE_LITE_THUMBNAIL_SOCKET"
RESULT = jpeg(frames=frame(120, 90)) + b"\xff\xd9"


def photo(width: int, height: int, target: str = ".jpg[strip]") -> bytes:
    """Return an image whose upper half is blue and whose lower half is red."""
    pixels = b"\0\0\xff" * 32 * 16 + b"\xff\0\0" * 32 * 16
    with TemporaryDirectory() as folder:
        require_programs("vips")
        source, made = Path(folder, "a.ppm"), Path(folder, f"b{target}")
        source.write_bytes(b"P6\n32 32\n255\n" + pixels)
        size = (str(width), "--height", str(height), "--size", "force")
        subprocess.run(["vips", "thumbnail", source, made, *size], check=True)
        return made.with_name(made.name.partition("[")[0]).read_bytes()


def unit_command() -> list[str]:
    """Return the shipped unit's command with its environment, but without its sandbox."""
    unit = (UNITS / "garage-lite-thumbnail@.service").read_text().replace("\\\n", " ")
    script = re.search("ExecStart=-/bin/sh -c '(.*)'", unit)[1].replace("$$", "$")
    return ["env", *re.search("(?m)^Environment=(.*)", unit)[1].split(), "sh", "-c", script]


def run_libvips(connection: socket.socket) -> None:
    subprocess.run(unit_command(), stdin=connection, stdout=connection, check=False)


class StandIn:
    """It serves one connection at a time with `behave`, which by default sends `result`."""

    def __init__(self, path: str) -> None:
        self.path, self.result, self.runs = path, RESULT, 0
        self.photos: list[bytes] = []
        self.may_answer = threading.Event()
        self.may_answer.set()
        self.behave: Callable[[socket.socket], None] = self.answer

    def answer(self, connection: socket.socket) -> None:
        connection.sendall(b"\n")
        with connection.makefile("rb") as stream:
            self.photos.append(stream.read().partition(b"\n")[2])
        self.may_answer.wait()
        connection.sendall(self.result)

    def __call__(self, connection: socket.socket, *_: object) -> None:
        self.runs += 1
        with suppress(ConnectionError):  # The node hangs up on a result that is too long.
            self.behave(connection)


@contextmanager
def stand_in() -> Iterator[StandIn]:
    with TemporaryDirectory() as folder:  # pytest's folders are too long for a socket.
        service = StandIn(f"{folder}/socket")
        with socketserver.UnixStreamServer(service.path, service) as server:
            thread = threading.Thread(target=server.serve_forever, args=(0.01,))
            thread.start()
            try:
                yield service
            finally:
                service.may_answer.set()
                server.shutdown()
                thread.join()
