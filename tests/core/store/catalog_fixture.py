"""A fixture for bucket and key operations on real tables, which can also write rows directly."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, object_prefix, object_row, upload_row
from garage_lite.core.model.uploads import Upload
from garage_lite.core.store.access_keys import AccessKeys
from garage_lite.core.store.buckets import Buckets
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.table.schema import Update
from garage_lite.system import SystemEntropy
from tests.core.lone_buckets import lone_buckets
from tests.core.tables_on_disk import TablesOnDisk


@dataclass
class CatalogServices:
    """The bucket and access key services, with their tables and catalog cache."""

    disk: TablesOnDisk
    catalog: CatalogCache
    buckets: Buckets
    keys: AccessKeys

    async def key(self, name: str = "", *, may_create: bool = True) -> str:
        key = await self.keys.create(name)
        await self.keys.allow_create_bucket(key.id, may_create)
        return key.id

    async def put_row(self, bucket: BucketId, key: bytes, number: int, **fields: object) -> None:
        stamp = VersionTimestamp(
            self.disk.tables.next_timestamp(), 0, VersionId(number.to_bytes(16, "big"))
        )
        version = ObjectVersion(stamp, **{"kind": VersionKind.INLINE, "mtime_ms": 1, **fields})  # type: ignore[arg-type]
        row = object_row(object_prefix(bucket, key), stamp)
        await self.disk.tables.write([Update(row, version.encode())])

    async def put_upload(self, bucket: BucketId, key: bytes, upload: Upload) -> None:
        row = upload_row(bucket, key, VersionId(b"u" * 16))
        await self.disk.tables.write([Update(row, upload.encode())])


@pytest.fixture
async def services(tmp_path: Path) -> AsyncIterator[CatalogServices]:
    disk = await TablesOnDisk.open(tmp_path)
    catalog = await CatalogCache.load(disk.tables)
    yield CatalogServices(
        disk,
        catalog,
        lone_buckets(disk.tables, disk.clock, SystemEntropy()),
        AccessKeys(disk.tables, catalog, disk.clock, SystemEntropy()),
    )
    await disk.close()
