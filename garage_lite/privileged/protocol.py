"""The privileged service's protocol: a few fixed operations with strictly validated arguments.

Each connection carries one request and one response, each a single line of JSON:

    {"verb": "format_disk", "disk": "sda-1f0c77aa90b35d21", "confirmation": "sda"}
    {"done": {"path": "/srv/disk-5b1e0c44"}}    or    {"refused": "in_use", "why": "..."}

No argument is ever a path, an option or a command, and anything that matches no validator is
rejected. This module does no I/O.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from enum import Enum
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import NodeError
from garage_lite.core.limits import KIB
from garage_lite.core.text.message import restored

SOCKET: Final = "/run/garage-lite-caretaker.socket"
REQUEST_BYTES_MAX: Final = 4 * KIB
RESPONSE_BYTES_MAX: Final = 256 * KIB
WEB_PORTS: Final = (80, 443)
"""The ports that `bind_web_port` binds. Its request also carries a socket (web_ports.py)."""
HOSTNAME: Final = r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?"
BACKUP_MOUNT: Final = "backup-"
"""The name of a backup disk's mount point, before the id of its volume."""
BACKUPS: Final = "garage-lite-backups"
"""The folder on a backup disk that belongs to the node's user."""
OWN_MOUNT: Final = rf"disk-[0-9a-f]{{8}}|{BACKUP_MOUNT}[0-9a-f]{{16}}"
"""The name of the mount point of a data disk or a backup disk."""
CHECK_SECONDS_MAX: Final = 6 * 3600
"""The time that e2fsck gets. A full check of a large USB disk with many files takes hours."""


class Refused(NodeError):
    """The privileged service could not complete the request."""

    def __init__(self, code: str, why: str = "") -> None:
        """`code` is a keyword for which the console has a message. `why` is the detail for the
        log."""
        super().__init__(why or code)
        self.code = code


ArgumentValidator = Callable[[object], bool]


def _text(pattern: str) -> ArgumentValidator:
    whole = re.compile(pattern)
    return lambda value: isinstance(value, str) and whole.fullmatch(value) is not None


def _is_time(value: object) -> bool:
    """Return whether the value is a plausible current time, in seconds since 1970."""
    return type(value) is int and _NOW_MIN <= value < _NOW_MAX


def _is_network(value: object) -> bool:
    """Return whether the value is a valid Wi-Fi network name: printable, and 1 to 32 bytes long."""
    return isinstance(value, str) and value.isprintable() and 0 < len(value.encode()) <= 32


_NOW_MIN: Final = 1_767_225_600
"""The first second of 2026."""
_NOW_MAX: Final = 4_102_444_800
"""The first second of 2100."""
_DISK: Final = _text(r"[a-z0-9]{3,16}-[0-9a-f]{16}")
_VOLUME: Final = _text(r"[0-9a-f]{16}")
_MOUNT: Final = _text(OWN_MOUNT)
OPERATIONS: Final[Mapping[str, Mapping[str, ArgumentValidator]]] = {
    "list_disks": {},
    "list_unused_disks": {},
    "read_smart": {
        "drive": _text(r"[a-z][a-z0-9]{2,15}"),
        "is_active": lambda value: type(value) is bool,
    },
    "test_file_system": {"mount": _MOUNT},
    "unmount_file_system": {"mount": _MOUNT},
    "check_file_system": {"mount": _MOUNT},
    "format_disk": {
        "disk": _DISK,
        "confirmation": _text(r"[a-z0-9]{0,16}"),
    },
    "mount_disk": {"disk": _DISK},
    "reuse_disk": {"disk": _DISK},
    "find_disk": {"mount": _text(r"[0-9a-f]{8}")},
    "release_disk": {"mount": _text(r"[0-9a-f]{8}")},
    "update_mounts": {},
    "list_volumes": {},
    "attach_volume": {"volume": _VOLUME},
    "format_volume": {"disk": _DISK, "confirmation": _text(r"[a-z0-9]{0,16}")},
    "detach_volumes": {"keep": _text(r"|[0-9a-f]{16}(,[0-9a-f]{16}){0,31}")},
    "inspect_volume": {"volume": _VOLUME},
    "release_volume": {"volume": _VOLUME},
    "list_import_volumes": {},
    "open_import": {"volume": _VOLUME},
    "close_import": {"volume": _VOLUME},
    "ask_clock": {},
    "set_clock": {"seconds": _is_time},
    "ask_wifi": {},
    "join_wifi": {
        "network": _is_network,
        "passphrase": _text(r"|[ -~]{8,63}"),
        "country": _text(r"|[A-Z]{2}"),
    },
    "set_hostname": {"name": _text(HOSTNAME)},
    "read_log": {},
    "bind_web_port": {"port": lambda value: type(value) is int and value in WEB_PORTS},
    "install_update": {},
    "restart_box": {},
    "switch_off": {},
}
"""The arguments of each operation, with their validators. All arguments are required."""
SECRET_ARGUMENTS: Final = frozenset({"passphrase"})
"""Arguments that are redacted in the log."""


