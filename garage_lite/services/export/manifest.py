"""The records of an export's manifest, one JSON object a line. The manual documents the fields.

Records of objects are in the order of `position`, so that a later run can compare them with the
bucket's listing without holding either in memory.
"""

from __future__ import annotations

import base64
import json
import re
from typing import Any, Final

from garage_lite.core.model.buckets import Bucket, Permission
from garage_lite.core.model.file_dates import file_date_ms
from garage_lite.core.model.file_paths import key_text
from garage_lite.core.model.lifecycle import DAY_MS
from garage_lite.core.model.object_lock.retention import lock_of
from garage_lite.core.model.objects import ChecksumType, ObjectVersion
from garage_lite.core.model.tags import from_attributes
from garage_lite.core.model.vault import former_locks, is_vault
from garage_lite.core.store.bucket_settings import SETTINGS
from garage_lite.services.export.source import BucketFacts, Entry
from garage_lite.web.admin.protocol.fields import format_date

FORMAT: Final = 1
FILE_TIME: Final = "fileModifiedMs"
_FAT_START_MS: Final = 315_619_200_000
"""2 January 1980, which FAT can store in every time zone."""
_USER_METADATA: Final = "x-amz-meta-"
_UNSAFE: Final = re.compile("[\x7f-\x9f\u2028\u2029\ud800-\udfff]")
"""Characters that JSON allows in a string, but that control a terminal or end a line."""
_INVERT: Final = bytes(range(255, -1, -1))

Record = dict[str, Any]
Position = tuple[bytes, bytes]


def encode(record: Record) -> bytes:
    text = json.dumps(record, ensure_ascii=False)
    return _UNSAFE.sub(lambda match: f"\\u{ord(match[0]):04x}", text).encode() + b"\n"


def file_time_ms(record: Record) -> Any:
    """Return the date of a record's file."""
    return record.get(FILE_TIME, record["modifiedMs"])


def decode(line: bytes) -> Record | None:
    """Parse one line. Return None if it is incomplete or not a valid record."""
    try:
        record: Record = json.loads(line)
        if record["type"] == "object":
            position(record)
            fields = (record["path"] or "", record["size"], file_time_ms(record), record["status"])
            if [type(value) for value in fields] != [str, int, int, str]:
                return None
    except ValueError, LookupError, TypeError, AttributeError:
        return None
    return record if line.endswith(b"\n") else None


def position(record: Record) -> Position:
    """Return the sort key of an object record: by key, the current version, then newest first."""
    timestamp = bytes.fromhex(record["timestamp"])
    order = b"" if record["current"] else timestamp.translate(_INVERT)
    return record["key"].encode(errors="surrogateescape"), order


def object_record(entry: Entry) -> Record:
    """Describe a version. The caller sets `status` and `path`."""
    version = entry.version
    record: Record = {
        "type": "object",
        "key": key_text(entry.key),
        "path": None,
        "status": "deleteMarker",
        "current": entry.current,
        "versionId": version.version_id,
        "timestamp": version.timestamp.text,
        "size": version.size,
        "modified": format_date(version.mtime_ms),
        "modifiedMs": version.mtime_ms,
    }
    if not version.has_data:
        return record
    headers: dict[str, str] = {}
    metadata: dict[str, str] = {}
    for name, value in version.headers:
        group = metadata if name.startswith(_USER_METADATA) else headers
        short = name.removeprefix(_USER_METADATA)
        group[short] = f"{group[short]},{value}" if short in group else value
    # A file system would clamp an unusual date, and the file would then look changed.
    own_ms = file_date_ms(version.headers, version.mtime_ms)
    record[FILE_TIME] = own_ms if _FAT_START_MS <= own_ms < version.mtime_ms else version.mtime_ms
    encryption = version.meta.encryption
    retention, legal_hold = lock_of(version.attributes)
    if retention is not None:
        record["retention"] = {"mode": retention.mode.value, "until": retention.until_text}
    if legal_hold is not None:
        record["legalHold"] = legal_hold
    return record | {
        "etag": version.etag_text,
        "headers": headers,
        "metadata": metadata,
        "tags": dict(from_attributes(version.attributes)),
        "checksum": _checksum(version),
        "sseCustomerKeyMd5": (encryption.key_md5 or None) if encryption else None,
    }


def _checksum(version: ObjectVersion) -> Record | None:
    checksum = version.meta.checksum
    if checksum is None:
        return None
    value = base64.b64encode(checksum.value).decode()
    if checksum.type is ChecksumType.COMPOSITE:
        value += f"-{version.parts}"
    return {"algorithm": checksum.algorithm, "type": checksum.type.name, "value": value}


def bucket_record(bucket: BucketFacts, source: str, all_versions: bool, now_ms: int) -> Record:
    """Return the manifest's first record."""
    return {
        "type": "bucket",
        "format": FORMAT,
        "id": bucket.id.hex(),
        "started": format_date(now_ms),
        "source": source,
        "allVersions": all_versions,
        "warnings": bucket.warnings,
        "settings": None if bucket.settings is None else _settings(bucket.settings),
    }


def _settings(bucket: Bucket) -> Record:
    rights = (Permission.READ, Permission.WRITE, Permission.OWNER, Permission.EDIT)
    return {
        "created": format_date(bucket.created_ms),
        "globalAliases": [name for name, _ in bucket.aliases.items()],
        "localAliases": [name for name, _ in bucket.local_aliases.items()],
        "permissions": {
            key_id: [str(right.name).lower() for right in rights if right & granted]
            for key_id, granted in bucket.keys.items()
        },
        **{setting.json_name: setting.json(bucket) for setting in SETTINGS},
        "vault": is_vault(bucket),
        "formerVaultPeriods": [
            {"days": lock.period_ms // DAY_MS, "ended": format_date(lock.ended_ms or 0)}
            for lock in former_locks(bucket)
        ],
    }
