"""The paths of Admin API versions 0 and 1, as Garage 2 serves them.

A path that is equivalent to a version 2 operation runs that operation. The other paths return an
error that names the removed endpoint. This module does not depend on an HTTP library.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple


class OldPath(NamedTuple):
    name: str
    """The endpoint's name in versions 0 and 1."""
    operation: str | None
    """The equivalent version 2 operation, or None if the endpoint was removed."""
    members: tuple[tuple[str, str], ...] = ()
    """Pairs of query parameter and operation parameter, for endpoints whose names differ."""
    shows_secret: bool = False
    gone_from: int = 1
    """The API version that Garage names in its "no longer supported" error."""


_GLOBAL: Final = (("id", "bucketId"), ("alias", "globalAlias"))
_LOCAL: Final = (("id", "bucketId"), ("accessKeyId", "accessKeyId"), ("alias", "localAlias"))

_PATHS: Final[dict[tuple[str, str, str], OldPath]] = {
    ("GET", "status", ""): OldPath("GetClusterStatus", None),
    ("GET", "health", ""): OldPath("GetClusterHealth", "GetClusterHealth"),
    ("POST", "connect", ""): OldPath("ConnectClusterNodes", "ConnectClusterNodes"),
    ("GET", "layout", ""): OldPath("GetClusterLayout", "GetClusterLayout"),
    ("POST", "layout", ""): OldPath("UpdateClusterLayout", None),
    ("POST", "layout/apply", ""): OldPath("ApplyClusterLayout", "ApplyClusterLayout"),
    ("POST", "layout/revert", ""): OldPath("RevertClusterLayout", "RevertClusterLayout"),
    ("GET", "key", "id"): OldPath("GetKeyInfo", "GetKeyInfo"),
    ("GET", "key", "search"): OldPath("GetKeyInfo", "GetKeyInfo"),
    ("GET", "key", ""): OldPath("ListKeys", "ListKeys"),
    ("POST", "key", "id"): OldPath("UpdateKey", "UpdateKey"),
    ("POST", "key", ""): OldPath("CreateKey", "CreateKey"),
    ("POST", "key/import", ""): OldPath("ImportKey", "ImportKey"),
    ("DELETE", "key", "id"): OldPath("DeleteKey", None),
    ("GET", "bucket", "id"): OldPath("GetBucketInfo", "GetBucketInfo"),
    ("GET", "bucket", "globalAlias"): OldPath("GetBucketInfo", "GetBucketInfo"),
    ("GET", "bucket", ""): OldPath("ListBuckets", "ListBuckets"),
    ("POST", "bucket", ""): OldPath("CreateBucket", "CreateBucket"),
    ("PUT", "bucket", "id"): OldPath("UpdateBucket", "UpdateBucket"),
    ("DELETE", "bucket", "id"): OldPath("DeleteBucket", None),
    ("POST", "bucket/allow", ""): OldPath("BucketAllowKey", "AllowBucketKey"),
    ("POST", "bucket/deny", ""): OldPath("BucketDenyKey", "DenyBucketKey"),
    ("PUT", "bucket/alias/global", ""): OldPath("GlobalAliasBucket", "AddBucketAlias", _GLOBAL),
    ("DELETE", "bucket/alias/global", ""): OldPath(
        "GlobalUnaliasBucket", "RemoveBucketAlias", _GLOBAL
    ),
    ("PUT", "bucket/alias/local", ""): OldPath("LocalAliasBucket", "AddBucketAlias", _LOCAL),
    ("DELETE", "bucket/alias/local", ""): OldPath(
        "LocalUnaliasBucket", "RemoveBucketAlias", _LOCAL
    ),
}
_CONDITIONS: Final = ("id", "search", "globalAlias")
"""Query parameters that select between operations, in order of precedence."""

_GONE_IN_0: Final = frozenset(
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


def old_path(version: int, method: str, path: str, query: Collection[str]) -> OldPath | None:
    """Return the endpoint at `path` (the part after /v0/ or /v1/), or None if there is none.

    `query` holds the names of the request's query parameters.
    """
    for condition in (*(name for name in _CONDITIONS if name in query), ""):
        found = _PATHS.get((method, path, condition))
        if found is None:
            continue
        if version == 0 and found.name in _GONE_IN_0:
            return found._replace(operation=None, gone_from=0)
        return found._replace(shows_secret=version == 0 and found.name == "GetKeyInfo")
    return None