class HostDisk(NamedTuple):
    """A whole disk, as reported by `list_disks`."""

    id: str
    """The disk's name plus a fingerprint of its identity and contents. Names alone change when
    disks are plugged in."""
    name: str
    """The device name under /dev, such as sda."""
    model: str
    size: int
    kind: str
    """One of "disk", "usb" or "sd" (a memory card)."""
    state: str
    """One of "in_use" (mounted, or part of another device), "empty", "ours" (has a file system
    created by `format_disk`) or "full" (has any other content)."""
    holds: str
    """The detected content, such as `ntfs "Photos"`. Empty if unknown."""
    health: str
    """The disk's SMART self-assessment: "good", "worn" or "failing". Empty if it reports none."""
    celsius: int | None
    reusable_bytes: int = 0
    """The size of the Linux file system that `reuse_disk` would mount, or 0 if there is none."""


class CheckResult(Enum):
    """The result of `check_file_system`. Unless it is DAMAGED, the file system takes writes."""

    CLEAN = "clean"
    CORRECTED = "corrected"
    UNCHECKED = "unchecked"
    """It was only mounted again, which is how btrfs and XFS recover."""
    DAMAGED = "damaged"
    """It needs a person, and is mounted read-only if that is possible."""


class Volume(NamedTuple):
    """A file system on a disk other than the system's, as reported by `list_volumes`."""

    id: str
    """A fingerprint of its UUID, which is the same on every machine."""
    name: str
    """The device name under /dev, such as sda1."""
    disk: str
    """The name of the whole disk, which `model` and `kind` describe as in HostDisk."""
    model: str
    kind: str
    size: int
    file_system: str
    label: str
    mounted_at: list[str]


def attached_volume(folder: str) -> str:
    """Return the id of the volume whose backup mount holds `folder`, or "" if there is none."""
    match = re.search(f"/{BACKUP_MOUNT}([0-9a-f]{{16}})(/|$)", folder)
    return "" if match is None else match[1]


class PrivilegedRequest(NamedTuple):
    operation: str
    arguments: Mapping[str, Any]

    def redacted(self) -> str:
        """Format the request for the log, with secrets redacted."""
        pairs = (f" {n}={'…' if n in SECRET_ARGUMENTS else v!r}" for n, v in self.arguments.items())
        return self.operation + "".join(pairs)


def read_request(line: bytes) -> PrivilegedRequest:
    """Parse a request. Raises Refused unless it is a known operation with exactly its valid
    arguments."""
    if len(line) > REQUEST_BYTES_MAX or not line.endswith(b"\n"):
        raise Refused("malformed", "not one line, or too long")
    try:
        found = json.loads(line)
    except (ValueError, RecursionError) as error:
        raise Refused("malformed", "not valid JSON") from error
    if not isinstance(found, dict):
        raise Refused("malformed", "not a JSON object")
    operation = found.pop("verb", None)
    validators = OPERATIONS.get(operation) if isinstance(operation, str) else None
    if validators is None:
        raise Refused("malformed", "no such verb")
    if found.keys() != validators.keys():
        raise Refused("malformed", f"{operation} takes: {', '.join(validators) or 'nothing'}")
    wrong = [name for name, allowed in validators.items() if not allowed(found[name])]
    if wrong:
        raise Refused("malformed", f"{operation}: invalid value for {', '.join(wrong)}")
    return PrivilegedRequest(str(operation), found)


def encode_line(message: Mapping[str, Any]) -> bytes:
    """Encode a message as one line of JSON."""
    return json.dumps(message, separators=(",", ":")).encode() + b"\n"


def read_response(line: bytes) -> Any:
    """Parse a response and return the operation's result. Raises Refused."""
    try:
        match json.loads(line):
            case {"done": value}:
                return value
            case {"refused": str() as code, "why": str() as why, **more}:
                raise Refused(code, restored(why, more.get("whyCode")))
    except (ValueError, RecursionError) as error:
        raise Refused("failed", "the privileged service's response can't be read") from error
    raise Refused("failed", "the privileged service's response is malformed")
