"""Login sessions of the console. A session token is 32 random bytes, and only its hash is stored.

A session ends after 12 hours without use and after 30 days at the latest. On a device that the user
asked to remember, these limits are 30 days and a year. It also ends when it is revoked, when the
password changes, or when another session adds a second factor.

A machine without a battery starts with a time in the past. While the clock is behind a remembered
session's last use, or was not set then, the time for which the node has run takes its place.

This module does no I/O; the time is passed as an argument.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from hashlib import blake2b
from typing import Any, Final

from garage_lite.core.records import pack, stored

TOKEN_BYTES: Final = 32
DAY_SECONDS: Final = 86_400
IDLE_SECONDS_MAX: Final = 12 * 3600
AGE_SECONDS_MAX: Final = 30 * DAY_SECONDS
REMEMBERED_IDLE_SECONDS_MAX: Final = 30 * DAY_SECONDS
REMEMBERED_AGE_SECONDS_MAX: Final = 365 * DAY_SECONDS
SESSIONS_MAX: Final = 50
"""Beyond this number, a new session evicts another one of its account."""
NAMED_SESSIONS_MAX: Final = 500
"""Beyond this number for all named accounts together, the account with the most loses one."""
AGENT_LENGTH_MAX: Final = 200
_SEEN_SECONDS: Final = 60
"""Resolution of a session's last-used time."""
_CLOCK_SET_S: Final = 1_672_531_200
"""The start of 2023. An earlier time is from a clock that was never set."""


@stored(transient="is_remembered seen_uptime_s")
@dataclass(frozen=True, slots=True)
class LoginSession:
    """One logged-in browser."""

    digest: str
    """The hash of the session token."""
    since_s: int
    seen_s: int
    address: str
    """The client's address at the login."""
    agent: str
    """The browser's User-Agent header."""
    account: str = ""
    """The id of a named account. Empty for the node's own administrator."""
    stamp: int = 0
    """That account's `login_stamp` at the login."""
    is_remembered: bool = False
    seen_uptime_s: int = 0
    """How long the console had been running at the last use. Zero if that was before its start."""

    @property
    def id(self) -> str:
        """An identifier for session lists. It cannot be used to log in."""
        return self.digest[:16]

    def idle_s(self, now_s: int, uptime_s: int) -> int:
        """Return the time since the last use, which is never less than the running time."""
        by_clock = now_s - self.seen_s if self.seen_s >= _CLOCK_SET_S else 0
        return max(by_clock, uptime_s - self.seen_uptime_s)

    def is_valid(self, now_s: int, uptime_s: int) -> bool:
        age_s = now_s - self.since_s
        if not self.is_remembered:
            return now_s - self.seen_s <= IDLE_SECONDS_MAX and abs(age_s) <= AGE_SECONDS_MAX
        is_young = age_s <= REMEMBERED_AGE_SECONDS_MAX or self.since_s < _CLOCK_SET_S
        return is_young and self.idle_s(now_s, uptime_s) <= REMEMBERED_IDLE_SECONDS_MAX

    def used(self, now_s: int, uptime_s: int) -> LoginSession:
        """Return the session after a use. A clock that is behind moves none of its times back."""
        if max(now_s - self.seen_s, uptime_s - self.seen_uptime_s) < _SEEN_SECONDS:
            return self
        is_undated = self.is_remembered and self.since_s < _CLOCK_SET_S <= now_s
        since_s, seen_s = now_s if is_undated else self.since_s, max(now_s, self.seen_s)
        return replace(self, since_s=since_s, seen_s=seen_s, seen_uptime_s=uptime_s)


class Sessions:
    """The sessions of one node. `uptime_s` is the time for which its console has been running."""

    def __init__(self, sessions: Iterable[LoginSession] = ()) -> None:
        self._sessions = {session.digest: session for session in sessions}
        self.needs_saving = False
        """Set by the first use of a remembered session on each day. Other uses are not worth a
        write."""

    def begin(
        self,
        token: bytes,
        now_s: int,
        address: str,
        agent: str,
        account: str = "",
        stamp: int = 0,
        *,
        is_remembered: bool = False,
        uptime_s: int = 0,
    ) -> LoginSession:
        """Create a session for a new `token`."""
        agent = re.sub("[^ -~]", "?", agent[:AGENT_LENGTH_MAX])  # JSON would make these 12 bytes.
        session = LoginSession(
            _digest(token), now_s, now_s, address, agent, account, stamp, is_remembered, uptime_s
        )
        own = [each for each in self._sessions.values() if each.account == account]
        named = [each for each in self._sessions.values() if each.account]
        if len(own) >= SESSIONS_MAX:
            self._evict(own, session)
        elif account and len(named) >= NAMED_SESSIONS_MAX:
            self._evict(named, session)
        self._sessions[session.digest] = session
        return session

    def _evict(self, candidates: list[LoginSession], new: LoginSession) -> None:
        """Remove an expired session, or else one of the account that has most. Remembered devices
        go last, and the least recently used first."""
        counts = Counter(each.account for each in (*candidates, new))

        def worth(each: LoginSession) -> tuple[int, ...]:
            is_valid = each.is_valid(new.seen_s, new.seen_uptime_s)
            is_other = each.account != new.account
            return is_valid, -counts[each.account], is_other, each.is_remembered, each.seen_s

        del self._sessions[min(candidates, key=worth).digest]

    def find(self, cookie: str, now_s: int, uptime_s: int = 0) -> LoginSession | None:
        """Return the valid session whose token is in `cookie`, and mark it as used."""
        try:
            before = self._sessions.get(_digest(bytes.fromhex(cookie)))
        except ValueError:
            return None
        if before is None or not before.is_valid(now_s, uptime_s):
            return None
        session = self._sessions[before.digest] = before.used(now_s, uptime_s)
        if session.is_remembered and session.seen_s // DAY_SECONDS != before.seen_s // DAY_SECONDS:
            self.needs_saving = True
        return session

    def end(self, is_ended: Callable[[LoginSession], bool]) -> bool:
        """End the sessions that match, and return whether there was one."""
        found = [each.digest for each in self._sessions.values() if is_ended(each)]
        for digest in found:
            del self._sessions[digest]
        return bool(found)

    def end_all(self, *, keep: str = "") -> None:
        """End the sessions of the node's own administrator, except the one with the id `keep`."""
        self.end(lambda each: not each.account and each.id != keep)

    def set_stamp(self, session: LoginSession, stamp: int) -> None:
        """Replace the stamp of a session, unless it has been ended."""
        if (found := self._sessions.get(session.digest)) is not None:
            self._sessions[session.digest] = replace(found, stamp=stamp)

    def active(self, now_s: int, uptime_s: int) -> list[LoginSession]:
        """Return the valid sessions, most recently used first."""
        alive = [each for each in self._sessions.values() if each.is_valid(now_s, uptime_s)]
        return sorted(alive, key=lambda each: each.idle_s(now_s, uptime_s))

    def as_json(self, *, named: bool = False) -> list[dict[str, Any]]:
        """Return the sessions of the named accounts, or the others, in their stored form."""
        return [pack(each) for each in self._sessions.values() if bool(each.account) == named]

    def remembered_ids(self) -> list[str]:
        return [each.id for each in self._sessions.values() if each.is_remembered]


def _digest(token: bytes) -> str:
    return blake2b(token, digest_size=32).hexdigest()
