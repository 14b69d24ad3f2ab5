"""Admin tokens: catalog rows, which every node stores and reads locally.

A token has the form `id.secret`. The row stores the id and a password hash of the whole token. The
secret is shown once, to its creator, and is never stored.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.crdt import Lww

TAG = 1

EVERYTHING: Final = "*"
CAN_MAKE_TOKENS: Final = frozenset({EVERYTHING, "CreateAdminToken", "UpdateAdminToken"})
"""Scopes that imply full access, because a token that can create or update tokens can obtain any
scope."""


@dataclass(frozen=True, slots=True)
class AdminToken:
    """One admin token. `hashed` is a PHC string that holds the algorithm, the salt and the hash."""

    id: str
    hashed: str = field(repr=False)
    created_ms: int
    deleted: bool = False
    name: Lww[str] = Lww(0, "")
    expiration_ms: Lww[int | None] = Lww(0, None)
    scope: Lww[list[str]] = Lww(0, [])
    """Names of the allowed operations, or `*` for all."""

    def expired(self, now_ms: int) -> bool:
        limit = self.expiration_ms.value
        return limit is not None and now_ms >= limit

    def allows(self, operation: str) -> bool:
        scope = self.scope.value
        return operation in scope or not CAN_MAKE_TOKENS.isdisjoint(scope)

    def encode(self) -> bytes:
        registers = [self.name.pack(), self.expiration_ms.pack(), self.scope.pack()]
        hashed = "" if self.deleted else self.hashed
        return encode(TAG, [hashed, self.created_ms, self.deleted, *registers])

    @classmethod
    @row_decoder
    def decode(cls, token_id: str, data: bytes) -> AdminToken:
        hashed, created, deleted, name, expiration, scope = decode(data, TAG)
        return cls(
            token_id,
            hashed,
            created,
            deleted,
            Lww.unpack(name),
            Lww.unpack(expiration),
            Lww.unpack(scope),
        )

    def merge(self, other: AdminToken) -> AdminToken:
        """Merge two copies. Deletion is permanent and erases the hash. Each setting is
        last-writer-wins."""
        deleted = self.deleted or other.deleted
        return replace(
            self,
            hashed="" if deleted else max(self.hashed, other.hashed),
            created_ms=min(self.created_ms, other.created_ms),
            deleted=deleted,
            name=self.name.merge(other.name),
            expiration_ms=self.expiration_ms.merge(other.expiration_ms),
            scope=self.scope.merge(other.scope),
        )
