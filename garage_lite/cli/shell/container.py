"""Finds the node's volume and configuration in the container image.

The command line of `server` may name any directory or configuration file, which the health check
and other commands must then find.
"""

from __future__ import annotations

import contextlib
import glob
import logging
import os
import re
import sys
from dataclasses import replace
from pathlib import Path
from typing import Final

from garage_lite.cli.shell.container_user import access_advice, become_owner
from garage_lite.cli.shell.context import Context
from garage_lite.cli.shell.parse import HelpRequested, Parser, UsageError, Values, VersionRequested
from garage_lite.config import DEFAULT_CONFIG_FILE
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.config.volume import holds_node
from garage_lite.core.disk.fs.foreign import is_system_entry
from garage_lite.core.text.normalize import printable

log = logging.getLogger(__name__)

_LINK: Final = "/run/garage-lite/volume"
_BITNAMI_VOLUME: Final = "/bitnami/minio/data"


def default_volume(fixed: str) -> str:
    """Return the volume of a `server` that names none, as services of Bitnami's image do."""
    return _BITNAMI_VOLUME if os.path.isdir("/bitnami") and not holds_node(fixed) else fixed


def record_volume(directory: str) -> None:
    """Tell later commands where the volume is."""
    with contextlib.suppress(OSError):  # with a read-only root, they search the mounts instead
        Path(_LINK).unlink(missing_ok=True)
        os.symlink(directory, _LINK)


def warn_if_temporary(directory: str) -> None:
    if not any(Path(directory).resolve().is_relative_to(each) for each in _mount_points()):
        log.warning("%s is not in a volume: its data is deleted with this container", directory)


def find_volume(fixed: str) -> str:
    """Return the volume of the node that runs, or ran, in this container."""
    for directory in (os.path.realpath(_LINK), fixed):
        if holds_node(directory):
            return directory
    found = {
        str(Path(path).parent.parent)
        for mount in _mount_points()
        for depth in ("", "*/", "*/*/")
        for path in glob.glob(f"{glob.escape(mount)}/{depth}meta/node_key")
        if not any(map(is_system_entry, Path(path).relative_to(mount).parts))
    }
    return found.pop() if len(found) == 1 else default_volume(fixed)


def enter_volume(context: Context, directory: str, *, stay_root: bool = False) -> None:
    """Make `directory` the volume, and change from root to the owner of the node's files or, for a
    new node, of the directory. Raises CommandFailed or ConfigError."""
    if os.environ.get("TMPDIR") == context.flags.volume:
        os.environ["TMPDIR"] = directory
    context.flags = replace(context.flags, volume=directory)
    if not os.geteuid() and not stay_root:
        become_owner(context.flags)


def enter_node(context: Context, parser: Parser) -> None:
    """Prepare a command other than `server`: take the node's volume, configuration and user."""
    servers = []
    for words in _command_lines():
        # A line that only MinIO accepts has none of the options that matter here.
        with contextlib.suppress(UsageError, HelpRequested, VersionRequested):
            command, values = parser(words)
            if command.path == ("server",):
                servers.append(values)
    if len(servers) == 1:
        context.flags = with_server_options(context.flags, servers[0])
    enter_volume(context, find_volume(str(context.flags.volume)))


def _command_lines() -> set[tuple[str, ...]]:
    """Return the arguments of this container's processes of the program.

    Unlike a file that the server would write, they are also there with a read-only root.
    """
    found, mounts = set(), Path("/proc/self/mountinfo").read_bytes()
    for process in glob.glob("/proc/[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended
            program, *words = os.fsdecode(Path(process, "cmdline").read_bytes()[:-1]).split("\0")
            # The containers of a pod may see each other's processes, but have different mounts.
            if program == sys.executable and Path(process, "mountinfo").read_bytes() == mounts:
                found.add(tuple(words))
    return found


def with_server_options(flags: GlobalFlags, server: Values) -> GlobalFlags:
    """Return a command's flags, with the server's configuration file and RPC secret where the
    command has none of its own."""
    if flags.config_file is None and not os.path.exists(DEFAULT_CONFIG_FILE):
        flags = replace(flags, config_file=server["config"])
    if flags.rpc_secret is None and flags.rpc_secret_file is None:
        secret, file = server["rpc_secret"], server["rpc_secret_file"]
        flags = replace(flags, rpc_secret=secret, rpc_secret_file=file)
    if server["allow_world_readable_secrets"] and flags.allow_world_readable_secrets is None:
        flags = replace(flags, allow_world_readable_secrets=True)
    return flags


def start_advice(context: Context, error: BaseException | None) -> str:
    """After `server` has failed, return the tag, user or owner that would give it access to its
    files, or "" if it has access."""
    (volume, *_) = context.values["volume"] or [str(context.flags.volume)]
    flags = replace(context.flags, volume=os.path.abspath(volume))
    return printable(access_advice(flags, error, _mount_points()))


def _mount_points() -> list[str]:
    lines = os.fsdecode(Path("/proc/self/mounts").read_bytes()).splitlines()
    points = [
        re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), line.split(" ")[1])
        for line in lines
    ]
    return [each for each in points if each.split("/")[1] not in ("", "proc", "sys", "dev")]
