"""Optimistic read-modify-write transactions on the catalog.

An edit is a function from the current rows to a list of updates. It may reject the change by
raising. It runs once to compute the updates and again atomically with the write. If the second run
gives a different result, the transaction is retried. So of two conflicting concurrent edits,
exactly one succeeds.

In a cluster this holds only for global aliases; all other rows merge. Each global alias is decided
by a Paxos compare-and-set among all nodes, so exactly one of several creations of a name succeeds,
whichever nodes coordinate them. The other rows of such an edit (bucket, access key) are written
with its first alias.

An edit sees all acknowledged changes, and is itself acknowledged only when no node can still read
the old state. The exception is a newly created bucket or key, which a node may not know until it
queries its peers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import NotFound
from garage_lite.core.limits import TRANSACTION_BYTES_MAX
from garage_lite.core.table.cas import Edit
from garage_lite.core.table.schema import Update

_ROWS_PER_RECORD: Final = 500
_BYTES_PER_RECORD: Final = TRANSACTION_BYTES_MAX // 4
"""This leaves room for the keys and timestamps of the rows."""


async def write_edit(tables: TableCoordinator, edit: Edit, *, new: bool = False) -> None:
    """Apply an edit. On return it is durable on a quorum and visible on every node.

    `new` means that the edit only creates entries that nothing refers to yet, which other nodes
    fetch on a cache miss.

    If `edit` raises, the error propagates and nothing is changed. Also raises OperationAborted if
    concurrent edits keep changing the same rows, and QuorumNotReached.
    """
    await tables.settings.fresh()
    try:
        changes = await tables.edit_catalog(edit)
    except NotFound:
        await tables.settings.refresh()
        changes = await tables.edit_catalog(edit)
    if not new:
        await tables.settings.settle(changes)
    elif not tables.settings.receives_writes or not _is_stored_locally(tables, changes):
        await tables.settings.refresh()


def in_records[T](items: Iterable[T], row_bytes: Callable[[T], int]) -> Iterator[list[T]]:
    """Split the items of a large change, each of which is one row, into those of one edit each."""
    part: list[T] = []
    size = 0
    for item in items:
        more = row_bytes(item)
        if part and (len(part) == _ROWS_PER_RECORD or size + more > _BYTES_PER_RECORD):
            yield part
            part, size = [], 0
        part.append(item)
        size += more
    if part:
        yield part


def _is_stored_locally(tables: TableCoordinator, changes: Sequence[Update]) -> bool:
    """Return whether the rows are also durable on this node. The quorum may have been reached
    without it."""
    return all(tables.durable().get(change.key) is not None for change in changes)
