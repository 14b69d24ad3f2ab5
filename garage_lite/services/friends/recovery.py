"""Reads a backup with its recovery code. It needs no node, and never changes the backup.

A thief has the guest's credentials, and may have removed or replaced any file. The host keeps those
versions, so a recovery looks for the newest root that opens with the passphrase. Packs never
change, so it reads the first version of each, even of a removed one.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from enum import IntEnum
from typing import Final, NamedTuple

from garage_lite.core.errors import AccessDenied, StartupError
from garage_lite.core.net.rpc.listener import Listener
from garage_lite.core.net.rpc.session import Session
from garage_lite.core.net.rpc.transport import Link, Unreachable
from garage_lite.core.ports import Buffer, Entropy
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import coded
from garage_lite.core.wire.address import TcpAddress
from garage_lite.services.backup.repository.backend import KEY_FILE, Backend, BackupFailed
from garage_lite.services.backup.repository.keys import Keys, WrappedKey
from garage_lite.services.backup.repository.pack import PACKS, name_in
from garage_lite.services.backup.repository.root import (
    KEY_FILE_BYTES_MAX,
    PADDING_BYTES,
    ROOT,
    ROOT_BYTES_MAX,
    ROOT_COPY,
    Root,
    encode_key_file,
    encode_root,
    open_root,
    parse_root,
)
from garage_lite.services.friends.backend import FriendBackend
from garage_lite.services.friends.codes import RecoveryCode, network_key
from garage_lite.services.friends.link import FriendLink, Links, dial
from garage_lite.services.friends.protocol import LATEST_US, VAULT_DAYS, Hello, Version
from garage_lite.services.friends.record import key_pair
from garage_lite.system import SystemEntropy

_ROOTS_MAX: Final = 200
"""Versions of the root that are tried. A code with a time skips a flood of them."""
_KEY_FILES_MAX: Final = 8
_EMPTY_STATES_MAX: Final = 4
"""So many of the oldest states are checked for packs. Each check may list the whole backup."""


class State(NamedTuple):
    """The backup as it was at some time."""

    root: bytes | None
    time_us: int = 0
    """When the host received the root."""
    until_us: int = LATEST_US
    is_newest: bool = True
    is_newest_usable: bool = False
    key_file: bytes | None = None
    is_newer_locked: bool = False
    """Whether a newer state is intact, but the passphrase does not open it."""


class Recovered(NamedTuple):
    connect: Callable[[], AbstractAsyncContextManager[Backend]]
    earlier_ms: int | None
    """If a newer state had to be skipped, the time of the one that was chosen."""
    is_compromised: bool
    """Whether the code has a time, or the newest state of the backup is unusable."""
    is_newer_locked: bool = False
    """See `State`. The passphrase may have been changed."""


@contextlib.asynccontextmanager
async def connected(
    code: RecoveryCode, entropy: Entropy, on_wait: Callable[[TcpAddress], None] = lambda _: None
) -> AsyncIterator[FriendBackend]:
    """Dial the host. If that fails, tell `on_wait` and listen for the host to dial."""
    key = key_pair(code.seed)
    listen = code.listen

    async def greet(link: FriendLink, _: Hello) -> Hello:
        if link.link.peer != code.host:
            raise AccessDenied
        links.add(link)
        return Hello()

    def session(link: Link) -> Session:
        return FriendLink(link, {}, greet).session

    async def open_link() -> FriendLink:
        nonlocal listen
        try:
            link = await dial(code.addresses, code.host, key, code.secret, entropy, {})
        except Unreachable:
            if (address := listen) is not None:
                listen = None
                with contextlib.suppress(StartupError):  # The dial's error is the useful one.
                    await listener.listen(address)
                    links.is_patient = True
                    on_wait(address)
            raise
        await link.send_hello(Hello())
        return link

    links = Links(open_link)
    links.is_patient = False
    listener = Listener(key, network_key(code.secret), entropy, session)
    try:
        async with in_background(links.run()):
            yield FriendBackend(code.address, links)
    finally:
        await listener.close()


async def history(
    code: RecoveryCode, entropy: Entropy, on_wait: Callable[[TcpAddress], None] = lambda _: None
) -> list[Version]:
    """Return the states that the host still has, newest first. Raises BackupFailed."""
    async with connected(code, entropy, on_wait) as backend:
        return await backend.history(ROOT, code.before_us or LATEST_US)


async def usable_history(code: RecoveryCode, entropy: Entropy) -> list[Version]:
    """Like `history`, without the states of which it is clear even without the passphrase that
    they have no generation: those that are too short, or older than every pack."""
    async with connected(code, entropy) as backend:
        found = await backend.history(ROOT, code.before_us or LATEST_US)
        found = [each for each in found if each.size is None or each.size > PADDING_BYTES]
        for _ in range(_EMPTY_STATES_MAX):
            if not found or await _had_packs(backend, found[-1].time_us + 1):
                break
            found.pop()
        return found


async def _had_packs(backend: FriendBackend, before_us: int) -> bool:
    async for batch in backend.files(PACKS, before_us):
        if batch:
            return True
    return False


async def root_versions(backend: FriendBackend, before_us: int) -> list[tuple[str, Version]]:
    """Return the newest versions of both copies of the root before a time, newest first."""
    found = [
        (name, version)
        for name in (ROOT, ROOT_COPY)
        for version in await backend.history(name, before_us or LATEST_US)
    ]
    return sorted(found, key=lambda each: -each[1].time_us)[:_ROOTS_MAX]


class _KeyFile(NamedTuple):
    time_us: int
    content: bytes


async def _key_files(backend: FriendBackend) -> list[_KeyFile]:
    """Return the newest versions of the key file, newest first."""
    key_files = []
    for version in (await backend.history(KEY_FILE, LATEST_US))[:_KEY_FILES_MAX]:
        if version.size:
            content = await backend.read_selected(KEY_FILE, version.id, 0, KEY_FILE_BYTES_MAX)
            key_files.append(_KeyFile(version.time_us, content or b""))
    return key_files


class _Fit(IntEnum):
    """How close a version of the root comes to what the owner asks for, from worst to best."""

    ABSENT = 0
    UNUSABLE = 1
    """It is damaged, or is not encrypted and so could be anybody's."""
    LOCKED = 2
    """The passphrase does not open it."""
    EMPTY = 3
    """It has no generation."""
    TOO_RECENT = 4
    """All its generations were made after the wanted time."""
    SUITABLE = 5


