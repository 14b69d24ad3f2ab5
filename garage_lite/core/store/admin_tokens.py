"""The verbs on admin tokens: create, find, check, change, delete."""

from __future__ import annotations

import asyncio
import re
from base64 import urlsafe_b64encode
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import InvalidArgument, NoSuchAdminToken
from garage_lite.core.limits import ADMIN_TOKENS_MAX, TOKENS_REMEMBERED_MAX
from garage_lite.core.model.admin_tokens import EVERYTHING, AdminToken
from garage_lite.core.model.rowkeys import Table, everywhere_row
from garage_lite.core.store.catalog.cache import Directory
from garage_lite.core.store.catalog.transactions import write_edit
from garage_lite.core.store.password_hash import SlowHash
from garage_lite.core.table.schema import Update, View

_ID_BYTES: Final = 12
_SECRET_BYTES: Final = 32
_TOKEN: Final = re.compile(r"([0-9a-f]{24})\.[A-Za-z0-9_-]{43}", re.ASCII)


class TokenChange(NamedTuple):
    """What of a token is to be set; None: as it is."""

    name: str | None = None
    expires: bool = False
    """Whether the expiration changes."""
    expiration_ms: int | None = None
    scope: Sequence[str] | None = None

    def applied(self, token: AdminToken, stamp: int) -> AdminToken:
        if self.name is not None:
            token = replace(token, name=token.name.set(self.name, stamp))
        if self.expires:
            expiration = token.expiration_ms.set(self.expiration_ms, stamp)
            token = replace(token, expiration_ms=expiration)
        if self.scope is not None:
            token = replace(token, scope=token.scope.set(list(self.scope), stamp))
        return token


class Tokens:
    """Every change of admin tokens, durable on return, and the check of one that is shown."""

    def __init__(self, tables: Tables, directory: Directory, slow_hash: SlowHash) -> None:
        self._tables = tables
        self._directory = directory
        self.slow_hash = slow_hash
        self._memory_key = tables.entropy.token(blake3.key_size)
        self._remembered: OrderedDict[bytes, str] = OrderedDict()
        """Keyed hash of a token that was right -> the slow hash it was right for."""
        self._checks: dict[bytes, asyncio.Task[bool]] = {}
        """Keyed hash of a token -> whether it is right, while that is being found out. As many as
        the slow hash takes."""

    async def create(self, change: TokenChange) -> tuple[AdminToken, str]:
        """A new token and its secret form `id.secret`, kept nowhere. It may do everything unless
        `change` says otherwise. Raises InvalidArgument where there are too many, TooBusy,
        QuorumNotReached."""
        if len(self._directory.admin_tokens()) >= ADMIN_TOKENS_MAX:
            raise InvalidArgument("There are too many admin tokens: delete some first.")
        entropy = self._tables.entropy
        token_id = entropy.token(_ID_BYTES).hex()
        secret = urlsafe_b64encode(entropy.token(_SECRET_BYTES)).rstrip(b"=").decode()
        text = f"{token_id}.{secret}"
        hashed = await self.slow_hash.make(text.encode())
        created_ms = self._tables.now_ms()
        made: list[AdminToken] = []

        def edit(view: View, stamp: int) -> list[Update]:
            plain = AdminToken(token_id, hashed, created_ms, scope=Lww(stamp, [EVERYTHING]))
            made[:] = [change.applied(plain, stamp)]
            return [_update(made[0])]

        await write_edit(self._tables, edit, new=True)
        return made[0], text

    async def update(self, token_id: str, change: TokenChange) -> None:
        """Raises NoSuchAdminToken, QuorumNotReached."""

        def edit(view: View, stamp: int) -> list[Update]:
            return [_update(change.applied(_stored(view, token_id), stamp))]

        await write_edit(self._tables, edit)

    async def delete(self, token_id: str) -> None:
        """On return no node lets it in. Raises NoSuchAdminToken, QuorumNotReached."""

        def edit(view: View, stamp: int) -> list[Update]:
            return [_update(replace(_stored(view, token_id), hashed="", deleted=True))]

        await write_edit(self._tables, edit)

    def find(self, pattern: str) -> AdminToken:
        """The only token whose id starts with `pattern` or whose name is `pattern`, in any case of
        letters. Raises InvalidArgument, in Garage's words, where not exactly one matches."""
        text = pattern.lower()
        matches = [
            token
            for token in self._directory.admin_tokens()
            if text and (token.id.startswith(text) or token.name.value.lower() == text)
        ]
        if len(matches) != 1:
            raise InvalidArgument(f"{len(matches)} matching admin tokens")
        return matches[0]

    async def fresh(self) -> None:
        """Knows every change acknowledged before the call. Raises QuorumNotReached."""
        if not self._directory.is_fresh:
            await self._directory.fresh()

    async def look(self, text: str) -> None:
        """Knows the token that `text` is, if there is one at all. Raises QuorumNotReached."""
        form = _TOKEN.fullmatch(text)
        if form is not None and self._directory.admin_token(form[1]) is None:
            await self._directory.look()

    def remembered(self, text: str) -> AdminToken | None:
        """As `verified`, for a token that was right before; else None. Costs a microsecond."""
        token = self._named(text)
        if token is None:
            return None
        digest = self._digest(text)
        if self._remembered.get(digest) != token.hashed:
            return None
        self._remembered.move_to_end(digest)
        return token

    async def verified(self, text: str) -> AdminToken | None:
        """The token that `text` is, as far as this node knows; None: there is none, it has
        expired, or the secret is wrong. Raises TooBusy, StorageFailed."""
        known = self.remembered(text)
        if known is not None:
            return known
        token = self._named(text)
        if token is None or not await self._is_right(text, token.hashed):
            return None
        self._remembered[self._digest(text)] = token.hashed
        if len(self._remembered) > TOKENS_REMEMBERED_MAX:
            self._remembered.popitem(last=False)
        return self.remembered(text)  # it may have been deleted while it was hashed

    async def _is_right(self, text: str, hashed: str) -> bool:
        """Hashes a token once for all who show it at the same time, as a dashboard does that has
        just been opened."""
        digest = self._digest(text)
        check = self._checks.get(digest)
        if check is None:
            check = asyncio.create_task(self.slow_hash.matches(text.encode(), hashed))
            self._checks[digest] = check
            check.add_done_callback(lambda _: self._checks.pop(digest, None))
        return await asyncio.shield(check)

    def _named(self, text: str) -> AdminToken | None:
        """The token that has the id in `text` and has not expired."""
        form = _TOKEN.fullmatch(text)
        token = None if form is None else self._directory.admin_token(form[1])
        return None if token is None or token.expired(self._tables.now_ms()) else token

    def _digest(self, text: str) -> bytes:
        return blake3(text.encode(), key=self._memory_key).digest()


def _stored(view: View, token_id: str) -> AdminToken:
    row = view.get(everywhere_row(Table.TOKEN, token_id.encode()))
    token = None if row is None else AdminToken.decode(token_id, row)
    if token is None or token.deleted:
        raise NoSuchAdminToken(f"Admin token not found: {token_id[:100]}")
    return token


def _update(token: AdminToken) -> Update:
    return Update(everywhere_row(Table.TOKEN, token.id.encode()), token.encode())
