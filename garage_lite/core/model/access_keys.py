"""Access keys: catalog rows, which every node stores and reads locally."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Final

from garage_lite.core.codec import Migration, decode, encode, row_decoder
from garage_lite.core.crdt import Lww, LwwMap

TAG = 1
DEVICE: Final = "GarageLiteDevice"
"""The `Id` of a device's policy. That policy is the only record of the device and its folder."""
_WITH_IDENTITY: Final = 2
_NO_POLICY: Final[Lww[str | None]] = Lww(0, None)
_MIGRATIONS: Final[dict[int, Migration]] = {TAG: lambda fields: [*fields, "", _NO_POLICY.pack()]}


@dataclass(frozen=True, slots=True)
class AccessKey:
    """One access key. Its bucket permissions are stored in the buckets' rows.

    `local_aliases` maps bucket names that only this key can see to bucket ids in hex.
    """

    id: str
    secret: str = field(repr=False)
    created_ms: int
    deleted: bool = False
    name: Lww[str] = Lww(0, "")
    expiration_ms: Lww[int | None] = Lww(0, None)
    create_bucket: Lww[bool] = Lww(0, False)
    local_aliases: LwwMap[str] = LwwMap()
    account: str = ""
    """The id of the account whose rights the key has. Such a key has no permissions of its own."""
    policy: Lww[str | None] = _NO_POLICY
    """The text of its identity policy."""

    @property
    def is_device(self) -> bool:
        return f'"{DEVICE}"' in (self.policy.value or "")

    def aliases_by_bucket(self) -> dict[str, list[str]]:
        """Return the local aliases by the id of their bucket, in hex."""
        found: dict[str, list[str]] = {}
        for name, target in self.local_aliases.items():
            found.setdefault(target, []).append(name)
        return found

    def expired(self, now_ms: int) -> bool:
        limit = self.expiration_ms.value
        return limit is not None and now_ms >= limit

    def encode(self) -> bytes:
        registers = [self.name.pack(), self.expiration_ms.pack(), self.create_bucket.pack()]
        secret = "" if self.deleted else self.secret
        fields = [secret, self.created_ms, self.deleted, *registers, self.local_aliases.pack()]
        if self.account or self.policy != _NO_POLICY:
            return encode(_WITH_IDENTITY, [*fields, self.account, self.policy.pack()])
        return encode(TAG, fields)

    @classmethod
    @row_decoder
    def decode(cls, key_id: str, data: bytes) -> AccessKey:
        fields = decode(data, _WITH_IDENTITY, _MIGRATIONS)
        secret, created, deleted, name, expiration, create, local, account, policy = fields
        return cls(
            key_id,
            secret,
            created,
            deleted,
            Lww.unpack(name),
            Lww.unpack(expiration),
            Lww.unpack(create),
            LwwMap.unpack(local),
            account,
            Lww.unpack(policy),
        )

    def merge(self, other: AccessKey) -> AccessKey:
        """Merge two copies. Deletion is permanent and erases the secret. Each setting is
        last-writer-wins."""
        base = max(self, other, key=lambda row: (row.secret, -row.created_ms))
        deleted = self.deleted or other.deleted
        return replace(
            base,
            secret="" if deleted else base.secret,
            created_ms=min(self.created_ms, other.created_ms),
            deleted=deleted,
            name=self.name.merge(other.name),
            expiration_ms=self.expiration_ms.merge(other.expiration_ms),
            create_bucket=self.create_bucket.merge(other.create_bucket),
            local_aliases=self.local_aliases.merge(other.local_aliases),
            account=max(self.account, other.account),
            policy=self.policy.merge(other.policy),
        )
