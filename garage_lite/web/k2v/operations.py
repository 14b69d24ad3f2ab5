"""Routing table that maps a request to one of K2V's nine operations and its permission."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from garage_lite.web.http.response import Reply
from garage_lite.web.k2v import batches, items
from garage_lite.web.k2v.context import K2vContext
from garage_lite.web.k2v.errors import bad_request
from garage_lite.web.s3.protocol.operations import Right
from garage_lite.web.s3.protocol.request import S3Request

Handler = Callable[[K2vContext, S3Request], Awaitable[Reply]]


class Operation(NamedTuple):
    name: str
    right: Right
    handler: Handler
    with_body: bool = False


OPERATIONS: Final[dict[tuple[str, bool, str], Operation]] = {
    ("GET", True, "causality_token"): Operation("PollItem", Right.READ, items.poll_item),
    ("GET", True, ""): Operation("ReadItem", Right.READ, items.read_item),
    ("PUT", True, ""): Operation("InsertItem", Right.WRITE, items.insert_item, True),
    ("DELETE", True, ""): Operation("DeleteItem", Right.WRITE, items.delete_item),
    ("POST", True, "poll_range"): Operation("PollRange", Right.READ, batches.poll_range, True),
    ("SEARCH", True, "poll_range"): Operation("PollRange", Right.READ, batches.poll_range, True),
    ("GET", False, ""): Operation("ReadIndex", Right.READ, batches.read_index),
    ("POST", False, "search"): Operation("ReadBatch", Right.READ, batches.read_batch, True),
    ("SEARCH", False, ""): Operation("ReadBatch", Right.READ, batches.read_batch, True),
    ("POST", False, "delete"): Operation("DeleteBatch", Right.WRITE, batches.delete_batch, True),
    ("POST", False, ""): Operation("InsertBatch", Right.WRITE, batches.insert_batch, True),
}
"""Operations by method, whether the path has a partition key, and distinguishing query parameter.
"" is the default when no other parameter matches."""
_MARKS: Final = ("causality_token", "poll_range", "search", "delete")


def find_operation(request: S3Request) -> Operation:
    """Return the operation of a request. Raises K2vError."""
    has_key = bool(request.key)
    for mark in (*_MARKS, ""):
        found = OPERATIONS.get((request.method, has_key, mark))
        if found is not None and (not mark or mark in request.query):
            return found
    raise bad_request("K2V has no such operation.")
