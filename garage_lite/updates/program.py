"""How this program is installed, where it lies, and which node runs from it."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Mapping
from enum import Enum
from typing import Final, NamedTuple

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import UpdateRefused
from garage_lite.updates.install import Place

START_AGAIN: Final = 86
"""A one-file program that ends with this status is started again, from the file that has its name
then. packaging/unpacking.patch has it, too."""
RESTART_SIGNAL: Final = signal.SIGUSR2
"""To a node of a one-file program: end cleanly, with that status."""
LAUNCHER: Final = "GARAGE_LITE_LAUNCHER"
"""Variable that a new version finds on its trial: "<descriptor>:<the program's path>"."""
_ARCHIVE: Final = "_PYI_ARCHIVE_FILE"
"""Variable by which PyInstaller tells a one-file program's own processes its path."""
WELL: Final = b"well\n"
START_SECONDS: Final = 120
"""For a slow card to unpack a program."""


class Form(Enum):
    ONE_FILE = "one file"
    FOLDER = "folder"
    """Of a package or an image."""
    PYTHON = "Python"


def installed_as() -> Form:
    """What of this the running program is."""
    if not getattr(sys, "frozen", False):
        return Form.PYTHON
    unpacked = str(getattr(sys, "_MEIPASS", ""))
    return Form.FOLDER if os.path.basename(unpacked) == "_internal" else Form.ONE_FILE


def program_path(environ: Mapping[str, str]) -> str:
    """Where the one-file program lies, also for a version that still runs beside it."""
    return _launched_by(environ) or own_file()


def _launched_by(environ: Mapping[str, str]) -> str:
    return environ.get(LAUNCHER, "").partition(":")[2]


def own_file() -> str:
    """What this very process runs from."""
    return os.path.realpath(sys.executable)


def require_one_file() -> None:
    """Raises UpdateRefused, which tells how else this installation is updated."""
    match installed_as():
        case Form.FOLDER:
            raise UpdateRefused(
                "Garage Lite is installed here as a package, which the system updates: run"
                " apt install ./garage-lite_<version>_<architecture>.deb with the new package"
            )
        case Form.PYTHON:
            raise UpdateRefused(
                "Garage Lite is installed here as a Python package, which pip updates: run"
                " pip install --upgrade in the new source tree, then restart the node"
            )
        case Form.ONE_FILE:
            pass


def architecture(machine: str, pointer_bytes: int) -> str:
    """Debian's name of what this program was built for; a 32-bit one may run on a 64-bit kernel."""
    if machine in ("x86_64", "amd64") and pointer_bytes == 8:
        return "amd64"
    if machine in ("aarch64", "arm64") and pointer_bytes == 8:
        return "arm64"
    return "armhf" if machine.startswith(("arm", "aarch64")) else machine


def own_architecture() -> str:
    return architecture(os.uname().machine, 8 if sys.maxsize > 2**32 else 4)


def place_of(program: str) -> Place:
    """Its new versions get its owner and its rights."""

    def make_executable(path: str) -> None:
        facts = os.stat(program)
        if os.geteuid() == 0:
            os.chown(path, facts.st_uid, facts.st_gid)
        os.chmod(path, facts.st_mode & 0o777)

    return Place(LocalFiles(), program, make_executable)


def tell_launcher(trouble: str = "") -> None:
    """Let the old version know that this one serves, or why it can't. Without one, nothing."""
    descriptor = os.environ.get(LAUNCHER, "").partition(":")[0]
    if descriptor:
        with contextlib.suppress(BrokenPipeError):  # it was killed meanwhile
            os.write(int(descriptor), trouble.encode()[:200] + b"\n" if trouble else WELL)


def own_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Without what this program's own unpacking put there, for another program."""
    settings = {name: value for name, value in environ.items() if not name.startswith("_PYI_")}
    before = settings.pop("LD_LIBRARY_PATH_ORIG", None)
    settings.pop("LD_LIBRARY_PATH", None)
    return settings if before is None else {**settings, "LD_LIBRARY_PATH": before}


def require_start(path: str, version: str) -> None:
    """Let a new program say its version, which shows that this machine can run it. Raises
    UpdateRefused."""
    import subprocess  # a launcher needs none

    settings = own_environment(os.environ)
    settings.pop(LAUNCHER, None)
    try:
        done = subprocess.run(
            [path, "--version"], env=settings, capture_output=True, text=True, timeout=START_SECONDS
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise UpdateRefused(f"The new version does not start on this machine: {error}") from error
    if done.stdout.split()[:2] != ["garage-lite", version]:
        told = (done.stderr or done.stdout).strip()[-300:]
        raise UpdateRefused(f"The new version does not start on this machine: {told}")


def own_place() -> Place:
    """Of the program that runs here."""
    return place_of(program_path(os.environ))


def start_again() -> None:
    """End this node cleanly, for a new version of the program."""
    os.kill(os.getpid(), RESTART_SIGNAL)


class RunningNode(NamedTuple):
    process: int
    """Which hands RESTART_SIGNAL on to the node, if it is its launcher."""
    user: int
    file: str
    """What it runs from: the program, or a version beside it."""


def running_node(program: str) -> RunningNode | None:
    """The node that was started from this program, as far as this user may see it. Raises
    UpdateRefused where there are several."""
    found: dict[int, RunningNode] = {}
    parents: dict[int, int] = {}
    for name in filter(str.isdecimal, os.listdir("/proc")):
        try:
            environ, status = _environ(name), _status(name)
        except (PermissionError, FileNotFoundError, ProcessLookupError):
            continue  # another user's, or gone meanwhile
        archive = environ.get(_ARCHIVE, program)
        listens = int(status.get("SigCgt", "0"), 16) >> (RESTART_SIGNAL - 1) & 1
        if listens and program in (environ.get(_ARCHIVE), _launched_by(environ)):
            parents[int(name)] = int(status["PPid"])
            found[int(name)] = RunningNode(int(name), int(status["Uid"].split()[0]), archive)
    first = [node for process, node in found.items() if parents[process] not in found]
    if len(first) > 1:
        raise UpdateRefused(
            f"{len(first)} nodes run from {program}, and one would be updated unseen: give each"
            " its own copy of the program"
        )
    files = {node.file for node in found.values()} - {program}
    return first[0]._replace(file=files.pop() if files else program) if first else None


def _environ(process: str) -> dict[str, str]:
    """What it was started with."""
    with open(f"/proc/{process}/environ", "rb") as file:
        pairs = (entry.partition(b"=") for entry in file.read().split(b"\0"))
        return {os.fsdecode(name): os.fsdecode(value) for name, _, value in pairs}


def _status(process: str) -> dict[str, str]:
    """proc(5)."""
    with open(f"/proc/{process}/status", encoding="utf-8", errors="replace") as file:
        return dict(line.rstrip("\n").split(":", 1) for line in file if ":" in line)
