"""Updates the mutable attributes of a version, such as its tags.

The version is read, and then written back to a quorum with the attribute set. Nothing else changes,
including its ETag and modification time.

Concurrent changes to the version still take effect. A superseded version is dropped again by any
replica that receives it late. A deleted version stays deleted, because deletion wins the merge, and
its tags are deleted with it.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from garage_lite.core.errors import OperationAborted
from garage_lite.core.ids import BucketId
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.quotas import Growth
from garage_lite.core.model.rowkeys import object_prefix
from garage_lite.core.store.objects.lookup import find
from garage_lite.core.store.objects.writer import Storage

_ATTEMPTS_MAX: Final = 16


async def set_attribute(
    storage: Storage,
    bucket: BucketId,
    key: bytes,
    version_id: str | None,
    name: str,
    value: Any,
) -> ObjectVersion:
    """Set an attribute of the current or the given version, and return the updated version.

    `value` is a document, or None to unset the attribute. The change is durable on return.

    Raises NoSuchKey and NoSuchVersion like `find`, QuorumNotReached, DiskFull, QuotaExceeded, or
    OperationAborted if concurrent writes keep replacing the version.
    """
    tables, quotas = storage.tables, storage.quotas
    for _ in range(_ATTEMPTS_MAX):
        version = await find(tables, bucket, key, version_id)
        attributes = version.attributes.set(name, value, tables.next_timestamp())
        changed = version._replace(attributes=attributes)
        limited = None if value is None else quotas.limited(bucket)
        async with quotas.reserving(limited, partial(_growth, version, changed)):
            if await tables.active.rewrite_version(object_prefix(bucket, key), changed):
                return changed
    raise OperationAborted


async def _growth(old: ObjectVersion, new: ObjectVersion) -> Growth:
    return Growth(metadata_bytes=len(new.encode()) - len(old.encode()))
