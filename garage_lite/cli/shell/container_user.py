"""Changes to the node's user in the container image, and says which tag or user suits a volume.

The default tag starts as root, because an engine gives most new volumes to root. The tag `-nonroot`
has the same files and starts as user 1000. See also `packaging/container/garage-lite`.
"""

from __future__ import annotations

import contextlib
import logging
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from garage_lite import __version__
from garage_lite.cli.shell.context import CommandFailed
from garage_lite.config import find_config_file, load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.config.volume import CONFIG_NAME
from garage_lite.core.errors import ConfigError

log = logging.getLogger(__name__)

NONROOT_UID: Final = 1000
NONROOT_TAG: Final = f"{__version__}-nonroot"
_CAP_KILL: Final = 1 << 5
_FULL_ACCESS: Final = os.R_OK | os.W_OK | os.X_OK


class User(NamedTuple):
    uid: int
    gid: int

    def __str__(self) -> str:
        return f"{self.uid}:{self.gid}"


def become_owner(flags: GlobalFlags) -> None:
    """Change from root to the owner of the node's files or, for a new node, of their directory.

    A new node with a configuration outside its volume stays root, as Garage does, if that owner
    could not use the configuration. Raises CommandFailed or ConfigError.
    """
    directories = _directories(flags)
    key = Path(directories[0], "node_key")
    place = _nearest(key)
    owner = _owner(place)
    if not owner.uid:
        return
    try:
        if 0 in (groups := os.getgroups()):
            os.setgroups([group for group in groups if group])
        if place == key or not _outside_config(flags) or _can_run(owner, flags, directories):
            os.setgid(owner.gid)
            os.setuid(owner.uid)
    except OSError as error:
        raise CommandFailed(
            f"{place} belongs to user {owner}, and this container may not change its user"
            f" ({error.strerror}). {start_as(owner)}"
        ) from error


def start_as(user: User) -> str:
    """Return the advice that makes a container start as this user."""
    if user.uid == NONROOT_UID:
        return f'Use the image\'s tag {NONROOT_TAG}, or set `user: "{user}"`.'
    return f'Set `user: "{user}"`.'


def warn_if_stop_kills() -> None:
    """Warn if the parent, which is the container's init process, can't pass SIGTERM on."""
    if not may_signal(_parent_status(), os.getuid()):
        log.warning(
            "The container's init process may not signal the node, so a stop will kill the node"
            " instead of shutting it down. %s",
            start_as(_own_user()),
        )


def may_signal(status: str, uid: int) -> bool:
    """Whether the process with this /proc/PID/status may signal one of `uid`. True if unknown."""
    capabilities = re.search(r"(?m)^CapEff:\s+(\w+)", status)
    if capabilities is None:
        return True
    return uid in _uids(status) or bool(int(capabilities[1], 16) & _CAP_KILL)


def access_advice(flags: GlobalFlags, error: BaseException | None, mounts: Sequence[str]) -> str:
    """Return what to do if the node failed because its user lacks a permission, or else ""."""
    user, wanted = _own_user(), _denied_path(error)
    if wanted is None and user.uid:
        wanted = _inaccessible(flags)
    if wanted is None:
        return ""
    place = _nearest(Path(wanted))
    owner = _owner(place)
    if owner.uid == user.uid:
        return ""
    if not user.uid:
        return f"{place} belongs to user {owner}. {start_as(owner)}"
    if str(place) != wanted and not any(place.is_relative_to(each) for each in mounts):
        return f"No volume is mounted for {wanted}. Mount one that user {user} can write to."
    advice = (
        f"The node runs as user {user}, but {place} belongs to {owner}. Run `chown -R {user}` on"
        f" what is mounted there or, in Kubernetes, set `fsGroup: {user.gid}`."
    )
    if _default_tag_differs(flags):
        advice += f" Or use the image's tag {__version__} without `user:` and `cap_drop`."
    return advice


def _default_tag_differs(flags: GlobalFlags) -> bool:
    """Whether the default tag, with all its capabilities, would run the node as another user."""
    try:
        return _owner(_nearest(Path(_directories(flags)[0], "node_key"))).uid != os.getuid()
    except ConfigError:
        return 0 not in _uids(_parent_status())  # otherwise this is the default tag


def _outside_config(flags: GlobalFlags) -> str | None:
    """Return the configuration file, unless it is the volume's own."""
    path = find_config_file(flags)
    is_own = path == os.path.join(str(flags.volume), CONFIG_NAME)
    return path if path and not is_own and os.path.exists(path) else None


def _directories(flags: GlobalFlags) -> list[str]:
    """Return where the node writes, the metadata directory first. Raises ConfigError."""
    if path := _outside_config(flags):
        config = load(path, flags)
        return [config.metadata_dir, *(each.path for each in config.data_dir if not each.read_only)]
    return [os.path.join(str(flags.volume), name) for name in ("meta", "data")]


def _can_run(user: User, flags: GlobalFlags, directories: list[str]) -> bool:
    """Whether this user can read the configuration and its secrets, and write to `directories`."""
    gid = os.getegid()
    os.setegid(user.gid)
    try:
        os.seteuid(user.uid)
        _directories(flags)
        return all(map(_is_writable, directories))
    except ConfigError:
        return False
    finally:
        os.seteuid(0)
        os.setegid(gid)


def _inaccessible(flags: GlobalFlags) -> str | None:
    """Return the first of the node's directories whose permissions keep this user out."""
    try:
        directories = _directories(flags)
    except ConfigError:
        return None
    if not _outside_config(flags):
        directories.insert(0, str(flags.volume))
    for directory in directories:
        is_read_only = os.statvfs(_nearest(Path(directory))).f_flag & os.ST_RDONLY
        if not is_read_only and not _is_writable(directory):
            return directory
    return None


def _denied_path(error: BaseException | None) -> str | None:
    while error is not None:
        if isinstance(error, PermissionError) and error.filename:
            return os.path.abspath(str(error.filename))
        error = error.__cause__ or error.__context__
    return None


def _is_writable(directory: str) -> bool:
    return os.access(_nearest(Path(directory)), _FULL_ACCESS, effective_ids=True)


def _nearest(path: Path) -> Path:
    """Return the path if this user can see it, or else its closest visible parent."""
    return next(each for each in (path, *path.parents) if os.path.exists(each))


def _owner(path: Path) -> User:
    found = path.stat()
    return User(found.st_uid, found.st_gid)


def _own_user() -> User:
    return User(os.getuid(), os.getgid())


def _parent_status() -> str:
    with contextlib.suppress(OSError):  # the parent may be outside the container
        return Path(f"/proc/{os.getppid()}/status").read_text(errors="replace")
    return ""


def _uids(status: str) -> list[int]:
    """Return the real and the effective user id in a process's status."""
    found = re.search(r"(?m)^Uid:\s+(\d+)\s+(\d+)", status)
    return [int(each) for each in found.groups()] if found else []