def _fit_of(root: Root, at_ms: int | None) -> _Fit:
    """Return the fit of a root that the passphrase has opened."""
    if not root.generations:
        return _Fit.EMPTY
    oldest_ms = min(each.summary.made_ms for each in root.generations)
    if at_ms is not None and oldest_ms > at_ms:
        return _Fit.TOO_RECENT
    return _Fit.SUITABLE


class _Candidate(NamedTuple):
    """A version of the root, with the files that a restore of it would read."""

    fit: _Fit
    root: bytes
    key_file: bytes | None = None


class _RootOpener:
    """Opens versions of the root with one passphrase. This blocks, since keys derive slowly."""

    def __init__(self, passphrase: str, key_files: Sequence[_KeyFile]) -> None:
        self._passphrase = passphrase
        self._key_files = key_files
        self._unwrapped: dict[WrappedKey, Keys | None] = {}

    def examine(self, data: bytes, time_us: int, until_us: int, at_ms: int | None) -> _Candidate:
        """Try to open the root that the host had from `time_us` to `until_us`."""
        sealed = parse_root(data)
        if sealed is None or sealed.wrapped is None:
            return _Candidate(_Fit.UNUSABLE, data)
        keys = self._unwrap(sealed.wrapped)
        root = None if keys is None else open_root(sealed, keys)
        if root is not None:
            return _Candidate(_fit_of(root, at_ms), data, self._key_file_before(until_us))

        # If the passphrase was set later, a later key file has the master key under it. Both files
        # are then encoded anew, so that the restore can open them with this passphrase.
        for keys in self._keys_after(time_us):
            root = open_root(sealed, keys)
            if root is not None:
                token = SystemEntropy().token
                return _Candidate(
                    _fit_of(root, at_ms),
                    root=encode_root(root, keys, token),
                    key_file=encode_key_file(root, keys, token),
                )
        return _Candidate(_Fit.LOCKED, data)

    def _unwrap(self, wrapped: WrappedKey) -> Keys | None:
        if wrapped not in self._unwrapped:
            self._unwrapped[wrapped] = Keys.unwrap(wrapped, self._passphrase)
        return self._unwrapped[wrapped]

    def _key_file_before(self, time_us: int) -> bytes | None:
        return next((each.content for each in self._key_files if each.time_us < time_us), None)

    def _keys_after(self, time_us: int) -> Iterator[Keys]:
        """Yield the keys of each later key file that the passphrase opens."""
        for key_file in self._key_files:
            if key_file.time_us <= time_us:
                continue
            sealed = parse_root(key_file.content)
            if sealed is None or sealed.wrapped is None:
                continue
            if (keys := self._unwrap(sealed.wrapped)) is not None:
                yield keys


