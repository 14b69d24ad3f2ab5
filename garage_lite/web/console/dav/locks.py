"""The write locks of one node. They are in memory, and bind only the drives that use this node.

A token is signed with its key's secret, so that a node can honour it after a restart. Its 16 bytes
are the process (3), the kind of lock (1), a serial number (4) and the signature (8).

This module does no I/O; the monotonic time is passed as an argument.
"""

from __future__ import annotations

import hmac
import re
from collections import Counter
from dataclasses import dataclass
from typing import Final

from garage_lite.core.limits import MIB
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.store.files.selection import paths_to
from garage_lite.web.console.dav.errors import DavError

LOCK_SECONDS_MAX: Final = 600
LOCKS_BYTES_MAX: Final = 6 * MIB
"""One person may use half. davfs2 holds a lock on each file that it has yet to upload."""
SHARED_MAX: Final = 32
"""Maximum locks on one file or folder."""
_LOCK_BYTES: Final = 700
_SCHEME: Final = "opaquelocktoken:"
_TOKEN: Final = re.compile(_SCHEME + r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(slots=True, eq=False)
class Lock:
    place: bytes
    """The bucket's id in hex and the path, each with a slash after it."""
    key: AccessKey
    is_deep: bool
    is_shared: bool
    owner: bytes = b""
    """What the client has said about its user, as XML."""
    token: str = ""
    placeholder: bytes = b""
    """The id of the empty version that it has created, if its name was free."""
    seconds: int = LOCK_SECONDS_MAX
    used_s: float = 0
    requests: int = 0
    """The requests that are using it. An upload can take longer than the timeout."""

    def seconds_left(self, now_s: float) -> float:
        return self.seconds if self.requests else self.used_s + self.seconds - now_s

    @property
    def person(self) -> str:
        return self.key.account or self.key.id

    @property
    def size(self) -> int:
        return _LOCK_BYTES + len(self.place) + len(self.owner)


def _token(start: bytes, place: bytes, key: AccessKey) -> str:
    text = (start + hmac.digest(key.secret.encode(), b"lock" + start + place, "sha256")[:8]).hex()
    return f"{_SCHEME}{text[:8]}-{text[8:12]}-{text[12:16]}-{text[16:20]}-{text[20:]}"


def _start_of(token: str) -> bytes:
    return bytes.fromhex(token.removeprefix(_SCHEME).replace("-", ""))[:8]


def signed_lock(token: str, place: bytes, key: AccessKey) -> Lock | None:
    """Return the lock that a token stands for, if the key was given it for this place."""
    if not _TOKEN.fullmatch(token):
        return None
    start = _start_of(token)
    is_deep, is_shared = bool(start[3] & 1), bool(start[3] & 2)
    for each in paths_to(place) if is_deep else [place]:
        if token == _token(start, each, key):
            return Lock(each, key, is_deep, is_shared, token=token)
    return None


class Locks:
    def __init__(self, process: bytes) -> None:
        """`process` is three random bytes."""
        self._process, self._serial = process, 0
        self._at: dict[bytes, list[Lock]] = {}
        self._sizes = Counter[str]()
        self._sweep_s = 0.0

    def sign(self, lock: Lock) -> None:
        self._serial = (self._serial + 1) % 2**32
        kind = lock.is_deep + 2 * lock.is_shared
        start = self._process + kind.to_bytes() + self._serial.to_bytes(4)
        lock.token = _token(start, lock.place, lock.key)

    def is_inherited(self, lock: Lock) -> bool:
        """Return whether another process has granted it, so that this one can't have ended it."""
        return not _start_of(lock.token).startswith(self._process)

    def covering(self, place: bytes, now_s: float, *, below: bool = False) -> list[Lock]:
        """Return the locks that apply to a place, and with `below` those on anything in it."""
        above = (lock for each in paths_to(place) for lock in self._at.get(each, ()))
        found = [lock for lock in above if lock.is_deep or lock.place == place]
        for each, locks in self._at.items() if below else ():
            found += locks if each.startswith(place) and each != place else ()
        return [lock for lock in found if lock.seconds_left(now_s) > 0]

    def is_free_for(self, lock: Lock, now_s: float, *, is_folder: bool) -> bool:
        others = self.covering(lock.place, now_s, below=is_folder and lock.is_deep)
        return len(others) < SHARED_MAX and all(
            lock.is_shared and each.is_shared and each.token != lock.token for each in others
        )

    def add(self, lock: Lock, now_s: float) -> None:
        """Raises DavError if the table is full."""
        if now_s >= self._sweep_s:
            self._sweep_s = now_s + 1
            for each in [one for locks in self._at.values() for one in locks]:
                if each.seconds_left(now_s) <= 0:
                    self.remove(each)
        if max(2 * self._sizes[lock.person], self._sizes.total()) >= LOCKS_BYTES_MAX:
            raise DavError(503, "Too many files are locked. Close some, or wait ten minutes.")
        lock.used_s = now_s
        self._at.setdefault(lock.place, []).append(lock)
        self._sizes[lock.person] += lock.size

    def remove(self, lock: Lock) -> None:
        if lock in (locks := self._at.get(lock.place, [])):
            locks.remove(lock)
            self._sizes -= Counter({lock.person: lock.size})
            if not locks:
                del self._at[lock.place]
