"""The write locks of one node. They are in memory, and bind only the drives that use this node.

A token is signed with its access key's secret, so that its lock can *return*: the node puts it back
in force after a restart or a timeout. davfs2 needs this, because it renews no lock while it uploads
a long queue, and drops a file whose token is refused.

A token's bytes are the process (3), the flags of the lock (1), a serial number (4) and the MAC (8).

This module does no I/O; the monotonic time is passed as an argument.
"""

from __future__ import annotations

import hmac
import re
import struct
from dataclasses import dataclass
from typing import Final, NamedTuple

from garage_lite.core.limits import MIB
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.store.files.selection import paths_to

LOCK_SECONDS_MAX: Final = 600
LOCKS_BYTES_MAX: Final = 2 * MIB
_ENDED_MAX: Final = 4096
"""Maximum full paths for which the table remembers that a lock has ended."""
SHARED_MAX: Final = 32
"""Maximum locks on one file or folder."""
_LOCK_BYTES: Final = 700
"""The memory that a lock takes, without its full path and its owner."""
_SCHEME: Final = "opaquelocktoken:"
_TOKEN: Final = re.compile(_SCHEME + r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_TOKEN_FIELDS: Final = struct.Struct(">3sBI")
_DEEP_FLAG: Final = 1
_SHARED_FLAG: Final = 2


@dataclass(slots=True, eq=False)
class Lock:
    full_path: bytes
    """The bucket's id in hex and the path, each with a slash after it."""
    key: AccessKey
    is_deep: bool
    """Whether it also covers everything inside its folder."""
    is_shared: bool
    owner: bytes = b""
    """What the client has said about its user, as XML."""
    token: str = ""
    placeholder: bytes | None = None
    """The id of the empty version that it has created, if its name was free."""
    seconds: int = LOCK_SECONDS_MAX
    used_s: float = 0
    requests: int = 0
    """The number of requests that are using it."""

    def seconds_left(self, now_s: float) -> float:
        """Return the time until the lock ends, which runs only while no request uses it."""
        if self.requests > 0:  # An upload can take longer than the timeout.
            return self.seconds
        return self.used_s + self.seconds - now_s

    def is_in_force(self, now_s: float) -> bool:
        return self.seconds_left(now_s) > 0

    def may_coexist_with(self, other: Lock) -> bool:
        """Return whether these are two different shared locks."""
        return self.is_shared and other.is_shared and self.token != other.token

    @property
    def path(self) -> bytes:
        """The path in its bucket, with a final slash even for a file."""
        _bucket, _, path = self.full_path.partition(b"/")
        return path

    @property
    def person(self) -> str:
        """Whose share of the table it takes: that of its account, or else of its access key."""
        return self.key.account or self.key.id

    @property
    def size(self) -> int:
        return _LOCK_BYTES + len(self.full_path) + len(self.owner)


class _TokenFields(NamedTuple):
    """The part of a token before its MAC."""

    process: bytes
    flags: int
    serial: int


def _token(fields: _TokenFields, full_path: bytes, key: AccessKey) -> str:
    """Return a token in the form of a UUID, which is valid only for this full path and key."""
    packed = _TOKEN_FIELDS.pack(*fields)
    mac = hmac.digest(key.secret.encode(), b"lock" + packed + full_path, "sha256")
    text = (packed + mac[:8]).hex()
    return f"{_SCHEME}{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


def _fields_of(token: str) -> _TokenFields:
    packed = bytes.fromhex(token.removeprefix(_SCHEME).replace("-", ""))
    return _TokenFields._make(_TOKEN_FIELDS.unpack_from(packed))


def signed_lock(token: str, full_path: bytes, key: AccessKey) -> Lock | None:
    """Return the lock of a token, if it was issued to this access key and covers this full path.

    The lock need not be in force.
    """
    if not _TOKEN.fullmatch(token):
        return None
    fields = _fields_of(token)
    is_deep = bool(fields.flags & _DEEP_FLAG)
    is_shared = bool(fields.flags & _SHARED_FLAG)
    # A token does not contain its path, and a deep lock may be on any folder above this one.
    candidates = paths_to(full_path) if is_deep else [full_path]
    for candidate in candidates:
        if token == _token(fields, candidate, key):
            return Lock(candidate, key, is_deep=is_deep, is_shared=is_shared, token=token)
    return None


class Locks:
    """The table of locks. `process` is three random bytes, which tell its tokens from others."""

    def __init__(self, process: bytes) -> None:
        self._process = process
        self._serial = 0
        self._by_full_path: dict[bytes, list[Lock]] = {}
        self._by_person: dict[str, dict[Lock, None]] = {}
        """Each person's locks as an ordered set, oldest first."""
        self._size = 0
        self._returning_serial_min: dict[int, int] = {}
        """By the hash of a full path where a lock has ended, the lowest serial that may return."""

    def sign(self, lock: Lock) -> None:
        """Give a new lock its token."""
        self._serial = (self._serial + 1) % 2**32
        flags = 0
        if lock.is_deep:
            flags |= _DEEP_FLAG
        if lock.is_shared:
            flags |= _SHARED_FLAG
        fields = _TokenFields(self._process, flags, self._serial)
        lock.token = _token(fields, lock.full_path, lock.key)

    def _serial_of(self, lock: Lock) -> int:
        """Return a lock's position in the order of issue. Those of other processes come first."""
        fields = _fields_of(lock.token)
        return fields.serial if fields.process == self._process else 0

    def may_return(self, lock: Lock, now_s: float) -> bool:
        """Return whether a lock is out of force, and nobody is known to have locked its path."""
        if self._serial_of(lock) < self._returning_serial_min.get(hash(lock.full_path), 0):
            return False
        # A token does not say whether its lock is on a folder, so locks inside it count too.
        return self.is_free_for(lock, now_s, is_folder=True)

    def covering(self, full_path: bytes, now_s: float, *, below: bool = False) -> list[Lock]:
        """Return the locks that apply to a full path, and with `below` those on anything in it."""
        locks = []
        for outer_path in paths_to(full_path):
            there = self._by_full_path.get(outer_path, ())
            locks += [lock for lock in there if lock.is_deep or lock.full_path == full_path]
        if below:
            locks += self._inside(full_path)
        return [lock for lock in locks if lock.is_in_force(now_s)]

    def _inside(self, folder: bytes) -> list[Lock]:
        """Return the locks on anything inside a folder. This scans the whole table."""
        inside = []
        for full_path, locks in self._by_full_path.items():
            if full_path.startswith(folder) and full_path != folder:
                inside += locks
        return inside

    def is_free_for(self, lock: Lock, now_s: float, *, is_folder: bool) -> bool:
        """Return whether the locks in force allow this one to be added."""
        others = self.covering(lock.full_path, now_s, below=is_folder and lock.is_deep)
        if len(others) >= SHARED_MAX:
            return False
        return all(lock.may_coexist_with(other) for other in others)

    def add(self, lock: Lock, now_s: float) -> None:
        """Put a lock in force. If the table is full, whoever has most locks loses the oldest."""
        for earlier in list(self._by_full_path.get(lock.full_path, ())):
            if not earlier.is_in_force(now_s):
                self.remove(earlier)
        while self._size + lock.size > LOCKS_BYTES_MAX:
            most_locks = max(self._by_person.values(), key=len)
            oldest = next(iter(most_locks))
            self.remove(oldest)
        lock.used_s = now_s
        self._by_full_path.setdefault(lock.full_path, []).append(lock)
        self._by_person.setdefault(lock.person, {})[lock] = None
        self._size += lock.size

    def remove(self, lock: Lock) -> None:
        """Take a lock out of the table, if it is there. It may still return."""
        locks = self._by_full_path.get(lock.full_path, [])
        if lock not in locks:
            return
        locks.remove(lock)
        if not locks:
            del self._by_full_path[lock.full_path]
        del self._by_person[lock.person][lock]
        self._size -= lock.size

    def end(self, lock: Lock, *, may_return: bool = False) -> None:
        """Remove a lock that its client has given up. `may_return` applies to this lock alone.

        No earlier lock on its full path may return, because this client may have changed the file.
        """
        self.remove(lock)
        serial = self._serial_of(lock)
        serials = self._returning_serial_min
        serials.pop(hash(lock.full_path), None)  # This makes it the newest in the order.
        serials[hash(lock.full_path)] = serial if may_return else serial + 1
        if len(serials) > _ENDED_MAX:
            oldest = next(iter(serials))
            del serials[oldest]