def _ends_search(fit: _Fit, passphrase: str) -> bool:
    """Return whether a state is the answer. A locked one makes the caller ask for a passphrase."""
    return fit is _Fit.SUITABLE or (fit is _Fit.LOCKED and not passphrase)


def _explains_failure_better(fit: _Fit, best: _Fit, *, is_newer_locked: bool) -> bool:
    """Return whether an unsuitable state gives a more helpful error than the best newer one."""
    if fit is _Fit.EMPTY and is_newer_locked:
        return False  # An old passphrase must be reported as such, and not by what its states lack.
    return fit > best


async def _read_root(backend: FriendBackend, name: str, version: Version) -> bytes | None:
    if not version.size:  # The file was removed or emptied.
        return None
    return await backend.read_selected(name, version.id, 0, ROOT_BYTES_MAX)


async def choose_state(
    backend: FriendBackend, passphrase: str, before_us: int = 0, at_ms: int | None = None
) -> State:
    """Return the newest state that the passphrase opens, and that has a generation up to `at_ms`.

    Failing that, return the state with which the restore reports the most helpful error. A
    passphrase also opens the states from before it was set, because the master key is the same.
    Unless `before_us` is 0, the roots that the host has received since then are ignored.
    """
    key_files = await _key_files(backend)
    opener = _RootOpener(passphrase, key_files)
    fallback = State(root=None, key_file=key_files[0].content if key_files else None)
    fallback_fit = _Fit.ABSENT
    is_newest_usable = False
    is_newer_locked = False
    newer_us = before_us or LATEST_US
    for number, (name, version) in enumerate(await root_versions(backend, before_us)):
        until_us = newer_us  # A state lasts until the next version, even if that is a removal.
        newer_us = version.time_us
        data = await _read_root(backend, name, version)
        if not data:
            continue
        candidate = await asyncio.to_thread(opener.examine, data, version.time_us, until_us, at_ms)
        is_newest = number == 0
        if is_newest:
            is_newest_usable = candidate.fit in (_Fit.TOO_RECENT, _Fit.SUITABLE)
        state = State(
            root=candidate.root,
            time_us=version.time_us,
            until_us=until_us,
            is_newest_usable=is_newest_usable,
            key_file=candidate.key_file,
        )
        if _ends_search(candidate.fit, passphrase):
            # Only a state that is chosen tells the owner that newer ones were skipped.
            return state._replace(is_newest=is_newest, is_newer_locked=is_newer_locked)
        if _explains_failure_better(candidate.fit, fallback_fit, is_newer_locked=is_newer_locked):
            fallback = state
            fallback_fit = candidate.fit
        if candidate.fit is _Fit.LOCKED:
            is_newer_locked = True
    return fallback


class EarlierBackend:
    """A `Backend` that shows one state, and can't be written."""

    is_offsite = True

    def __init__(self, backend: FriendBackend, state: State) -> None:
        self.address = backend.address
        self._backend, self._state = backend, state

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        if name in (ROOT, ROOT_COPY) and self._state.root is not None:
            return self._state.root[offset : offset + length]
        if name == KEY_FILE and self._state.key_file is not None:
            return self._state.key_file[offset : offset + length]
        if name_in(name) is None:
            return None
        return await self._backend.read_selected(name, self._state.until_us, offset, length)

    async def files(self, directory: str) -> AsyncIterator[Sequence[tuple[str, int]]]:
        async for batch in self._backend.files(directory, self._state.until_us):
            yield [each for each in batch if name_in(each[0])]

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        await self.remove(name)

    async def remove(self, name: str) -> None:
        raise BackupFailed("A recovery code only reads a backup.")


async def recover(
    code: RecoveryCode,
    passphrase: str,
    entropy: Entropy,
    *,
    at_ms: int | None = None,
    on_wait: Callable[[TcpAddress], None] = lambda _: None,
) -> Recovered:
    """Choose a state, and return the way to read it. Raises BackupFailed."""
    async with connected(code, entropy, on_wait) as backend:
        state = await choose_state(backend, passphrase, code.before_us, at_ms)
    if state.root is None and code.before_us:
        raise BackupFailed(
            coded(
                "friend.too_early",
                t"Your friend's box has no state of the backup from before that time. It keeps"
                t" each one for {VAULT_DAYS} days after it was replaced.",
                names="days",
            )
        )

    @contextlib.asynccontextmanager
    async def connect() -> AsyncIterator[Backend]:
        async with connected(code, entropy) as backend:
            yield EarlierBackend(backend, state)

    earlier_ms = None if state.is_newest else state.time_us // 1000
    is_compromised = bool(code.before_us) or not state.is_newest_usable
    return Recovered(connect, earlier_ms, is_compromised, state.is_newer_locked)
