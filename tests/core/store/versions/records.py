"""Builds versions, listings and buckets for the tests of pure decisions."""

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp
from garage_lite.core.store.listing.pages import version_entry


def bucket_with(versioning=Versioning.ENABLED, **fields):
    return Bucket(BucketId(bytes(32)), created_ms=0, versioning=Lww(1, int(versioning)), **fields)


def file(time, **fields):
    """Return a version whose date, clock value and id are all made from one small number."""
    stamp = VersionTimestamp(time, 0, VersionId(bytes([time]) * 16))
    return ObjectVersion(stamp, VersionKind.INLINE, time, size=1, null=False)._replace(**fields)


def marker(time, **fields):
    return file(time, kind=VersionKind.DELETE_MARKER, size=0, **fields)


def attribute(name, value, timestamp=0):
    return LwwMap().set(name, value, timestamp)


def listed(key, *versions):
    """Return the entries of a key that has these versions, newest first."""
    return [version_entry(key, each, is_latest=each is versions[0]) for each in versions]


def times(entries):
    return [entry.mtime_ms for entry in entries]


def named(cases):
    """Return the arguments of `pytest.mark.parametrize` for a dict of named cases."""
    return {"argvalues": list(cases.values()), "ids": list(cases)}
