"""The routes by which a bucket is open to requests without a permission, and the changes to its
policy that open and close it."""

from __future__ import annotations

from dataclasses import replace
from enum import StrEnum
from typing import Final

from garage_lite.core.errors import NotAllowedHere
from garage_lite.core.model.access.actions import GET_OBJECT
from garage_lite.core.model.access.parser import parse_policy
from garage_lite.core.model.access.presets import edit_statements
from garage_lite.core.model.access.settings import (
    PUBLIC_ACCESS_BLOCK,
    Block,
    blocks,
    has_public_objects,
    is_listed_by_acl,
    is_plain_public,
    is_restricted,
    policy_of,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.text.message import said

_SID: Final = "PublicRead"


class PublicRoute(StrEnum):
    POLICY = "policy"
    NETWORK = "network"
    """The policy needs no key from certain networks, and is not public otherwise."""
    ACL = "acl"
    """The bucket's ACL lets everyone, or every access key, list it."""
    OBJECT_ACLS = "objectAcls"
    """Single objects may be public. Only a scan of all objects could tell whether any is."""
    WEBSITE = "website"
    SHARE_LINKS = "shareLinks"


def public_routes(bucket: Bucket, *, has_links: bool) -> list[PublicRoute]:
    """Return the routes that the public access block leaves open. Deny statements can narrow
    them."""
    policy = policy_of(bucket)
    allows = []
    if policy is not None and not is_restricted(bucket, policy):
        allows = [each for each in policy.statements if each.everyone and not each.deny]
    is_public = any(each.is_public for each in allows)
    by_network = any(
        {test.operator for test in each.conditions if test.excludes_public} == {"IpAddress"}
        for each in allows
    )
    is_open = {
        PublicRoute.POLICY: is_public,
        PublicRoute.NETWORK: by_network and not is_public,
        PublicRoute.ACL: is_listed_by_acl(bucket),
        PublicRoute.OBJECT_ACLS: has_public_objects(bucket),
        PublicRoute.WEBSITE: bucket.website.value is not None and not blocks(bucket, Block.POLICY),
        PublicRoute.SHARE_LINKS: has_links and not blocks(bucket, Block.POLICY),
    }
    return [route for route in PublicRoute if is_open[route]]


def unblocked_routes(bucket: Bucket, *, has_links: bool) -> list[PublicRoute]:
    """Return the routes that would be open without the public access block."""
    documents = bucket.documents.set(PUBLIC_ACCESS_BLOCK, None, 0)
    return public_routes(replace(bucket, documents=documents), has_links=has_links)


def with_public_read(text: str | None, bucket_name: str) -> str | None:
    """Return the policy with a statement that lets everyone read every object."""
    for each in () if text is None else parse_policy(text).statements:
        if is_plain_public(each) and GET_OBJECT in each.actions and "*" in each.objects.texts:
            return text
    resource = f"arn:aws:s3:::{bucket_name}/*"
    added: dict[str, object] = {
        "Effect": "Allow",
        "Principal": "*",
        "Action": GET_OBJECT,
        "Resource": resource,
    }

    def add(statements: list[dict[str, object]]) -> list[dict[str, object]]:
        is_taken = any(each.get("Sid") == _SID for each in statements)
        return [*statements, added if is_taken else {"Sid": _SID, **added}]

    return edit_statements(text, add)


def without_public_read(text: str) -> str | None:
    """Return the policy without the statements that let everyone read or list, or None if no other
    is left. Raises NotAllowedHere if a statement for everyone says more than that."""
    dropped = set()
    for index, each in enumerate(parse_policy(text).statements):
        is_for_keys = any(c.excludes_public and c.operator != "IpAddress" for c in each.conditions)
        if each.deny or not each.everyone or is_for_keys:
            continue
        if not is_plain_public(each):
            raise NotAllowedHere(
                said(
                    t"Statement {index + 1} of the bucket policy allows requests without a key,"
                    t" and has conditions, exceptions or actions other than reading and listing."
                    t" Nothing was changed. Edit the policy to remove that statement."
                )
            )
        dropped.add(index)
    return edit_statements(
        text, lambda found: [each for index, each in enumerate(found) if index not in dropped]
    )
