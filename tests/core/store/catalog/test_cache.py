"""Tests that the catalog cache matches the rows, in whatever order it receives them."""

from __future__ import annotations

import random
from dataclasses import replace
from pathlib import Path

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import NoSuchBucket, StorageFailed
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Alias, Bucket, Permission
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.table.schema import Update
from tests.core.tables_on_disk import TablesOnDisk

RED, BLUE = BucketId(b"\x01" * 32), BucketId(b"\x01\x02" * 16)


def bucket_row(bucket: Bucket) -> Update:
    return Update(catalog_row(Table.BUCKET, bucket.id), bucket.encode())


def alias_row(name: str, target: BucketId | None, stamp: int = 1) -> Update:
    key = catalog_row(Table.ALIAS, name.encode())
    return Update(key, Alias(Lww(stamp, target)).encode())


def key_row(key: AccessKey) -> Update:
    return Update(catalog_row(Table.KEY, key.id.encode()), key.encode())


def local(name: str, target: BucketId) -> LwwMap[str]:
    return LwwMap({name: Lww(1, target.hex())})


GRANTED: LwwMap[int] = LwwMap({"GKone": Lww(1, int(Permission.READ))})
ROWS = [
    bucket_row(Bucket(RED, 5, keys=GRANTED)),
    bucket_row(Bucket(BLUE, 6)),
    alias_row("red", RED),
    alias_row("blue", BLUE),
    alias_row("shared", RED),
    key_row(AccessKey("GKone", "s", 7)),
    key_row(AccessKey("GKtwo", "s", 8, local_aliases=local("shared", BLUE))),
]


def told(*rows: Update) -> CatalogCache:
    catalog = CatalogCache(None)
    for row in rows:
        catalog.refresh(*row)
    return catalog


def test_a_local_alias_wins_over_the_global_one() -> None:
    catalog = told(*ROWS)
    assert catalog.resolve("shared").id == RED
    assert catalog.resolve("shared", "GKone").id == RED
    assert catalog.resolve("shared", "GKtwo").id == BLUE
    assert catalog.resolve("shared", "GKunknown").id == RED


def test_a_deleted_key_has_no_names() -> None:
    catalog = told(*ROWS, key_row(AccessKey("GKtwo", "", 8, deleted=True)))
    assert catalog.resolve("shared", "GKtwo").id == RED
    assert catalog.key("GKtwo") is None
    assert [key.id for key in catalog.access_keys()] == ["GKone"]


@pytest.mark.parametrize("name", ["", "nothing", RED.hex()])
def test_clients_reach_only_by_name(name: str) -> None:
    with pytest.raises(NoSuchBucket):
        told(*ROWS).resolve(name, "GKone")


def test_a_deleted_bucket_is_gone_under_all_its_names() -> None:
    catalog = told(*ROWS, bucket_row(Bucket(RED, 5, deleted=True)))
    for name in ("red", "shared"):
        with pytest.raises(NoSuchBucket):
            catalog.resolve(name)
    with pytest.raises(NoSuchBucket):
        catalog.bucket_by_id(RED)
    assert [bucket.id for bucket in catalog.buckets()] == [BLUE]


def test_buckets_of_a_key_are_those_it_has_a_right_on_or_a_name_for() -> None:
    catalog = told(*ROWS)
    assert [bucket.id for bucket in catalog.buckets_of("GKone")] == [RED]
    assert [bucket.id for bucket in catalog.buckets_of("GKtwo")] == [BLUE]
    assert catalog.buckets_of("GKunknown") == []


def test_the_order_of_changes_does_not_matter() -> None:
    rows = [
        *ROWS,
        alias_row("red", None, stamp=9),
        bucket_row(Bucket(BLUE, 6, website=Lww(3, "later"))),
        bucket_row(Bucket(BLUE, 6, website=Lww(2, "earlier"))),
    ]
    shuffler = random.Random(7)
    for _ in range(50):
        shuffler.shuffle(rows)
        catalog = told(*rows)
        assert catalog.bucket_by_id(BLUE).website.value == "later"
        with pytest.raises(NoSuchBucket):
            catalog.resolve("red")


def test_rows_that_are_dropped_are_forgotten() -> None:
    catalog = told(*ROWS)
    for key, _ in ROWS:
        catalog.refresh(key, None)
    assert catalog.buckets() == []
    assert catalog.access_keys() == []
    with pytest.raises(NoSuchBucket):
        catalog.resolve("red")


def test_other_tables_are_passed_over_and_damage_is_an_error() -> None:
    catalog = told(Update(catalog_row(Table.OBJECT, b"x"), b"garbage"))
    assert catalog.buckets() == []
    with pytest.raises(StorageFailed):
        catalog.refresh(catalog_row(Table.BUCKET, RED), b"garbage")
    with pytest.raises(StorageFailed):
        catalog.refresh(catalog_row(Table.KEY, b"\xff"), key_row(ROWS_KEY).value)


ROWS_KEY = AccessKey("GKone", "s", 7)


async def test_it_loads_what_is_stored_and_follows_what_is_written(tmp_path: Path) -> None:
    disk = await TablesOnDisk.open(tmp_path)
    await disk.tables.write(ROWS[:3])
    catalog = await CatalogCache.load(disk.tables)
    assert catalog.resolve("red").id == RED
    await disk.tables.write(ROWS[3:])
    assert catalog.resolve("blue").id == BLUE
    renamed = replace(ROWS_KEY, name=Lww(3, "new"))
    await disk.tables.write([key_row(renamed)])
    found = catalog.key("GKone")
    assert found is not None
    assert found.name.value == "new"
    await disk.close()
