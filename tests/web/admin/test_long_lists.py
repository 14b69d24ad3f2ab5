"""Tests that lists of many buckets and keys are complete, and agree with the single entries."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import Account
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.rowkeys import counter_row
from garage_lite.core.store.catalog import transactions
from garage_lite.core.store.catalog.account_rows import account_update
from garage_lite.core.store.catalog.bucket_rows import bucket_update, key_update
from tests.web.admin import large_catalog as catalog
from tests.web.admin.conftest import Lone

PATTERNS = (
    *("*", "bucket-00001", "bucket-0000", "bucket-0000*", "bucket-00002/a/*", "bucket-00003*"),
    *("*3/*", "b?cket-00004/*", "bucket-*/a", "mine/*", "${aws:username}*", "bucket-00001/", "/*"),
)


def keys_with_patterns() -> list[AccessKey]:
    """Return keys with each pattern, on their own and in a member's or an administrator's name."""
    local = LwwMap({"mine": Lww(1, catalog.bucket_id(5).hex())})
    texts = [
        catalog.policy({"Action": "s3:*", member: f"arn:aws:s3:::{pattern}"})
        for pattern in PATTERNS
        for member in ("Resource", "NotResource")
    ]
    return [
        AccessKey(
            f"GK{number}-{len(account)}",
            catalog.SECRET,
            1,
            local_aliases=local,
            account=account,
            policy=Lww(1, text),
        )
        for number, text in enumerate(texts)
        for account in ("", "1:boss", "1:bucket-00002", "1:nobody")
    ]


@pytest.mark.tier("medium")
async def test_a_list_shows_what_each_entry_does(lone: Lone) -> None:
    own = catalog.policy({"Action": "s3:*", "Resource": "arn:aws:s3:::${aws:username}/*"})
    accounts = (
        Account("boss", 1).with_settings(1, admin=True),
        Account("bucket-00002", 1).with_settings(1, policy=own),
    )
    rows = [*map(account_update, accounts), *map(key_update, keys_with_patterns())]
    nameless = bucket_update(Bucket(catalog.bucket_id(99), 1))
    await catalog.store(lone.disk.replica, [*catalog.catalog_rows(6), *rows, nameless])
    by_condition = {
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": f"arn:aws:s3:::{catalog.name_of(0)}/*",
        "Condition": {"StringEquals": {"aws:userid": catalog.key_id(1)}},
    }
    first = {"bucketId": catalog.bucket_id(0).hex(), "policy": catalog.policy(by_condition)}
    await lone.do("SetBucketPolicy", first)
    await lone.disk.store.commit([(counter_row(catalog.bucket_id(1)), Counters(3, 30).encode())])
    keys = await lone.do("ListKeysInfo")
    assert keys == [await lone.do("GetKeyInfo", {"id": each["accessKeyId"]}) for each in keys]
    for field in ("buckets", "presets", "policyBuckets", "identityBuckets"):
        assert any(each.get(field) for each in keys)
    buckets = await lone.do("ListBucketsInfo")
    assert sorted(each["bytes"] for each in buckets) == [0] * 6 + [30]
    for each in buckets:
        assert each.items() <= (await lone.do("GetBucketInfo", {"id": each["id"]})).items()


@pytest.mark.parametrize(
    "count",
    [
        pytest.param(1001, marks=pytest.mark.tier("medium")),
        pytest.param(10_001, marks=pytest.mark.tier("slow")),
    ],
)
async def test_a_list_without_a_limit_is_complete(lone: Lone, count: int) -> None:
    ids = [catalog.bucket_id(number) for number in range(count)]
    rows = [bucket_update(Bucket(each, 1)) for each in ids]
    rows += [key_update(AccessKey(catalog.key_id(n), catalog.SECRET, 1)) for n in range(count)]
    await catalog.store(lone.disk.replica, rows)
    await lone.disk.store.commit([(counter_row(max(ids)), Counters(3, 30).encode())])
    for name in ("ListBuckets", "ListBucketsInfo", "ListKeys", "ListKeysInfo"):
        assert len(await lone.do(name)) == count
    (last,) = await lone.do("ListBucketsInfo", {"offset": max(ids).hex(), "limit": 5})
    found = await lone.do("GetClusterStatistics")
    assert (last["objects"], found["totalObjectCount"], found["totalObjectBytes"]) == (3, 3, 30)


async def test_a_deletion_does_not_shorten_or_fail_a_page(lone: Lone) -> None:
    await catalog.store(lone.disk.replica, catalog.catalog_rows(5))
    names = lone.context.catalog
    rows = [bucket_update(replace(each, deleted=True)) for each in names.buckets()]
    rows += [key_update(replace(each, deleted=True)) for each in names.access_keys()]
    pages = asyncio.gather(lone.do("ListBucketsInfo"), lone.do("ListKeysInfo"))
    await asyncio.sleep(0)
    for row in rows:
        names.refresh(*row)
    assert [len(page) for page in await pages] == [5, 7]


@pytest.mark.tier("slow")
async def test_a_key_leaves_more_buckets_than_one_record_holds(lone: Lone) -> None:
    rights, notes = LwwMap({catalog.WIDE_KEY: Lww(1, 1)}), LwwMap({"note": Lww(1, "x" * 20_000)})
    for number in range(300):
        bucket = Bucket(catalog.bucket_id(number), 1, keys=rights, documents=notes)
        await catalog.store(lone.disk.replica, [bucket_update(bucket)])
    await catalog.store(lone.disk.replica, [key_update(AccessKey(catalog.WIDE_KEY, "", 1))])
    await lone.do("DeleteKey", {"id": catalog.WIDE_KEY})
    assert not any(each.keys.get(catalog.WIDE_KEY) for each in lone.context.catalog.buckets())


@pytest.mark.tier("medium")
async def test_only_expired_keys_and_tokens_are_deleted(lone: Lone, monkeypatch) -> None:
    monkeypatch.setattr(transactions, "_ROWS_PER_RECORD", 2)
    await catalog.store(lone.disk.replica, catalog.catalog_rows(11))
    kept = await lone.do("CreateAdminToken", {"name": "kept"})
    first, second = await asyncio.gather(*(lone.do("DeleteExpiredKeys") for _ in range(2)))
    expired = {catalog.key_id(number) for number in (0, 5, 10)}
    assert {each["id"] for each in first + second} == expired
    names = lone.context.catalog
    assert len(names.access_keys()) == 10
    assert {key for each in names.buckets() for key, _ in each.keys.items()} == {catalog.WIDE_KEY}
    assert len(await lone.do("DeleteExpiredAdminTokens")) == 11
    assert [each.id for each in names.admin_tokens()] == [kept["id"]]
    assert await lone.do("DeleteExpiredKeys") == await lone.do("DeleteExpiredAdminTokens") == []
