"""Rebuilds the records of cluster keys from the versions that they encrypt, on a stopped node.

A key without a record still decrypts, but recovery kits leave it out and it cannot be imported.
"""

from __future__ import annotations

from contextlib import suppress

from garage_lite.core.crdt import Lww
from garage_lite.core.disk.lsm.doctor import ExaminedStore
from garage_lite.core.errors import StorageFailed
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import Table, catalog_row, timestamp_of
from garage_lite.core.model.settings import Setting
from garage_lite.core.store.keyring.keys import wrapping_id
from garage_lite.core.store.keyring.records import PREFIX, KeyRecord


def lost_records(store: ExaminedStore) -> dict[str, tuple[bytes, bytes]]:
    """Return a row for each key that a version needs and that has none, by key id. This blocks.

    The rows have the lowest timestamp and generation, so they lose against any that are left.
    """
    first_use_ms: dict[str, int] = {}
    for keys, values in store.scan(bytes((Table.OBJECT,)), bytes((Table.OBJECT + 1,))):
        for key, value in zip(keys, values, strict=True):
            with suppress(StorageFailed):  # The check of the rows reports it.
                version = ObjectVersion.decode(timestamp_of(key), value)
                encryption = version.meta.encryption
                if encryption is not None and encryption.wrapped_key is not None:
                    key_id, used_ms = wrapping_id(encryption.wrapped_key), version.mtime_ms
                    first_use_ms[key_id] = min(used_ms, first_use_ms.get(key_id, used_ms))
    rows = {}
    for key_id, used_ms in first_use_ms.items():
        row = catalog_row(Table.SETTING, (PREFIX + key_id).encode())
        with suppress(StorageFailed):  # The check of the files reports it.
            if store.get(row) is None:
                document = KeyRecord(0, key_id, used_ms, used=True).document()
                rows[key_id] = row, Setting(Lww(1, document)).encode()
    return rows
