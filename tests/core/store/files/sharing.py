"""Policies, grants and moves on a simulated `Household`, whose bucket is named `home`."""

import json
from dataclasses import replace

from garage_lite.core.model.access.settings import (
    PUBLIC_ACCESS_BLOCK,
    Block,
    compiled,
    policy_document,
)
from garage_lite.core.model.accounts import Level
from garage_lite.core.store.files.continuing import StoppedRenames
from garage_lite.core.store.files.following import Following
from garage_lite.core.store.files.selection import Item, Selection
from garage_lite.core.store.settings import SharedSettings

HOME = "arn:aws:s3:::home"
WEBSITE = {"index_document": "index.html", "error_document": None}


def allow(pattern, action="s3:GetObject", **more):
    return {"Effect": "Allow", "Action": action, "Resource": f"{HOME}/{pattern}", **more}


def deny(pattern, action="s3:GetObject", **more):
    return allow(pattern, action, Effect="Deny", **more)


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


async def configure(h, *statements, is_website=False, is_restricted=False):
    """Name the bucket, and give it a policy with these statements, by default for everyone."""
    now_us = h.clock.now_us()
    bucket = replace(h.bucket, aliases=h.bucket.aliases.set("home", True, now_us))
    if statements:
        text = policy(*({"Principal": "*"} | each for each in statements))
        document = policy_document(text, compiled(text))
        bucket = replace(bucket, policy=bucket.policy.set(document, now_us))
    if is_website:
        bucket = replace(bucket, website=bucket.website.set(WEBSITE, now_us))
    if is_restricted:
        documents = bucket.documents.set(PUBLIC_ACCESS_BLOCK, [Block.POLICY.value], now_us)
        bucket = replace(bucket, documents=documents)
    await h.store_bucket(bucket)
    h.bucket = bucket


async def grant(h, name, folder, level=Level.READ, bucket=None):
    """Store a grant even if another makes it redundant, and create its account if need be."""
    account = h.account(name) or await h.accounts.create(name)
    bucket_id = (bucket or h.bucket).id
    await h.accounts.change(account, lambda now, us: now.with_level(bucket_id, folder, level, us))


def selection(names):
    """Select each key of `names`, with its value as the new name."""
    return Selection(tuple(Item(old.encode(), new.encode()) for old, new in names.items()))


def following(h, chosen, *, by=None, to=None):
    member = h.account(by).id if by else None
    target = (to or h.bucket).id
    return Following(h.jobs.services.sharing, h.bucket.id, target, chosen, member, seen={})


def settings_of(h):
    return SharedSettings(h.node.tables, h.catalog)


def stopped_renames(h, *, is_preview=False):
    return StoppedRenames(settings_of(h), h.node.listing, h.bucket.id, is_preview=is_preview)
