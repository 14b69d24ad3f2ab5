"""The calls on a link between friends. Either side may be hostile. No I/O.

    friend/hello    Hello -> Hello                       sent by the side that dialled
    friend/status   nil -> Status
    friend/read     name, selector, offset, length -> nil, or [version, size] and a stream
    friend/write    name, size, and a stream -> nil
    friend/remove   name -> nil
    friend/list     prefix, after, selector -> [[name, size], ...], empty at the end
    friend/history  name, time -> [[version, size or nil if removed], ...], newest first
    friend/damaged  nil -> [name, ...] of files that the host knows to be damaged

A selector is nil for the current version of a file, a version id, or a time. A time selects the
first version of a file if it was written before then, even if it was replaced or removed since.
Times are in microseconds on the host's clock. Unknown trailing fields are ignored.
"""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

from garage_lite.core.limits import BLOCK_BYTES_MAX, MIB
from garage_lite.core.model.rowkeys import timestamp_from_text
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.services.friends.codes import read_addresses

HELLO: Final = "friend/hello"
STATUS: Final = "friend/status"
READ: Final = "friend/read"
WRITE: Final = "friend/write"
REMOVE: Final = "friend/remove"
LIST: Final = "friend/list"
HISTORY: Final = "friend/history"
DAMAGED: Final = "friend/damaged"
"""Version 0.2.0 does not know this call."""

EXPIRED: Final = "InvitationExpired"
USED: Final = "InvitationUsed"
NO_SPACE: Final = "NoSpaceOffered"

CALLS_MAX: Final = 8
"""Calls that one link serves at once."""
WRITES_MAX: Final = 2
"""Files that one guest writes at once."""
READ_BYTES_MAX: Final = MIB
"""It fits in a stream's window, so a host never waits for a guest that has stopped reading."""
FILE_BYTES_MAX: Final = BLOCK_BYTES_MAX + 16 * MIB
PAGE_FILES: Final = 500
STALL_SECONDS: Final = 180.0
VAULT_DAYS: Final = 30
LATEST_US: Final = 2**62
_NAME: Final = re.compile(r"[\w-][\w.-]{0,99}(/[\w-][\w.-]{0,99}){0,3}", re.ASCII)

Selector = str | int | None


class Hello(NamedTuple):
    addresses: tuple[TcpAddress, ...] = ()
    is_node: bool = False
    """False for a recovery, which says nothing about the friendship."""
    offers_space: bool = False
    ciphers: Any = None

    def to_wire(self) -> list[Any]:
        return [[*map(str, self.addresses)], *self[1:]]


class Status(NamedTuple):
    space: int | None
    """None if the host has removed the quota."""
    used: int
    last_run_ms: int | None


class Version(NamedTuple):
    id: str
    size: int | None
    """None if the file was removed."""
    time_us: int


def is_name(name: Any) -> bool:
    return isinstance(name, str) and _NAME.fullmatch(name) is not None


def _is_number(value: Any, most: int = LATEST_US) -> bool:
    return type(value) is int and 0 <= value <= most


def _is_selector(value: Any) -> bool:
    if isinstance(value, str):
        return timestamp_from_text(value) is not None
    return value is None or _is_number(value)


def _invalid(what: str) -> WireDamaged:
    return WireDamaged(f"{what} can't be read")


def read_hello(payload: Any) -> Hello:
    """Raises WireDamaged, as do the other functions that read a message."""
    match payload:
        case [addresses, bool() as is_node, bool() as offers_space, ciphers, *_]:
            return Hello(read_addresses(addresses), is_node, offers_space, ciphers)
    raise _invalid("a hello")


def read_request(payload: Any) -> tuple[str, Selector, int, int]:
    match payload:
        case [name, selector, offset, length, *_] if (
            is_name(name)
            and _is_selector(selector)
            and _is_number(offset)
            and _is_number(length, READ_BYTES_MAX)
        ):
            return name, selector, offset, length
    raise _invalid("a request to read")


def write_request(payload: Any) -> tuple[str, int]:
    match payload:
        case [name, size, *_] if is_name(name) and _is_number(size, FILE_BYTES_MAX):
            return name, size
    raise _invalid("a request to write")


def remove_request(payload: Any) -> str:
    match payload:
        case [str() as name, *_] if is_name(name):
            return name
    raise _invalid("a request to remove")


def list_request(payload: Any) -> tuple[str, str, int | None]:
    match payload:
        case [str() as prefix, str() as after, before_us, *_] if (
            (not prefix or is_name(prefix.removesuffix("/")))
            and (not after or is_name(after))
            and (before_us is None or _is_number(before_us))
        ):
            return prefix, after, before_us
    raise _invalid("a request to list")


def history_request(payload: Any) -> tuple[str, int]:
    match payload:
        case [name, before_us, *_] if is_name(name) and _is_number(before_us):
            return name, before_us
    raise _invalid("a request for a history")


def read_status(payload: Any) -> Status:
    match payload:
        case [space, used, last_ms, *_] if _is_number(used) and all(
            each is None or _is_number(each, 2**63) for each in (space, last_ms)
        ):
            return Status(space, used, last_ms)
    raise _invalid("a status")


def read_version(payload: Any) -> Version:
    match payload:
        case [str() as text, size, *_] if size is None or _is_number(size):
            if (stamp := timestamp_from_text(text)) and _is_number(stamp.clock):
                return Version(text, size, stamp.clock)
    raise _invalid("a version")


def read_history(payload: Any) -> list[Version]:
    if not isinstance(payload, list) or len(payload) > PAGE_FILES:
        raise _invalid("a history")
    return [read_version(each) for each in payload]


def read_names(payload: Any) -> list[str]:
    if not isinstance(payload, list) or len(payload) > PAGE_FILES or not all(map(is_name, payload)):
        raise _invalid("a list of names")
    return payload


def read_files(payload: Any, prefix: str, after: str) -> list[tuple[str, int]]:
    if not isinstance(payload, list) or len(payload) > PAGE_FILES:
        raise _invalid("a list of files")
    files = []
    for each in payload:
        match each:
            case [name, size, *_] if (
                is_name(name) and name > after and name.startswith(prefix) and _is_number(size)
            ):
                files.append((name, size))
                after = name
            case _:
                raise _invalid("a list of files")
    return files
