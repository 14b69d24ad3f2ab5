"""The privileged service's access to the system's commands and files, all named in full.

`HostSystem` is the interface. The tests implement it with a simulated machine.
"""

from __future__ import annotations

import os
import subprocess
from typing import Final, NamedTuple, Protocol

from garage_lite.core.text.message import said
from garage_lite.privileged.protocol import Refused

_PATH: Final = "/usr/sbin:/usr/bin:/sbin:/bin"
_KILL_SECONDS: Final = 1.0


class CommandResult(NamedTuple):
    """The exit status, standard output and standard error of a finished command."""

    status: int
    output: str
    stderr: str


class HostSystem(Protocol):
    def run(self, *words: str, given: str = "", seconds: float = 60) -> CommandResult:
        """Run a command to completion without a shell. `given` is its standard input.

        Raises Refused with code `missing` if the program does not exist, or `failed` if it times
        out.
        """
        ...

    def read(self, path: str) -> str:
        """Return the text of a small file, or "" if it does not exist."""
        ...

    def names(self, path: str) -> list[str]:
        """Return the entries of a directory, or an empty list if it does not exist."""
        ...

    def replace(self, path: str, text: str, mode: int = 0o644) -> None:
        """Replace a file atomically and durably, creating its directory if needed. `mode` applies
        from the moment that the file is created. Raises OSError."""
        ...

    def remove(self, path: str) -> None:
        """Remove a file if it exists."""
        ...

    def is_free(self, device: str) -> bool:
        """Return whether the kernel reports a block device as unused.

        That means that it is not mounted anywhere and is not part of a RAID, a volume or swap
        space.
        """
        ...

    def read_start(self, device: str, length: int) -> bytes:
        """Return the first `length` bytes of a block device. Raises OSError."""
        ...

    def owner(self, path: str) -> int:
        """Return the id of the user who owns a directory. Raises OSError."""
        ...

    def new_uuid(self) -> str: ...


class LocalSystem:
    """The `HostSystem` of this machine."""

    def __init__(self, path: str = "") -> None:
        """Programs are looked for in the folders of `path` before the system's."""
        self._path = f"{path}:{_PATH}" if path else _PATH
        self._stuck: dict[tuple[str, str], subprocess.Popen[str]] = {}
        """The processes that were killed but still wait for a device, by program and last word."""

    def has_stuck_process(self) -> bool:
        return any(each.poll() is None for each in list(self._stuck.values()))

    def run(self, *words: str, given: str = "", seconds: float = 60) -> CommandResult:
        key, pipe = (words[0], words[-1]), subprocess.PIPE
        if (earlier := self._stuck.get(key)) is not None and earlier.poll() is None:
            raise Refused("failed", said(t"{words[0]} does not respond"))
        self._stuck.pop(key, None)
        try:
            process = subprocess.Popen(
                words,
                stdin=pipe,
                stdout=pipe,
                stderr=pipe,
                text=True,
                errors="replace",
                cwd="/",
                env={"PATH": self._path, "LC_ALL": "C.UTF-8"},
            )
        except FileNotFoundError as error:
            raise Refused("missing", said(t"{words[0]} is not installed")) from error
        try:
            output, stderr = process.communicate(given, seconds)
        except subprocess.TimeoutExpired as error:
            self._abandon(key, process)
            raise Refused("failed", said(t"{words[0]} took longer than {seconds:.0f} s")) from error
        return CommandResult(process.returncode, output, stderr.strip())

    def _abandon(self, key: tuple[str, str], process: subprocess.Popen[str]) -> None:
        """Kill a process. One that waits for a hung disk ends only when the disk answers."""
        process.kill()
        for each in filter(None, (process.stdin, process.stdout, process.stderr)):
            each.close()
        try:
            process.wait(_KILL_SECONDS)
        except subprocess.TimeoutExpired:
            self._stuck[key] = process

    def read(self, path: str) -> str:
        try:
            with open(path, encoding="utf-8", errors="replace") as file:
                return file.read()
        except FileNotFoundError:
            return ""

    def names(self, path: str) -> list[str]:
        return sorted(os.listdir(path)) if os.path.isdir(path) else []

    def replace(self, path: str, text: str, mode: int = 0o644) -> None:
        os.makedirs(os.path.dirname(path), exist_ok=True)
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

    def read_start(self, device: str, length: int) -> bytes:
        with open(device, "rb", buffering=0) as file:
            return file.read(length)

    def owner(self, path: str) -> int:
        return os.stat(path).st_uid

    def new_uuid(self) -> str:
        return self.read("/proc/sys/kernel/random/uuid").strip()
