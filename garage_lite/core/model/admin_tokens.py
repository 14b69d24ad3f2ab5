"""Admin tokens: rows that every node holds and reads locally.

A token is `id.secret`. The row knows its id and a slow hash of the whole; the secret is shown once,
to who made it, and kept nowhere.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.crdt import Lww

TAG = 1

EVERYTHING: Final = "*"
CAN_MAKE_TOKENS: Final = frozenset({EVERYTHING, "CreateAdminToken", "UpdateAdminToken"})
"""Who may make a token, or change one, can have one that may do all."""


@dataclass(frozen=True, slots=True)
class AdminToken:
    """One token. `hashed` says how it is hashed, with which salt, and the result (PHC form)."""

    id: str
    hashed: str = field(repr=False)
    created_ms: int
    deleted: bool = False
    name: Lww[str] = Lww(0, "")
    expiration_ms: Lww[int | None] = Lww(0, None)
    scope: Lww[list[str]] = Lww(0, [])
    """Names of the operations it is for, or `*`."""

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
        """Deleted absorbs (and forgets the hash); registers by their own rule."""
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
