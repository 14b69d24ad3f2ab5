"""Tests for creating, importing, finding, changing and deleting access keys, on real tables."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import (
    InvalidArgument,
    KeyAlreadyExists,
    NoSuchAccessKey,
    NoSuchBucket,
)
from garage_lite.core.model.buckets import Permission
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.catalog.names import check_access_key
from tests.core.store.catalog_fixture import CatalogServices, services

__all__ = ["services"]


async def test_a_new_key_has_no_right(services: CatalogServices) -> None:
    key = await services.keys.create("backup")
    check_access_key(key.id, key.secret)
    found = services.catalog.key(key.id)
    assert found == key
    assert (found.name.value, found.create_bucket.value) == ("backup", False)
    assert not found.expired(services.disk.clock.now_ms() + 10**15)


async def test_keys_differ(services: CatalogServices) -> None:
    first, second = await services.keys.create("a"), await services.keys.create("a")
    assert first.id != second.id
    assert first.secret != second.secret


async def test_an_imported_key_is_as_given_and_never_replaced(services: CatalogServices) -> None:
    await services.keys.import_key("minioadmin", "s" * 16, "old one")
    with pytest.raises(KeyAlreadyExists):
        await services.keys.import_key("minioadmin", "t" * 16, "other")
    found = services.catalog.key("minioadmin")
    assert found is not None
    assert (found.secret, found.name.value) == ("s" * 16, "old one")
    with pytest.raises(InvalidArgument):
        await services.keys.import_key("no", "s" * 16, "")


async def test_a_key_is_renamed_allowed_and_expires(services: CatalogServices) -> None:
    key = await services.keys.create("old")
    now_ms = services.disk.clock.now_ms()
    await services.keys.rename(key.id, "new")
    await services.keys.allow_create_bucket(key.id, True)
    await services.keys.set_expiration(key.id, now_ms + 10)
    found = services.catalog.key(key.id)
    assert found is not None
    assert (found.name.value, found.create_bucket.value) == ("new", True)
    assert (found.expired(now_ms + 9), found.expired(now_ms + 10)) == (False, True)
    await services.keys.set_expiration(key.id, None)
    assert not services.catalog.access_keys()[0].expired(now_ms + 10)
    for change in (services.keys.rename("GKx", ""), services.keys.set_expiration("GKx", 1)):
        with pytest.raises(NoSuchAccessKey):
            await change


async def test_a_deleted_key_takes_its_rights_and_names_along(services: CatalogServices) -> None:
    key, other = await services.key(), await services.key()
    bucket_id = await services.buckets.create_by_key("photos", key)
    await services.buckets.allow(bucket_id, other, Permission.READ)
    await services.buckets.add_local_alias(bucket_id, key, "mine")
    await services.keys.delete(key)
    bucket = services.catalog.bucket_by_id(bucket_id)
    assert list(bucket.keys.items()) == [(other, int(Permission.READ))]
    assert list(bucket.local_aliases.items()) == []
    assert list(bucket.aliases.items()) == [("photos", True)]
    assert services.catalog.key(key) is None
    with pytest.raises(NoSuchBucket):
        services.catalog.resolve("mine", key)
    with pytest.raises(NoSuchAccessKey):
        await services.keys.delete(key)
    with pytest.raises(KeyAlreadyExists):
        await services.keys.import_key(key, "s" * 16, "")


async def test_a_deleted_key_leaves_no_secret_behind(services: CatalogServices) -> None:
    key = await services.keys.create("a")
    await services.keys.delete(key.id)
    rows = await services.disk.rows(Table.KEY)
    assert all(key.secret.encode() not in row for row in rows.values())


async def test_keys_are_found_by_id_name_or_start(services: CatalogServices) -> None:
    for key_id, name in (("GKaaaa01", "alice"), ("GKaabb02", "Bob"), ("GKaaaa01-long", "x")):
        await services.keys.import_key(key_id, "s" * 16, name)
    find = services.keys.find
    assert find("GKaaaa01").id == "GKaaaa01"
    assert find("gkaab").id == "GKaabb02"
    assert find("ALICE").id == "GKaaaa01"
    assert find("bob").id == "GKaabb02"
    with pytest.raises(InvalidArgument, match="3 access keys"):
        find("gk")
    for pattern in ("", "carol", "ali"):
        with pytest.raises(NoSuchAccessKey):
            find(pattern)
