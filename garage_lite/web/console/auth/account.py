"""A node's own administrator, and the sessions of everyone who is logged in on this node.

    console.json   mode 0600: {"password": "$argon2id$...", "sessions": [...], "secondFactor",
                   "remembered": [the ids of the remembered sessions in both files]}
    sessions.json  mode 0600: the sessions of named accounts
    setup-code     mode 0600: the code needed to set a password; exists while there is none
    reset-admin    written by `garage-lite reset-admin`: a new code; invalidates the password

Every change is durable before the response is sent.
"""

from __future__ import annotations

import asyncio
import errno
import hmac
import json
import logging
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from garage_lite.console_files import ACCOUNT_NAME, CODE_NAME
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.errors import DataDirError
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.records import unpack
from garage_lite.core.store.password_hash import PasswordHasher
from garage_lite.core.tasks import TaskSet
from garage_lite.core.text.message import said
from garage_lite.web.console.auth.second_factor import SecondFactor, after_use
from garage_lite.web.console.auth.sessions import TOKEN_BYTES, LoginSession, Sessions
from garage_lite.web.console.auth.setup_code import new_code, normalize_code

log = logging.getLogger(__name__)

SESSIONS_NAME: Final = "sessions.json"
RESET_NAME: Final = "reset-admin"
PASSWORD_PASSES: Final = 6
_FILE_BYTES_MAX: Final = 64 * KIB
SESSION_WRITE_SECONDS: Final = 2.0
"""How long a login waits for its session to be durable."""
_SESSION_WRITES_MAX: Final = 64
_RETRY_SECONDS: Final = 60


