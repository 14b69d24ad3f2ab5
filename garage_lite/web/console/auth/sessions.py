"""Login sessions of the console. A session token is 32 random bytes, and only its hash is stored.

A session ends after 12 hours without use, after 30 days at the latest, when it is revoked, when the
password changes, or when another session adds a second factor. This module does no I/O; the time is
passed as an argument.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass, replace
from hashlib import blake2b
from typing import Any, Final

TOKEN_BYTES: Final = 32
IDLE_SECONDS_MAX: Final = 12 * 3600
AGE_SECONDS_MAX: Final = 30 * 86_400
SESSIONS_MAX: Final = 50
"""Beyond this number, a new session evicts its account's least recently used one."""
NAMED_SESSIONS_MAX: Final = 500
"""The same for all named accounts together."""
AGENT_LENGTH_MAX: Final = 200
_SEEN_SECONDS: Final = 60
"""Resolution of a session's last-used time."""


@dataclass(frozen=True, slots=True)
class LoginSession:
    """One logged-in browser."""

    digest: str
    """The hash of the session token."""
    since_s: int
    seen_s: int
    address: str
    agent: str
    """The browser's User-Agent header."""
    account: str = ""
    """The id of a named account. Empty for the node's own administrator."""
    stamp: int = 0
    """That account's `login_stamp` at the login."""

    @property
    def id(self) -> str:
        """An identifier for session lists. It cannot be used to log in."""
        return self.digest[:16]

    def is_valid(self, now_s: int) -> bool:
        return (
            now_s - self.seen_s <= IDLE_SECONDS_MAX and abs(now_s - self.since_s) <= AGE_SECONDS_MAX
        )


class Sessions:
    """The sessions of one node."""

    def __init__(self, sessions: Iterable[LoginSession] = ()) -> None:
        self._sessions = {session.digest: session for session in sessions}

    def begin(
        self, token: bytes, now_s: int, address: str, agent: str, account: str = "", stamp: int = 0
    ) -> LoginSession:
        """Create a session for a new `token`."""
        session = LoginSession(
            _digest(token), now_s, now_s, address, agent[:AGENT_LENGTH_MAX], account, stamp
        )
        self._sessions[session.digest] = session
        self._evict([s for s in self._sessions.values() if s.account == account], SESSIONS_MAX)
        self._evict([s for s in self._sessions.values() if s.account], NAMED_SESSIONS_MAX)
        return session

    def _evict(self, sessions: list[LoginSession], limit: int) -> None:
        if len(sessions) > limit:
            del self._sessions[min(sessions, key=lambda each: each.seen_s).digest]

    def find(self, cookie: str, now_s: int) -> LoginSession | None:
        """Return the valid session whose token is in `cookie`, and mark it as used."""
        try:
            session = self._sessions.get(_digest(bytes.fromhex(cookie)))
        except ValueError:
            return None
        if session is None or not session.is_valid(now_s):
            return None
        if now_s - session.seen_s >= _SEEN_SECONDS:
            session = replace(session, seen_s=now_s)
            self._sessions[session.digest] = session
        return session

    def end(self, id: str) -> bool:
        """End a session and return whether it existed."""
        found = [digest for digest in self._sessions if digest[:16] == id]
        for digest in found:
            del self._sessions[digest]
        return bool(found)

    def end_all(self, *, keep: str = "") -> None:
        """End the sessions of the node's own administrator, except the one with the id `keep`."""
        self._sessions = {d: s for d, s in self._sessions.items() if s.account or s.id == keep}

    def set_stamp(self, session: LoginSession, stamp: int) -> None:
        """Replace the stamp of a session, unless it has been ended."""
        if (found := self._sessions.get(session.digest)) is not None:
            self._sessions[session.digest] = replace(found, stamp=stamp)

    def active(self, now_s: int) -> list[LoginSession]:
        """Return the valid sessions, most recently used first."""
        alive = [session for session in self._sessions.values() if session.is_valid(now_s)]
        return sorted(alive, key=lambda each: -each.seen_s)

    def as_json(self, *, named: bool = False) -> list[dict[str, Any]]:
        """Return the sessions of the named accounts, or the others as every release reads them."""
        found = [asdict(each) for each in self._sessions.values() if bool(each.account) == named]
        for each in () if named else found:
            del each["account"], each["stamp"]
        return found


def _digest(token: bytes) -> str:
    return blake2b(token, digest_size=32).hexdigest()
