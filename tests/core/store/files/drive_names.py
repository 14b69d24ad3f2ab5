"""Versions and names for the tables that test a drive's pure decisions."""

from types import SimpleNamespace

from garage_lite.core.model.objects import ObjectVersion, VersionKind, VersionTimestamp
from garage_lite.core.store.files.tree import Name

ETAG = '"' + "ab" * 16 + '"'
"""That of every `version`."""
OTHER_ETAG = '"' + "cd" * 16 + '"'


def version(**fields):
    timestamp = VersionTimestamp(1, 0, bytes(16))
    usual = ObjectVersion(timestamp, VersionKind.INLINE, 0, size=5, etag=b"\xab" * 16, null=False)
    return usual._replace(**fields)


def free_name(path, bucket=b"bucket"):
    return Name(SimpleNamespace(bucket=SimpleNamespace(id=bucket)), path)


def file(path, bucket=b"bucket", **fields):
    return free_name(path, bucket)._replace(version=version(**fields))


def folder(path):
    return free_name(path)._replace(is_folder=True)
