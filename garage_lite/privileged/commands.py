"""What the caretaker works on: the programs and files of the system, all by their full names.

`World` is its port; tests/caretaker has a simulated box behind it.
"""

from __future__ import annotations

import os
import subprocess
from typing import Final, NamedTuple, Protocol

from garage_lite.privileged.protocol import Refused

_PATH: Final = "/usr/sbin:/usr/bin:/sbin:/bin"


class Ran(NamedTuple):
    """How a program ended."""

    status: int
    output: str
    complaint: str


class World(Protocol):
    def run(self, *words: str, given: str = "", seconds: float = 60) -> Ran:
        """A program to its end, without a shell; `given` is its standard input. Raises Refused:
        `missing` where there is no such program, `failed` where it takes longer."""
        ...

    def read(self, path: str) -> str:
        """A small file's text; "" if there is none."""
        ...

    def names(self, path: str) -> list[str]:
        """What is in a folder; nothing if there is none."""
        ...

    def replace(self, path: str, text: str, mode: int = 0o644) -> None:
        """Write a file anew, atomically and durably; `mode`: who may read it, at any time. Raises
        OSError."""
        ...

    def remove(self, path: str) -> None:
        """No error where there is none."""
        ...

    def is_free(self, device: str) -> bool:
        """Whether the kernel lets nothing else use a block device: no file system of it is
        mounted, anywhere, and it is no part of a RAID, a volume or the swap space."""
        ...

    def beginning(self, device: str, length: int) -> bytes:
        """What a block device begins with. Raises OSError."""
        ...

    def owner(self, path: str) -> int:
        """The id of the user whom a folder belongs to. Raises OSError."""
        ...

    def new_uuid(self) -> str: ...


class RealWorld:
    """This machine."""

    def run(self, *words: str, given: str = "", seconds: float = 60) -> Ran:
        try:
            done = subprocess.run(
                words,
                input=given,
                capture_output=True,
                text=True,
                errors="replace",
                timeout=seconds,
                cwd="/",
                env={"PATH": _PATH, "LC_ALL": "C.UTF-8"},
            )
        except FileNotFoundError as error:
            raise Refused("missing", f"{words[0]} is not installed") from error
        except subprocess.TimeoutExpired as error:
            raise Refused("failed", f"{words[0]} took longer than {seconds:.0f} s") from error
        return Ran(done.returncode, done.stdout, done.stderr.strip())

    def read(self, path: str) -> str:
        try:
            with open(path, encoding="utf-8", errors="replace") as file:
                return file.read()
        except FileNotFoundError:
            return ""

    def names(self, path: str) -> list[str]:
        return sorted(os.listdir(path)) if os.path.isdir(path) else []

    def replace(self, path: str, text: str, mode: int = 0o644) -> None:
        draft = f"{path}.draft"
        self.remove(draft)
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
        with open(os.open(draft, flags, mode), "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        os.replace(draft, path)
        directory = os.open(os.path.dirname(path), os.O_RDONLY | os.O_DIRECTORY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)

    def remove(self, path: str) -> None:
        if os.path.lexists(path):
            os.remove(path)

    def is_free(self, device: str) -> bool:
        try:
            os.close(os.open(device, os.O_RDONLY | os.O_EXCL | os.O_CLOEXEC))
        except OSError:
            return False
        return True

    def beginning(self, device: str, length: int) -> bytes:
        with open(device, "rb", buffering=0) as file:
            return file.read(length)

    def owner(self, path: str) -> int:
        return os.stat(path).st_uid

    def new_uuid(self) -> str:
        return self.read("/proc/sys/kernel/random/uuid").strip()
