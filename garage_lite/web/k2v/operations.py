"""Routing table that maps a request to one of K2V's nine operations and its permission."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from garage_lite.web.http.response import HttpResponse
from garage_lite.web.k2v import batches, items
from garage_lite.web.k2v.context import K2vContext
from garage_lite.web.k2v.errors import bad_request
from garage_lite.web.s3.protocol.operations import RequiredPermission
from garage_lite.web.s3.protocol.request import S3Request

Handler = Callable[[K2vContext, S3Request], Awaitable[HttpResponse]]


class K2vOperation(NamedTuple):
    name: str
    permission: RequiredPermission
    handler: Handler


OPERATIONS: Final[dict[tuple[str, bool, str], K2vOperation]] = {
    ("GET", True, "causality_token"): K2vOperation(
        "PollItem", RequiredPermission.READ, items.poll_item
    ),
    ("GET", True, ""): K2vOperation("ReadItem", RequiredPermission.READ, items.read_item),
    ("PUT", True, ""): K2vOperation("InsertItem", RequiredPermission.WRITE, items.insert_item),
    ("DELETE", True, ""): K2vOperation("DeleteItem", RequiredPermission.WRITE, items.delete_item),
    ("POST", True, "poll_range"): K2vOperation(
        "PollRange", RequiredPermission.READ, batches.poll_range
    ),
    ("SEARCH", True, "poll_range"): K2vOperation(
        "PollRange", RequiredPermission.READ, batches.poll_range
    ),
    ("GET", False, ""): K2vOperation("ReadIndex", RequiredPermission.READ, batches.read_index),
    ("POST", False, "search"): K2vOperation(
        "ReadBatch", RequiredPermission.READ, batches.read_batch
    ),
    ("SEARCH", False, ""): K2vOperation("ReadBatch", RequiredPermission.READ, batches.read_batch),
    ("POST", False, "delete"): K2vOperation(
        "DeleteBatch", RequiredPermission.WRITE, batches.delete_batch
    ),
    ("POST", False, ""): K2vOperation(
        "InsertBatch", RequiredPermission.WRITE, batches.insert_batch
    ),
}
"""Operations by method, whether the path has a partition key, and distinguishing query parameter.
"" is the default when no other parameter matches."""
_SELECTORS: Final = ("causality_token", "poll_range", "search", "delete")


def find_operation(request: S3Request) -> K2vOperation:
    """Return the operation of a request. Raises K2vError."""
    has_key = bool(request.key)
    for selector in (*_SELECTORS, ""):
        found = OPERATIONS.get((request.method, has_key, selector))
        if found is not None and (not selector or selector in request.query):
            return found
    raise bad_request("K2V has no such operation.")
