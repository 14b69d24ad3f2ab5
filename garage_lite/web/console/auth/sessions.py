"""Who is logged in to the console: tokens of 32 random bytes, of which only hashes are kept.

A session ends when it is not used for half a day, after 30 days in any case, when it is revoked,
and when the password changes. Pure: time comes in as an argument.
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
"""One more ends the one that was not used for longest."""
AGENT_LENGTH_MAX: Final = 200
_SEEN_SECONDS: Final = 60
"""Finer than this nobody needs to know when a session was last used."""


@dataclass(frozen=True, slots=True)
class Session:
    """One browser that is logged in."""

    digest: str
    """Of its token."""
    since_s: int
    seen_s: int
    address: str
    agent: str
    """What the browser says it is."""

    @property
    def id(self) -> str:
        """Names it in lists; opens nothing."""
        return self.digest[:16]

    def lives(self, now_s: int) -> bool:
        return (
            now_s - self.seen_s <= IDLE_SECONDS_MAX and abs(now_s - self.since_s) <= AGE_SECONDS_MAX
        )


class Sessions:
    """Those of one node."""

    def __init__(self, sessions: Iterable[Session] = ()) -> None:
        self._sessions = {session.digest: session for session in sessions}

    def begin(self, token: bytes, now_s: int, address: str, agent: str) -> Session:
        """A new one for a fresh `token`."""
        session = Session(_digest(token), now_s, now_s, address, agent[:AGENT_LENGTH_MAX])
        self._sessions[session.digest] = session
        if len(self._sessions) > SESSIONS_MAX:
            oldest = min(self._sessions.values(), key=lambda each: each.seen_s)
            del self._sessions[oldest.digest]
        return session

    def find(self, cookie: str, now_s: int) -> Session | None:
        """The living session whose token is in a `cookie`; it counts as used now."""
        try:
            session = self._sessions.get(_digest(bytes.fromhex(cookie)))
        except ValueError:
            return None
        if session is None or not session.lives(now_s):
            return None
        if now_s - session.seen_s >= _SEEN_SECONDS:
            session = replace(session, seen_s=now_s)
            self._sessions[session.digest] = session
        return session

    def end(self, id: str) -> bool:
        """Whether there was one."""
        found = [digest for digest in self._sessions if digest[:16] == id]
        for digest in found:
            del self._sessions[digest]
        return bool(found)

    def end_all(self) -> None:
        self._sessions.clear()

    def living(self, now_s: int) -> list[Session]:
        """The last used first."""
        alive = [session for session in self._sessions.values() if session.lives(now_s)]
        return sorted(alive, key=lambda each: -each.seen_s)

    def as_json(self) -> list[dict[str, Any]]:
        return [asdict(session) for session in self._sessions.values()]


def _digest(token: bytes) -> str:
    return blake2b(token, digest_size=32).hexdigest()
