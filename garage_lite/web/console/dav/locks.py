"""The write locks of one node. They are in memory, and bind only the drives that use this node.

A token is signed with its key's secret, so that a node can honour it after a restart or a timeout.
davfs2 renews no lock while it uploads a long queue, and drops a file whose token is refused.

A token's bytes are the process (3), the kind of lock (1), a serial number (4) and the MAC (8).

This module does no I/O; the monotonic time is passed as an argument.
"""

from __future__ import annotations

import hmac
import re
from dataclasses import dataclass
from typing import Final

from garage_lite.core.limits import MIB
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.store.files.selection import paths_to

LOCK_SECONDS_MAX: Final = 600
LOCKS_BYTES_MAX: Final = 2 * MIB
_ENDED_MAX: Final = 4096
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
        self._of_person: dict[str, dict[Lock, None]] = {}
        self._size = 0
        self._ended: dict[int, int] = {}
        """By the hash of a place, the highest serial number of the locks that can't return."""

    def sign(self, lock: Lock) -> None:
        self._serial = (self._serial + 1) % 2**32
        kind = lock.is_deep + 2 * lock.is_shared
        start = self._process + kind.to_bytes() + self._serial.to_bytes(4)
        lock.token = _token(start, lock.place, lock.key)

    def _serial_of(self, lock: Lock) -> int:
        start = _start_of(lock.token)
        return int.from_bytes(start[4:]) if start.startswith(self._process) else 0

    def may_return(self, lock: Lock, now_s: float) -> bool:
        """Return whether a lock is out of force, and nobody is known to have locked its place."""
        is_latest = self._serial_of(lock) > self._ended.get(hash(lock.place), -1)
        return is_latest and self.is_free_for(lock, now_s, is_folder=True)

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
        """If the table is full, the person who has most locks loses the oldest ones."""
        for each in [one for one in self._at.get(lock.place, ()) if one.seconds_left(now_s) <= 0]:
            self.remove(each)
        while self._size + lock.size > LOCKS_BYTES_MAX:
            most = max(self._of_person.values(), key=len)
            self.remove(next(iter(most)))
        lock.used_s = now_s
        self._at.setdefault(lock.place, []).append(lock)
        self._of_person.setdefault(lock.person, {})[lock] = None
        self._size += lock.size

    def remove(self, lock: Lock) -> None:
        if lock in (locks := self._at.get(lock.place, [])):
            locks.remove(lock)
            del self._of_person[lock.person][lock]
            self._size -= lock.size
            if not locks:
                del self._at[lock.place]

    def end(self, lock: Lock, *, may_return: bool = False) -> None:
        """Remove a lock that its client has given up. No earlier one on its place comes back."""
        self.remove(lock)
        self._ended.pop(hash(lock.place), None)
        self._ended[hash(lock.place)] = self._serial_of(lock) - may_return
        if len(self._ended) > _ENDED_MAX:
            del self._ended[next(iter(self._ended))]