class NodeAccount:
    """The administrator whose password was set with this node's setup code."""

    def __init__(
        self,
        files: Files,
        directory: str,
        clock: Clock,
        entropy: Entropy,
        hashing: Callable[[], PasswordHasher],
    ) -> None:
        """Load the account file if it exists. Raises DataDirError."""
        self.directory = directory
        self._files, self._clock, self._entropy, self._hashing = files, clock, entropy, hashing
        self._writing = asyncio.Lock()
        self._session_writes = TaskSet()
        self._password: str | None = None
        self.second_factor: SecondFactor | None = None
        self._unknown: dict[str, object] = {}
        """What a newer release has added to the file."""
        self._sessions = self._load(self._load_named())
        self._started_us = clock.monotonic_us()
        self._retry_at_s = 0

    @property
    def is_claimed(self) -> bool:
        """Whether a password has been set."""
        return self._password is not None

    async def can_log_in(self) -> bool:
        """Return whether there is a password that no pending reset is about to remove."""
        reset = f"{self.directory}/{RESET_NAME}"
        return self.is_claimed and not await asyncio.to_thread(self._files.exists, reset)

    @property
    def password_hash(self) -> str | None:
        return self._password

    def _load(self, named: list[LoginSession]) -> Sessions:
        path = f"{self.directory}/{ACCOUNT_NAME}"
        try:
            text = read_whole(self._files, path, _FILE_BYTES_MAX)
            if text is None:
                return Sessions(named)
            self._unknown = found = {**json.loads(text)}
            self._password = found.pop("password")
            self.second_factor = found.pop("secondFactor", None)
            stored = [*unpack(list[LoginSession], found.pop("sessions")), *named]
            remembered = set(found.pop("remembered", ()))
            return Sessions(replace(each, is_remembered=each.id in remembered) for each in stored)
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise DataDirError(
                f"{path} can't be read ({error}): remove it, then set a new password with the"
                " code that `garage-lite setup-code` shows"
            ) from error

    def _load_named(self) -> list[LoginSession]:
        try:
            text = read_whole(self._files, f"{self.directory}/{SESSIONS_NAME}", 2 * MIB)
            found = unpack(list[LoginSession], json.loads(text or "[]"))
            return [each for each in found if each.account and each.id]
        except (OSError, ValueError, KeyError, TypeError) as error:
            log.warning("%s can't be read, so members must log in again: %s", SESSIONS_NAME, error)
            return []

    # --- the setup code

    def setup_code(self, given: str | None = None) -> str | None:
        """Return the code that claims this node, or None once the node is claimed.

        A valid `given` code replaces the stored one. If there is no code, a new one is generated.
        The code is durable on return. Raises DataDirError.
        """
        if self.is_claimed:
            return None
        try:
            kept = self._read(CODE_NAME)
            code = normalize_code(given or kept or "") or new_code(self._entropy)
            if code != kept:
                self._write(CODE_NAME, code)
        except OSError as error:
            raise DataDirError(
                said(t"can't save the setup code in {self.directory}: {error:message}")
            ) from error
        return code

    def is_setup_code(self, code: str) -> bool:
        """Return whether `code` is the setup code. The comparison takes constant time."""
        wanted = self.setup_code()
        return wanted is not None and hmac.compare_digest(
            normalize_code(code).encode(), wanted.encode()
        )

    async def apply_reset(self) -> None:
        """Delete the password, its second factor and its sessions if `garage-lite reset-admin` was
        run. Raises OSError."""
        if not await asyncio.to_thread(self._files.exists, f"{self.directory}/{RESET_NAME}"):
            return  # A write that hangs may hold the lock.
        async with self._writing:
            code = await asyncio.to_thread(self._read, RESET_NAME)
            if code is None:
                return
            await asyncio.to_thread(self._write, CODE_NAME, normalize_code(code))
            self._password = self.second_factor = None
            self._unknown = {}  # It may be another way to log in.
            self._sessions.end_all()
            await self._save()
            await asyncio.to_thread(self._files.remove, f"{self.directory}/{RESET_NAME}")
        log.warning("The console password was reset. Use the setup code to set a new one.")

    # --- the password

    async def claim(self, password: str) -> bool:
        """Set the first password and invalidate the setup code.

        Return False if another request claimed the node first. The change is durable on return.
        Raises TooBusy or OSError.
        """
        hashed = await self._hashing().make(password.encode(), PASSWORD_PASSES)
        if self.is_claimed:
            return False
        await self._replace_password(hashed)
        path = f"{self.directory}/{CODE_NAME}"
        if self._files.exists(path):
            self._files.remove(path)
        return True

    async def set_password(self, password: str) -> None:
        """Change the password and end all sessions. The change is durable on return. Raises TooBusy
        or OSError."""
        await self._replace_password(await self._hashing().make(password.encode(), PASSWORD_PASSES))

    async def restore_password(self, hashed: str) -> None:
        """Adopt the password hash from a backup. The sessions of the user who restored it stay
        valid. The change is durable on return. Raises OSError."""
        self._password = hashed
        await self._store()

    async def restore_second_factor(self, factor: SecondFactor) -> None:
        """Like `restore_password`, for the second factor of an earlier card."""
        self.second_factor = factor
        await self._store()

    async def _replace_password(self, hashed: str) -> None:
        before, self._password = self._password, hashed
        try:
            await self._store()
        except OSError:
            self._password = before
            raise
        self._sessions.end_all()
        await self._store()

    async def is_password(self, password: str) -> bool:
        """Return whether `password` is correct. Raises TooBusy."""
        if self._password is None:
            return False
        return await self._hashing().matches(password.encode(), self._password)

    async def set_second_factor(self, factor: SecondFactor | None, by: LoginSession) -> None:
        """Set a factor and end all sessions but `by`, in one write, or remove the factor.

        The change is durable on return. Raises OSError; the other sessions have then ended too.
        """
        before, self.second_factor = self.second_factor, factor
        if factor is not None:
            self._sessions.end_all(keep=by.id)
        try:
            await self._store()
        except OSError:
            self.second_factor = before
            raise

    def use_code(self, typed: str) -> bool:
        """Return whether the code is valid, and use it up. The login that follows stores that."""
        after = self.second_factor and after_use(self.second_factor, typed, self._now_s())
        self.second_factor = after or self.second_factor
        return bool(after)

    # --- sessions

    async def log_in(
        self,
        address: str,
        agent: str,
        account: str = "",
        stamp: int = 0,
        *,
        is_remembered: bool = False,
        replaces: LoginSession | None = None,
    ) -> str:
        """Create a session and return its cookie value. Raises OSError.

        The session is durable on return, unless the disk is full or slow. The owner must be able
        to log in in order to free it, or to learn that it hangs.
        """
        token = self._entropy.token(TOKEN_BYTES)
        login = token, self._now_s(), address, agent, account, stamp
        if replaces is not None:
            self._sessions.end(lambda each: each.id == replaces.id)
        self._sessions.begin(*login, is_remembered=is_remembered, uptime_s=self._uptime_s())
        await self._store_own_session()
        return token.hex()

    async def log_out(self, session: LoginSession) -> None:
        """End the session of a browser that deletes its cookie. That is as durable as a login.
        Raises OSError."""
        self._sessions.end(lambda each: each.id == session.id)
        await self._store_own_session()

    async def continue_session(self, session: LoginSession, stamp: int) -> None:
        """Let a session outlast the change that gave its account this `login_stamp`. That is as
        durable as a login. Raises OSError."""
        self._sessions.set_stamp(session, stamp)
        await self._store_own_session()

    async def _store_own_session(self) -> None:
        if len(self._session_writes) < _SESSION_WRITES_MAX:  # else a waiting one will store it
            write = self._session_writes.spawn(self._store_unless_full())
            for done in (await asyncio.wait([write], timeout=SESSION_WRITE_SECONDS))[0]:
                done.result()

    async def _store_unless_full(self) -> None:
        try:
            await self._store()
        except OSError as error:
            if error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            log.warning("The disk is full, so a restart may undo this login or logout.")

    def session(self, cookie: str) -> LoginSession | None:
        """Return the cookie's session and mark it as used. This never waits for the disk."""
        found = self._sessions.find(cookie, self._now_s(), self._uptime_s())
        if self._sessions.needs_saving and self._uptime_s() >= self._retry_at_s:
            self._store_later()
        return found

    def sessions(self, account: str = "") -> list[LoginSession]:
        active = self._sessions.active(self._now_s(), self._uptime_s())
        return [each for each in active if each.account == account]

    def idle_s(self, session: LoginSession) -> int:
        return session.idle_s(self._now_s(), self._uptime_s())

    async def end_sessions(self, is_ended: Callable[[LoginSession], bool]) -> None:
        """End sessions durably. Raises OSError; they have then ended too, and later requests repeat
        the write."""
        if self._sessions.end(is_ended):
            await self._store()

    async def end_session(self, id: str) -> None:
        await self.end_sessions(lambda each: each.id == id)

    def discard_sessions(self, is_ended: Callable[[LoginSession], bool]) -> None:
        """Remove sessions that are refused already. That becomes durable shortly afterwards."""
        if self._sessions.end(is_ended):
            self._store_later()

    async def flush(self) -> None:
        """Wait for the background writes, and repeat a failed one once. Errors are logged."""
        await self._session_writes.wait()
        if self._sessions.needs_saving:
            await self._store_or_warn()

    def _store_later(self) -> None:
        if len(self._session_writes) < _SESSION_WRITES_MAX:
            self._sessions.needs_saving = False
            self._session_writes.spawn(self._store_or_warn())

    async def _store_or_warn(self) -> None:
        try:
            await self._store()
        except OSError as error:
            log.warning("The console's sessions can't be saved: %s", error)

    # --- files

    def _now_s(self) -> int:
        return self._clock.now_us() // 1_000_000

    def _uptime_s(self) -> int:
        return (self._clock.monotonic_us() - self._started_us) // 1_000_000

    async def _store(self) -> None:
        async with self._writing:
            try:
                await self._save()
            except OSError:
                self._sessions.needs_saving = True
                self._retry_at_s = self._uptime_s() + _RETRY_SECONDS
                raise

    async def _save(self) -> None:
        named = self._sessions.as_json(named=True)
        path = f"{self.directory}/{SESSIONS_NAME}"
        had_named = await asyncio.to_thread(self._files.exists, path)
        if named or had_named:
            await asyncio.to_thread(self._write, SESSIONS_NAME, json.dumps(named))
        kept = self._unknown | {"password": self._password, "sessions": self._sessions.as_json()}
        if self.second_factor is not None:
            kept["secondFactor"] = self.second_factor
        if remembered := self._sessions.remembered_ids():
            kept["remembered"] = remembered
        await asyncio.to_thread(self._write, ACCOUNT_NAME, json.dumps(kept))

    def _read(self, name: str) -> str | None:
        text = read_whole(self._files, f"{self.directory}/{name}", KIB)
        return None if text is None else text.decode("ascii", "replace").strip()

    def _write(self, name: str, text: str) -> None:
        make_directory_durably(self._files, self.directory)
        replace_whole(self._files, self.directory, name, f"{text}\n".encode())
