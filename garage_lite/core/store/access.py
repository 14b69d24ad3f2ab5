"""Changes a bucket's policy, public access block and object ownership.

The S3 API, the Admin API and the presets all go through this module.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any, Final

from garage_lite.core.errors import AccessDenied, AclConflict, MalformedPolicy, NotAllowedHere
from garage_lite.core.model.access.conditions import LOCK_KEYS
from garage_lite.core.model.access.exposure import (
    PublicRoute,
    public_routes,
    unblocked_routes,
    with_public_read,
    without_public_read,
)
from garage_lite.core.model.access.parser import parse_policy, policy_text
from garage_lite.core.model.access.presets import stored_text
from garage_lite.core.model.access.settings import (
    ACL_GENERATION,
    OWNERSHIP,
    PUBLIC_ACCESS_BLOCK,
    Block,
    Ownership,
    blocks,
    has_object_acls,
    policy_document,
    policy_of,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.policy import PolicyDocument
from garage_lite.core.store.buckets import Buckets, Setting
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.wire.features import Feature

_BY_POLICY: Final = frozenset([PublicRoute.POLICY, PublicRoute.NETWORK])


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
        # A policy that is read, edited and stored again may name deleted keys and former aliases.
        old = stored.statements if (stored := policy_of(bucket)) else ()
        policy = parse_policy(
            text, [*names, *(name for each in old for name in each.bucket_names if name)]
        )
        known = {key_id for each in old for key_id in each.key_ids}
        await self._check_keys({key for each in policy.statements for key in each.key_ids} - known)
        if any(test.key in LOCK_KEYS for each in policy.statements for test in each.conditions):
            self.require_feature(Feature.LOCK_LIMITS)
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

    async def make_public(self, bucket: Bucket) -> None:
        """Let everyone read all objects, and keep the policy's other statements.

        Raises NotAllowedHere if public access is blocked, MalformedPolicy if the policy gets too
        large, or OperationAborted if it was changed concurrently.
        """
        if blocks(bucket, Block.NEW_POLICY) or blocks(bucket, Block.POLICY):
            raise NotAllowedHere("The bucket has a public access block. Remove that first.")
        name = next((name for name, _ in bucket.aliases.items()), "*")
        document = edited_policy(with_public_read(stored_text(bucket), name))
        await self.buckets.configure(bucket.id, {"policy": document}, based_on=bucket)

    async def make_private(self, bucket: Bucket) -> None:
        """Close every route except share links, even if the public access block suspends it.

        The policy keeps its other statements. Raises NotAllowedHere, before any change, if a policy
        that is in effect must be edited by hand, and OperationAborted if a setting was changed
        concurrently.
        """
        routes, text = unblocked_routes(bucket, has_links=False), stored_text(bucket)
        settings: dict[Setting, Any] = {}
        if text is not None and not _BY_POLICY.isdisjoint(routes):
            try:
                settings["policy"] = edited_policy(without_public_read(text))
            except NotAllowedHere:
                # A suspended policy stays as it is, and is reported as a blocked route.
                if not _BY_POLICY.isdisjoint(public_routes(bucket, has_links=False)):
                    raise
        if bucket.acl.value is not None:
            settings["acl"] = None
        if PublicRoute.WEBSITE in routes:
            settings["website"] = None
        if settings:
            await self.buckets.configure(bucket.id, settings, based_on=bucket)
        if PublicRoute.OBJECT_ACLS in routes:
            await self.set_ownership(bucket, None)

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
        """Store or remove the object ownership. Raises AclConflict.

        Switching ACLs on again ends the public ACLs of all earlier uploads.
        """
        bucket = self.catalog.bucket_by_id(bucket.id)
        if ownership is Ownership.ENFORCED and bucket.acl.value is not None:
            raise AclConflict
        documents: dict[str, Any] = {OWNERSHIP: ownership and ownership.value}
        if ownership is not None:
            self.require_feature(Feature.ACCESS_CONTROL)
        before = bucket.documents.entries.get(OWNERSHIP)
        if ownership not in (None, Ownership.ENFORCED) and before and not has_object_acls(bucket):
            self.require_feature(Feature.ACL_GENERATIONS)
            # Nodes that do this at the same time choose the same value.
            documents[ACL_GENERATION] = before.timestamp_us
        await self.buckets.set_documents(bucket.id, documents)


def edited_policy(text: str | None) -> PolicyDocument | None:
    """Return the stored form of a policy that gained or lost statements. The others may name a
    deleted key or a former name of the bucket, and are not checked again."""
    if text is None:
        return None
    # Only a JSON string can hold a lone surrogate, and there its escape is valid.
    text = policy_text(text.encode(errors="backslashreplace"))
    return policy_document(text, parse_policy(text))
