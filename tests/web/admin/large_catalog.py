"""Catalog rows of any size, in which keys and accounts have rights in every possible way."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Iterator
from dataclasses import replace
from itertools import islice

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.disk.replica import Replica
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.grants import Access, Grant
from garage_lite.core.model.access.parser import parse_policy
from garage_lite.core.model.access.presets import rewrite
from garage_lite.core.model.access.settings import policy_document
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import Account, Level
from garage_lite.core.model.admin_tokens import AdminToken
from garage_lite.core.model.buckets import Alias, Bucket, Permission
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.store.catalog.account_rows import account_update
from garage_lite.core.store.catalog.bucket_rows import bucket_update, key_update
from garage_lite.core.table.schema import Update

MEMBER = Account("member", 1)
"""It has a right in every bucket."""
SECRET = "5e" * 32


def bucket_id(number: int) -> BucketId:
    return BucketId(hashlib.sha256(b"%d" % number).digest())


def name_of(number: int) -> str:
    return f"bucket-{number:05}"


def key_id(number: int) -> str:
    return f"GK{number:024x}"


WIDE_KEY, MEMBER_KEY = key_id(10**6), key_id(10**6 + 1)
"""The first has a permission and a local alias in every bucket. The second is MEMBER's."""


def policy(*statements: dict[str, object]) -> str:
    allowed = [{"Effect": "Allow", **each} for each in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": allowed})


async def store(replica: Replica, rows: Iterable[Update]) -> None:
    rest = iter(rows)
    while some := list(islice(rest, 200)):
        await replica.apply(some, 0, None, False)


def catalog_rows(count: int) -> Iterator[Update]:
    """Yield about `count` buckets, keys and tokens, and a fifth as many accounts. One in five keys
    and all tokens have expired."""
    for number in range(count):
        yield from _rows_of(number)
    ids = [bucket_id(number).hex() for number in range(count)]
    local = LwwMap({f"own-{each[:8]}": Lww(1, each) for each in ids})
    yield key_update(AccessKey(WIDE_KEY, SECRET, 1, local_aliases=local))
    levels = LwwMap({f"{each}/": Lww(1, Level.READ.value) for each in ids})
    yield account_update(replace(MEMBER, levels=levels))
    yield key_update(AccessKey(MEMBER_KEY, SECRET, 1, account=MEMBER.id))


def _rows_of(number: int) -> Iterator[Update]:
    own, name = bucket_id(number), name_of(number)
    key = AccessKey(key_id(number), SECRET, 1, name=Lww(1, f"key-{number}"))
    rights, text = {WIDE_KEY: Lww(1, int(Permission.READ))}, None
    resources = [f"arn:aws:s3:::{name}", f"arn:aws:s3:::{name}/*"]
    match number % 5:
        case 0:
            rights[key.id] = Lww(1, int(Permission.ALL))
            key = replace(key, expiration_ms=Lww(1, 1))
        case 1:
            text = rewrite(None, name, bool, Grant(key.id, Access.READ, "folder/"))
        case 2:
            text = policy({"Principal": {"AWS": key.id}, "Action": "s3:*", "Resource": resources})
        case 3:
            listing = {"Action": "s3:ListAllMyBuckets", "Resource": "*"}
            own_policy = policy(listing, {"Action": "s3:*", "Resource": resources})
            key = replace(key, policy=Lww(1, own_policy))
        case _:
            account = Account(f"person-{number}", 1).with_level(own, "", Level.WRITE, 1)
            key = replace(key, account=account.id)
            yield account_update(account)
    bucket = Bucket(
        own,
        1,
        aliases=LwwMap({name: Lww(1, True)}),
        local_aliases=LwwMap({f"{WIDE_KEY}:own-{own.hex()[:8]}": Lww(1, True)}),
        keys=LwwMap(rights),
        website=Lww(1, {"index_document": "index.html", "error_document": None}),
    )
    if text is not None:
        bucket = replace(bucket, policy=Lww(1, policy_document(text, parse_policy(text))))
    yield bucket_update(bucket)
    yield key_update(key)
    yield Update(catalog_row(Table.ALIAS, name.encode()), Alias(Lww(1, own)).encode())
    token = AdminToken(f"{number:024x}", "hash", 1, name=key.name, expiration_ms=Lww(1, 1))
    yield Update(catalog_row(Table.TOKEN, token.id.encode()), token.encode())
