"""Determines how and where this program is installed, and which node is running from it."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from collections.abc import Mapping
from enum import Enum
from typing import Final, NamedTuple
lazy import subprocess

from garage_lite.core.disk.fs.attributes import give_to, set_mode
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import UpdateLacksSpace, UpdateRefused
from garage_lite.core.text.message import said
from garage_lite.updates.install import Installation

START_AGAIN: Final = 86
"""Exit status that restarts a single-file program from the file that is then at its path.
packaging/unpacking.patch defines the same value."""
RESTART_SIGNAL: Final = signal.SIGUSR2
"""Signal that makes the node of a single-file program shut down cleanly with status START_AGAIN."""
LAUNCHER: Final = "GARAGE_LITE_LAUNCHER"
"""Environment variable that the launcher sets for a new version: "<descriptor>:<the program's
path>"."""
_ARCHIVE: Final = "_PYI_ARCHIVE_FILE"
"""Environment variable in which PyInstaller passes a single-file program's path to its
processes."""
CONTAINER_DIRECTORY: Final = "/opt/garage-lite-container"
"""Where the container image has the program. packaging/builders/container.py has the same value."""
HEALTHY: Final = b"well\n"
NOT_UNPACKED: Final = "unpacks itself when it starts, and found no folder"
"""Part of the bootloader's error in packaging/unpacking.patch."""
START_SECONDS: Final = 120
"""Allows time to unpack a program on a slow memory card."""


class InstallKind(Enum):
    ONE_FILE = "one file"
    FOLDER = "folder"
    """Installed from a package or a disk image."""
    PYTHON = "Python"


def installed_as() -> InstallKind:
    """Return how the running program is installed."""
    if not getattr(sys, "frozen", False):
        return InstallKind.PYTHON
    unpacked = str(getattr(sys, "_MEIPASS", ""))
    return InstallKind.FOLDER if os.path.basename(unpacked) == "_internal" else InstallKind.ONE_FILE


def program_path(environ: Mapping[str, str]) -> str:
    """Return the regular path of the single-file program, even in a new version that is not yet
    promoted."""
    return _launched_by(environ) or own_file()


def _launched_by(environ: Mapping[str, str]) -> str:
    return environ.get(LAUNCHER, "").partition(":")[2]


def own_file() -> str:
    """Return the file that this process is running from."""
    return os.path.realpath(sys.executable)


def require_one_file() -> None:
    """Unless this is a single-file program, raise an UpdateRefused that explains how to update
    it."""
    match installed_as():
        case InstallKind.FOLDER if os.path.dirname(own_file()) == CONTAINER_DIRECTORY:
            raise UpdateRefused(
                "Garage Lite runs here from a container image: load the new image, then create the"
                " container again with the same volume"
            )
        case InstallKind.FOLDER:
            raise UpdateRefused(
                "Garage Lite is installed here as a package: update it in the console, or with"
                " garage-lite auto-update install. Without a rollback, you can also run"
                " apt install ./garage-lite_<version>_<architecture>.deb"
            )
        case InstallKind.PYTHON:
            raise UpdateRefused(
                "Garage Lite is installed here as a Python package, which pip updates: run"
                " pip install --upgrade in the new source tree, then restart the node"
            )
        case InstallKind.ONE_FILE:
            pass


def architecture(machine: str, pointer_bytes: int) -> str:
    """Return the Debian architecture that this program was built for. A 32-bit program may run on a
    64-bit kernel."""
    if machine in ("x86_64", "amd64") and pointer_bytes == 8:
        return "amd64"
    if machine in ("aarch64", "arm64") and pointer_bytes == 8:
        return "arm64"
    return "armhf" if machine.startswith(("arm", "aarch64")) else machine


def own_architecture() -> str:
    return architecture(os.uname().machine, 8 if sys.maxsize > 2**32 else 4)


def running_kernel() -> str:
    return os.uname().release


def installation_of(program: str) -> Installation:
    """Return the installation of `program`. New versions inherit the program's owner and
    permissions."""

    def make_executable(path: str) -> None:
        program_stat = os.stat(program)
        if os.geteuid() == 0:
            give_to(path, program_stat.st_uid, program_stat.st_gid)
        set_mode(path, program_stat.st_mode & 0o777)

    return Installation(LocalFiles(), program, make_executable)


