"""Changes a bucket's policy, public access block and object ownership.

The S3 API, the Admin API and the presets all go through this module.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass

from garage_lite.core.errors import AccessDenied, AclConflict, MalformedPolicy
from garage_lite.core.model.access.parser import parse_policy, policy_text
from garage_lite.core.model.access.settings import (
    OWNERSHIP,
    PUBLIC_ACCESS_BLOCK,
    Block,
    Ownership,
    blocks,
    policy_document,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.policy import PolicyDocument
from garage_lite.core.store.buckets import Buckets
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.wire.features import Feature


@dataclass(frozen=True, slots=True)
class BucketAccess:
    """Each method raises NotAllowedHere if some node could not enforce the new setting."""

    buckets: Buckets
    catalog: CatalogCache
    require_feature: Callable[[Feature], None]

    async def set_policy(self, bucket: Bucket, body: bytes | None) -> None:
        """Validate and store a policy, or remove it if `body` is None.

        Raises MalformedPolicy, or AccessDenied if the public access block forbids the policy.
        """
        document = None if body is None else await self.check_policy(bucket, body)
        await self.buckets.configure(bucket.id, {"policy": document})

    async def check_policy(self, bucket: Bucket, body: bytes) -> PolicyDocument:
        """Validate a policy as `set_policy` does, and return its stored form."""
        text = policy_text(body)
        names = [name for name, _ in bucket.aliases.items()]
        names += [name.partition(":")[2] for name, _ in bucket.local_aliases.items()]
        policy = parse_policy(text, names)
        await self._check_keys({key_id for each in policy.statements for key_id in each.key_ids})
        if policy.is_public and blocks(bucket, Block.NEW_POLICY):
            raise AccessDenied(
                "Access Denied. The policy is public, and the bucket has BlockPublicPolicy set."
            )
        document = policy_document(text, policy)
        if "keys" in document:
            self.require_feature(Feature.ACCESS_CONTROL)
        return document

    async def _check_keys(self, key_ids: Collection[str]) -> None:
        if not all(map(self.catalog.key, key_ids)):
            await self.catalog.fetch_latest()
        for key_id in sorted(key_ids):
            if self.catalog.key(key_id) is None:
                raise MalformedPolicy(
                    f"Invalid principal in policy: no access key has the id {key_id[:100]!a}"
                )

    async def set_public_access_block(
        self, bucket: Bucket, settings: Collection[Block] | None
    ) -> None:
        """Store the settings that are on, or remove the block if `settings` is None."""
        document = None
        if settings is not None:
            self.require_feature(Feature.ACCESS_CONTROL)
            document = sorted(setting.value for setting in settings)
        await self.buckets.set_documents(bucket.id, {PUBLIC_ACCESS_BLOCK: document})

    async def set_ownership(self, bucket: Bucket, ownership: Ownership | None) -> None:
        """Store or remove the object ownership. Raises AclConflict."""
        if ownership is Ownership.ENFORCED and bucket.acl.value is not None:
            raise AclConflict
        if ownership is not None:
            self.require_feature(Feature.ACCESS_CONTROL)
        await self.buckets.set_documents(bucket.id, {OWNERSHIP: ownership and ownership.value})
