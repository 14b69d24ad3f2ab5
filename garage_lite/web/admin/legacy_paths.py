"""The paths of the Admin API's versions 0 and 1, as Garage 2 answers them.

Those that mean the same as an operation of version 2 are that operation; of the others it says by
name that they are gone. Knows no HTTP library.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, NamedTuple


class OldPath(NamedTuple):
    name: str
    """As versions 0 and 1 called it."""
    operation: str | None
    """Of version 2; None: it is gone."""
    members: tuple[tuple[str, str], ...] = ()
    """Fields of the query and the members they are, where these differ."""
    shows_secret: bool = False
    gone_from: int = 1
    """The version that Garage says it is gone from."""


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
"""Fields of the query that choose between operations, in this order."""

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
    """What `path` (after /v0/ or /v1/) with fields of these names in its query is; None: there is
    nothing."""
    for condition in (*(name for name in _CONDITIONS if name in query), ""):
        found = _PATHS.get((method, path, condition))
        if found is None:
            continue
        if version == 0 and found.name in _GONE_IN_0:
            return found._replace(operation=None, gone_from=0)
        return found._replace(shows_secret=version == 0 and found.name == "GetKeyInfo")
    return None