def notify_launcher(failure: str = "") -> None:
    """Report to the launcher, if there is one, that this version is serving or why it is not."""
    descriptor = os.environ.get(LAUNCHER, "").partition(":")[0]
    if descriptor:
        with contextlib.suppress(BrokenPipeError):  # the launcher was killed
            os.write(int(descriptor), failure.encode()[:200] + b"\n" if failure else HEALTHY)


def clean_environment(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the environment for another program, without the changes that PyInstaller made for
    this one."""
    settings = {name: value for name, value in environ.items() if not name.startswith("_PYI_")}
    before = settings.pop("LD_LIBRARY_PATH_ORIG", None)
    settings.pop("LD_LIBRARY_PATH", None)
    return settings if before is None else {**settings, "LD_LIBRARY_PATH": before}


def require_runnable(path: str, version: str) -> None:
    """Check that this machine can run a new program by calling it with `--version`. Raises
    UpdateRefused."""
    settings = clean_environment(os.environ)
    settings.pop(LAUNCHER, None)
    try:
        done = subprocess.run(
            [path, "--version"], env=settings, capture_output=True, text=True, timeout=START_SECONDS
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise UpdateRefused(
            said(t"The new version does not start on this machine: {error:message}")
        ) from error
    if NOT_UNPACKED in done.stderr:
        os.unlink(path)
        raise UpdateLacksSpace(
            said(
                t"The new version needs another 48 MiB in /var/tmp or {os.path.dirname(path)} to"
                t" unpack itself; nothing was changed"
            )
        )
    if done.stdout.split()[:2] != ["garage-lite", version]:
        output = (done.stderr or done.stdout).strip()[-300:] or f"exit status {done.returncode}"
        raise UpdateRefused(
            said(t"The new version does not start on this machine: {output:message}")
        )


def own_installation() -> Installation:
    """Return the installation of the running program."""
    return installation_of(program_path(os.environ))


def require_replaceable() -> None:
    """Raise UpdateRefused unless this process may write beside its single file."""
    directory = own_installation().directory
    if not os.access(directory or "/", os.W_OK):
        raise UpdateRefused(
            said(
                t"The node can't write to {directory}, where it is installed. Run this as root on"
                t" its machine: garage-lite update FILE"
            )
        )


def request_restart() -> None:
    """Shut this node down cleanly, so that a new version of the program starts."""
    os.kill(os.getpid(), RESTART_SIGNAL)


class NodeProcess(NamedTuple):
    process: int
    """The process to signal. If it is a launcher, it forwards RESTART_SIGNAL to the node."""
    user: int
    file: str
    """The file that the node runs from: the program, or a version stored next to it."""


def find_node_process(program: str) -> NodeProcess | None:
    """Find the node that was started from `program`, among the processes visible to this user.

    Raises UpdateRefused if there are several.
    """
    found: dict[int, NodeProcess] = {}
    parents: dict[int, int] = {}
    for name in filter(str.isdecimal, os.listdir("/proc")):
        try:
            environ, status = _environ(name), _status(name)
        except PermissionError, FileNotFoundError, ProcessLookupError:
            continue  # another user's process, or one that has exited
        archive = environ.get(_ARCHIVE, program)
        listens = int(status.get("SigCgt", "0"), 16) >> (RESTART_SIGNAL - 1) & 1
        if listens and program in (environ.get(_ARCHIVE), _launched_by(environ)):
            parents[int(name)] = int(status["PPid"])
            found[int(name)] = NodeProcess(int(name), int(status["Uid"].split()[0]), archive)
    first = [node for process, node in found.items() if parents[process] not in found]
    if len(first) > 1:
        raise UpdateRefused(
            said(
                t"{len(first)} nodes run from {program}, and all of them would be updated: give"
                t" each its own copy of the program"
            )
        )
    files = {node.file for node in found.values()} - {program}
    return first[0]._replace(file=files.pop() if files else program) if first else None


def _environ(process: str) -> dict[str, str]:
    """Return the environment that a process was started with."""
    with open(f"/proc/{process}/environ", "rb") as file:
        pairs = (entry.partition(b"=") for entry in file.read().split(b"\0"))
        return {os.fsdecode(name): os.fsdecode(value) for name, _, value in pairs}


def _status(process: str) -> dict[str, str]:
    """Return the fields of a process's status file. See proc(5)."""
    with open(f"/proc/{process}/status", encoding="utf-8", errors="replace") as file:
        return dict(line.rstrip("\n").split(":", 1) for line in file if ":" in line)
