"""The paths of Admin API versions 0 and 1, as Garage 2 serves them.

A path that is equivalent to a version 2 operation runs that operation. The other paths return an
error that names the removed endpoint. This module does not depend on an HTTP library.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple


class LegacyPath(NamedTuple):
    name: str
    """The endpoint's name in versions 0 and 1."""
    operation: str | None
    """The equivalent version 2 operation, or None if the endpoint was removed."""
    members: tuple[tuple[str, str], ...] = ()
    """Pairs of query parameter and operation parameter, for endpoints whose names differ."""
    shows_secret: bool = False
    removed_in: int = 1
    """The API version that Garage names in its "no longer supported" error."""


_GLOBAL: Final = (("id", "bucketId"), ("alias", "globalAlias"))
_LOCAL: Final = (("id", "bucketId"), ("accessKeyId", "accessKeyId"), ("alias", "localAlias"))

_PATHS: Final[dict[tuple[str, str, str], LegacyPath]] = {
    ("GET", "status", ""): LegacyPath("GetClusterStatus", None),
    ("GET", "health", ""): LegacyPath("GetClusterHealth", "GetClusterHealth"),
    ("POST", "connect", ""): LegacyPath("ConnectClusterNodes", "ConnectClusterNodes"),
    ("GET", "layout", ""): LegacyPath("GetClusterLayout", "GetClusterLayout"),
    ("POST", "layout", ""): LegacyPath("UpdateClusterLayout", None),
    ("POST", "layout/apply", ""): LegacyPath("ApplyClusterLayout", "ApplyClusterLayout"),
    ("POST", "layout/revert", ""): LegacyPath("RevertClusterLayout", "RevertClusterLayout"),
    ("GET", "key", "id"): LegacyPath("GetKeyInfo", "GetKeyInfo"),
    ("GET", "key", "search"): LegacyPath("GetKeyInfo", "GetKeyInfo"),
    ("GET", "key", ""): LegacyPath("ListKeys", "ListKeys"),
    ("POST", "key", "id"): LegacyPath("UpdateKey", "UpdateKey"),
    ("POST", "key", ""): LegacyPath("CreateKey", "CreateKey"),
    ("POST", "key/import", ""): LegacyPath("ImportKey", "ImportKey"),
    ("DELETE", "key", "id"): LegacyPath("DeleteKey", None),
    ("GET", "bucket", "id"): LegacyPath("GetBucketInfo", "GetBucketInfo"),
    ("GET", "bucket", "globalAlias"): LegacyPath("GetBucketInfo", "GetBucketInfo"),
    ("GET", "bucket", ""): LegacyPath("ListBuckets", "ListBuckets"),
    ("POST", "bucket", ""): LegacyPath("CreateBucket", "CreateBucket"),
    ("PUT", "bucket", "id"): LegacyPath("UpdateBucket", "UpdateBucket"),
    ("DELETE", "bucket", "id"): LegacyPath("DeleteBucket", None),
    ("POST", "bucket/allow", ""): LegacyPath("BucketAllowKey", "AllowBucketKey"),
    ("POST", "bucket/deny", ""): LegacyPath("BucketDenyKey", "DenyBucketKey"),
    ("PUT", "bucket/alias/global", ""): LegacyPath("GlobalAliasBucket", "AddBucketAlias", _GLOBAL),
    ("DELETE", "bucket/alias/global", ""): LegacyPath(
        "GlobalUnaliasBucket", "RemoveBucketAlias", _GLOBAL
    ),
    ("PUT", "bucket/alias/local", ""): LegacyPath("LocalAliasBucket", "AddBucketAlias", _LOCAL),
    ("DELETE", "bucket/alias/local", ""): LegacyPath(
        "LocalUnaliasBucket", "RemoveBucketAlias", _LOCAL
    ),
}
_CONDITIONS: Final = ("id", "search", "globalAlias")
"""Query parameters that select between operations, in order of precedence."""

_REMOVED_IN_V0: Final = frozenset(
    {
        "GetClusterStatus",
        "GetClusterHealth",
        "GetClusterLayout",
        "UpdateClusterLayout",
        "ApplyClusterLayout",
        "ImportKey",
        "UpdateKey",
    }
)


def find_legacy_path(
    version: int, method: str, path: str, query: Collection[str]
) -> LegacyPath | None:
    """Return the endpoint at `path` (the part after /v0/ or /v1/), or None if there is none.

    `query` holds the names of the request's query parameters.
    """
    for condition in (*(name for name in _CONDITIONS if name in query), ""):
        found = _PATHS.get((method, path, condition))
        if found is None:
            continue
        if version == 0 and found.name in _REMOVED_IN_V0:
            return found._replace(operation=None, removed_in=0)
        return found._replace(shows_secret=version == 0 and found.name == "GetKeyInfo")
    return None
