"""What a node may ask of the caretaker: a few fixed verbs, each with strictly checked arguments.

One connection, one request, one answer. Each is one line of JSON:

    {"verb": "format_disk", "disk": "sda-1f0c77aa90b35d21", "confirmation": "sda"}
    {"done": {"path": "/srv/disk-5b1e0c44"}}    or    {"refused": "in_use", "why": "..."}

No argument is ever a path, an option or a command: what matches no rule here gets no further.
Pure.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import NodeError
from garage_lite.core.limits import KIB

SOCKET: Final = "/run/garage-lite-caretaker.socket"
REQUEST_BYTES_MAX: Final = 4 * KIB
ANSWER_BYTES_MAX: Final = 256 * KIB


class Refused(NodeError):
    """The caretaker did not do what it was asked for."""

    def __init__(self, code: str, why: str = "") -> None:
        """`code`: one word that the console has a text for; `why`: for the log."""
        super().__init__(why or code)
        self.code = code


Rule = Callable[[object], bool]


def _text(pattern: str) -> Rule:
    whole = re.compile(pattern)
    return lambda value: isinstance(value, str) and whole.fullmatch(value) is not None


def _is_time(value: object) -> bool:
    """Seconds since 1970 that could be now."""
    return type(value) is int and _NOW_MIN <= value < _NOW_MAX


def _is_network(value: object) -> bool:
    """A Wi-Fi's name: any characters that are seen."""
    return isinstance(value, str) and value.isprintable() and 0 < len(value.encode()) <= 32


_NOW_MIN: Final = 1_767_225_600
"""The first second of 2026."""
_NOW_MAX: Final = 4_102_444_800
"""The first second of 2100."""
_DISK: Final = _text(r"[a-z0-9]{3,16}-[0-9a-f]{16}")
VERBS: Final[Mapping[str, Mapping[str, Rule]]] = {
    "list_disks": {},
    "format_disk": {
        "disk": _DISK,
        "confirmation": _text(r"[a-z0-9]{0,16}"),
    },
    "mount_disk": {"disk": _DISK},
    "ask_clock": {},
    "set_clock": {"seconds": _is_time},
    "ask_wifi": {},
    "join_wifi": {
        "network": _is_network,
        "passphrase": _text(r"|[ -~]{8,63}"),
        "country": _text(r"|[A-Z]{2}"),
    },
    "install_update": {},
    "restart_box": {},
    "switch_off": {},
}
"""By verb its arguments, all of which must be given, and what each may be."""
SECRET: Final = frozenset({"passphrase"})
"""Arguments that no log shows."""


class Disk(NamedTuple):
    """A whole disk, as `list_disks` tells it."""

    id: str
    """Its name and a fingerprint of what it calls itself and of what is on it: names change when
    disks are plugged."""
    name: str
    """Below /dev, such as sda."""
    model: str
    size: int
    kind: str
    """"disk", "usb" or "sd" (a memory card)."""
    state: str
    """"in_use" (mounted, or part of something), "empty", "ours" (a file system that `format_disk`
    has made), "full" (with anything else on it)."""
    holds: str
    """What that seems to be, such as `ntfs "Photos"`; "" if it can't be told."""
    health: str
    """Its own judgement: "good", "worn", "failing"; "" if it gives none."""
    celsius: int | None


class Request(NamedTuple):
    verb: str
    arguments: Mapping[str, Any]

    def shown(self) -> str:
        """For the log."""
        told = (f" {n}={'…' if n in SECRET else v!r}" for n, v in self.arguments.items())
        return self.verb + "".join(told)


def read_request(line: bytes) -> Request:
    """Raises Refused for all that is not exactly a verb with its arguments."""
    if len(line) > REQUEST_BYTES_MAX or not line.endswith(b"\n"):
        raise Refused("malformed", "not one line, or too long")
    try:
        found = json.loads(line)
    except (ValueError, RecursionError) as error:
        raise Refused("malformed", "no valid JSON") from error
    if not isinstance(found, dict):
        raise Refused("malformed", "no JSON object")
    verb = found.pop("verb", None)
    rules = VERBS.get(verb) if isinstance(verb, str) else None
    if rules is None:
        raise Refused("malformed", "no such verb")
    if found.keys() != rules.keys():
        raise Refused("malformed", f"{verb} takes: {', '.join(rules) or 'nothing'}")
    wrong = [name for name, allowed in rules.items() if not allowed(found[name])]
    if wrong:
        raise Refused("malformed", f"{verb}: {', '.join(wrong)} can't be that")
    return Request(str(verb), found)


def written(message: Mapping[str, Any]) -> bytes:
    """One line."""
    return json.dumps(message, separators=(",", ":")).encode() + b"\n"


def read_answer(line: bytes) -> Any:
    """What was done gave. Raises Refused."""
    try:
        match json.loads(line):
            case {"done": value}:
                return value
            case {"refused": str() as code, "why": str() as why}:
                raise Refused(code, why)
    except (ValueError, RecursionError) as error:
        raise Refused("failed", "the caretaker's answer can't be read") from error
    raise Refused("failed", "the caretaker's answer makes no sense")
