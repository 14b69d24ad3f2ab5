"""Admin token operations: create, find, verify, update and delete."""

from __future__ import annotations

import asyncio
import re
from base64 import urlsafe_b64encode
from collections import OrderedDict
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.crdt import Lww
from garage_lite.core.errors import InvalidArgument, NoSuchAdminToken
from garage_lite.core.limits import ADMIN_TOKENS_MAX, TOKENS_REMEMBERED_MAX
from garage_lite.core.model.admin_tokens import EVERYTHING, AdminToken
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.catalog.transactions import in_records, write_edit
from garage_lite.core.store.password_hash import PasswordHasher
from garage_lite.core.table.schema import Update, View
from garage_lite.core.text.message import said

_ID_BYTES: Final = 12
_SECRET_BYTES: Final = 32
_TOKEN: Final = re.compile(r"([0-9a-f]{24})\.[A-Za-z0-9_-]{43}", re.ASCII)


class TokenChange(NamedTuple):
    """The token fields to set. None leaves a field unchanged."""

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


class AdminTokens:
    """All changes to admin tokens, and verification of presented tokens. Each change is durable on
    return."""

    def __init__(
        self,
        tables: TableCoordinator,
        catalog: CatalogCache,
        slow_hash: PasswordHasher,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        self._tables = tables
        self._clock = clock
        self._entropy = entropy
        self._catalog = catalog
        self.hasher = slow_hash
        self._cache_key = entropy.token(blake3.key_size)
        self._verified_cache: OrderedDict[bytes, str] = OrderedDict()
        """Maps the keyed hash of a verified token to the password hash that it matched."""
        self._checks: dict[bytes, asyncio.Task[bool]] = {}
        """Verifications in flight, by keyed hash of the token. Bounded by the password hasher's
        queue limit."""

    async def create(self, change: TokenChange) -> tuple[AdminToken, str]:
        """Create a token and return it with its secret form `id.secret`, which is not stored.

        The token has full scope unless `change` restricts it. Raises InvalidArgument if there are
        too many tokens, TooBusy, or QuorumNotReached.
        """
        if len(self._catalog.admin_tokens()) >= ADMIN_TOKENS_MAX:
            raise InvalidArgument("There are too many admin tokens: delete some first.")
        entropy = self._entropy
        token_id = entropy.token(_ID_BYTES).hex()
        secret = urlsafe_b64encode(entropy.token(_SECRET_BYTES), padded=False).decode()
        text = f"{token_id}.{secret}"
        hashed = await self.hasher.make(text.encode())
        created_ms = self._clock.now_ms()
        made: list[AdminToken] = []

        def edit(view: View, stamp: int) -> list[Update]:
            plain = AdminToken(token_id, hashed, created_ms, scope=Lww(stamp, [EVERYTHING]))
            made[:] = [change.applied(plain, stamp)]
            return [_update(made[0])]

        await write_edit(self._tables, edit, new=True)
        return made[0], text

    async def update(self, token_id: str, change: TokenChange) -> None:
        """Update a token. Raises NoSuchAdminToken or QuorumNotReached."""

        def edit(view: View, stamp: int) -> list[Update]:
            return [_update(change.applied(_stored(view, token_id), stamp))]

        await write_edit(self._tables, edit)

    async def delete(self, token_id: str) -> None:
        """Delete a token. On return, no node accepts it. Raises NoSuchAdminToken or
        QuorumNotReached."""

        def edit(view: View, stamp: int) -> list[Update]:
            return [_update(replace(_stored(view, token_id), hashed="", deleted=True))]

        await write_edit(self._tables, edit)

    async def delete_expired(self) -> list[AdminToken]:
        """Delete the expired tokens, with one write for many, and return them."""
        now_ms, deleted = self._clock.now_ms(), dict[str, AdminToken]()

        def edit(ids: Sequence[str], view: View, stamp: int) -> list[Update]:
            updates = []
            for token_id in ids:
                deleted.pop(token_id, None)
                with suppress(NoSuchAdminToken):  # deleted concurrently
                    if (token := _stored(view, token_id)).expired(now_ms):
                        deleted[token_id] = token
                        updates.append(_update(replace(token, hashed="", deleted=True)))
            return updates

        expired = [token for token in self._catalog.admin_tokens() if token.expired(now_ms)]
        for some in in_records(expired, lambda token: len(token.encode())):
            await write_edit(self._tables, partial(edit, [token.id for token in some]))
        return list(deleted.values())

    def find(self, pattern: str) -> AdminToken:
        """Return the only token whose id starts with `pattern` or whose name equals `pattern`.

        Case is ignored. Raises InvalidArgument, with Garage's message, unless exactly one token
        matches.
        """
        text = pattern.lower()
        matches = [
            token
            for token in self._catalog.admin_tokens()
            if text and (token.id.startswith(text) or token.name.value.lower() == text)
        ]
        if len(matches) != 1:
            raise InvalidArgument(f"{len(matches)} matching admin tokens")
        return matches[0]

    async def ensure_fresh(self) -> None:
        """Ensure that this node has every change acknowledged before the call. Raises
        QuorumNotReached."""
        if not self._catalog.is_fresh:
            await self._catalog.ensure_fresh()

    async def fetch_if_unknown(self, text: str) -> None:
        """Ensure that this node has the token named in `text`, if it exists. Raises
        QuorumNotReached."""
        form = _TOKEN.fullmatch(text)
        if form is not None and self._catalog.admin_token(form[1]) is None:
            await self._catalog.fetch_latest()

    def claimed_by(self, text: str) -> AdminToken | None:
        """Return the token whose id `text` starts with. This verifies nothing."""
        return self._catalog.admin_token(text.partition(".")[0])

    def verify_cached(self, text: str) -> AdminToken | None:
        """Like `verify`, but return None unless the token was verified before. Takes about a
        microsecond."""
        token = self._lookup(text)
        if token is None:
            return None
        digest = self._digest(text)
        if self._verified_cache.get(digest) != token.hashed:
            return None
        self._verified_cache.move_to_end(digest)
        return token

    async def verify(self, text: str) -> AdminToken | None:
        """Verify `text` against this node's tokens and return the matching token.

        Return None if the token is unknown or expired, or if the secret is wrong. Raises TooBusy or
        StorageFailed.
        """
        known = self.verify_cached(text)
        if known is not None:
            return known
        token = self._lookup(text)
        if token is None or not await self._secret_matches(text, token.hashed):
            return None
        self._verified_cache[self._digest(text)] = token.hashed
        if len(self._verified_cache) > TOKENS_REMEMBERED_MAX:
            self._verified_cache.popitem(last=False)
        return self.verify_cached(text)  # the token may have been deleted during hashing

    async def _secret_matches(self, text: str, hashed: str) -> bool:
        """Return whether `text` matches `hashed`, hashing once for all concurrent callers.

        A dashboard that has just been opened presents the same token in many requests at once.
        """
        digest = self._digest(text)
        check = self._checks.get(digest)
        if check is None:
            check = asyncio.create_task(self.hasher.matches(text.encode(), hashed))
            self._checks[digest] = check
            check.add_done_callback(lambda _: self._checks.pop(digest, None))
        return await asyncio.shield(check)

    def _lookup(self, text: str) -> AdminToken | None:
        """Return the unexpired token whose id is in `text`, or None."""
        form = _TOKEN.fullmatch(text)
        token = None if form is None else self._catalog.admin_token(form[1])
        return None if token is None or token.expired(self._clock.now_ms()) else token

    def _digest(self, text: str) -> bytes:
        return blake3(text.encode(), key=self._cache_key).digest()


def _stored(view: View, token_id: str) -> AdminToken:
    row = view.get(catalog_row(Table.TOKEN, token_id.encode()))
    token = None if row is None else AdminToken.decode(token_id, row)
    if token is None or token.deleted:
        raise NoSuchAdminToken(said(t"Admin token not found: {token_id[:100]}"))
    return token


def _update(token: AdminToken) -> Update:
    return Update(catalog_row(Table.TOKEN, token.id.encode()), token.encode())
