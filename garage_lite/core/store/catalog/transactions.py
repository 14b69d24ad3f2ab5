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

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import CallerError, NotFound, OperationAborted
from garage_lite.core.model.buckets import Alias
from garage_lite.core.model.rowkeys import Table, table_of
from garage_lite.core.table.cas import AliasChange, AliasWrite, change_alias
from garage_lite.core.table.schema import Update, View

_NAME_BYTES = 16

Edit = Callable[[View, int], Sequence[Update]]


def alias_keys_in(updates: Sequence[Update]) -> list[bytes]:
    """Return the keys of the alias rows among the updates. Each is a Paxos register."""
    return [update.key for update in updates if table_of(update.key) == Table.ALIAS]


async def decide_aliases(
    tables: TableCoordinator, edit: Edit, names: Sequence[bytes]
) -> list[Update]:
    """Apply an edit that changes these global aliases, and return the rows written.

    The rows are durable on a quorum on return. Raises the errors of `edit`, QuorumNotReached, or
    Unavailable.
    """
    first, *more = names
    before = {name: tables.latest().get(name) for name in more}
    wanted: dict[bytes, Update] = {}

    def changed(known: Mapping[bytes, bytes]) -> AliasWrite:
        updates = edit(
            _OverlayView(tables.latest(), known),
            tables.next_timestamp(_alias_timestamp(known.get(first))),
        )
        wanted.update((update.key, update) for update in updates)
        others = [update for update in updates if table_of(update.key) != Table.ALIAS]
        own = [update for update in updates if update.key == first]
        return AliasWrite(own[0] if own else None, others)

    def unless_moved(name: bytes) -> AliasChange:
        def change(known: Mapping[bytes, bytes]) -> AliasWrite:
            return AliasWrite(wanted[name] if known.get(name) == before[name] else None, ())

        return change

    made = [await _decide(tables, first, changed)]
    made += [await _decide(tables, name, unless_moved(name)) for name in more if name in wanted]
    written = [row for named in made for row in (named.alias, *named.others) if row is not None]
    await tables.write(written)
    return written


async def _decide(tables: TableCoordinator, name: bytes, change: AliasChange) -> AliasWrite:
    cas_function = change_alias(tables.entropy.token(_NAME_BYTES), change)
    result = await tables.registers.decide(name, cas_function)
    if isinstance(result, CallerError):
        raise result
    return result


def _alias_timestamp(alias: bytes | None) -> int:
    return 0 if alias is None else Alias.decode(alias).target.timestamp_us


class _OverlayView:
    """A view with some newer rows laid over it."""

    def __init__(self, view: View, rows: Mapping[bytes, bytes]) -> None:
        self._view = view
        self._rows = rows

    def get(self, key: bytes) -> bytes | None:
        return self._rows.get(key) or self._view.get(key)

    def with_prefix(self, prefix: bytes, most: int | None = None) -> list[tuple[bytes, bytes]]:
        return self._view.with_prefix(prefix, most)

    def scan(self, start: bytes, end: bytes) -> Iterator[tuple[list[bytes], list[bytes]]]:
        return self._view.scan(start, end)


_ATTEMPTS_MAX: Final = 32


class _EditConflict(Exception):
    """The rows changed between the two runs of an edit."""


async def write_edit(tables: TableCoordinator, edit: Edit, *, new: bool = False) -> None:
    """Apply an edit. On return it is durable on a quorum and visible on every node.

    `new` means that the edit only creates entries that nothing refers to yet, which other nodes
    fetch on a cache miss.

    If `edit` raises, the error propagates and nothing is changed. Also raises OperationAborted if
    concurrent edits keep changing the same rows, and QuorumNotReached.
    """
    await tables.settings.fresh()
    try:
        changes = await _write(tables, edit)
    except NotFound:
        await tables.settings.refresh()
        changes = await _write(tables, edit)
    if not new:
        await tables.settings.settle(changes)
    elif not tables.settings.receives_writes or not _is_stored_locally(tables, changes):
        await tables.settings.refresh()


def _is_stored_locally(tables: TableCoordinator, changes: Sequence[Update]) -> bool:
    """Return whether the rows are also durable on this node. The quorum may have been reached
    without it."""
    return all(tables.durable().get(change.key) is not None for change in changes)


async def _write(tables: TableCoordinator, edit: Edit) -> Sequence[Update]:
    for _ in range(_ATTEMPTS_MAX):
        stamp = tables.next_timestamp()
        updates = edit(tables.latest(), stamp)
        names = (
            []
            if tables.single_node or not tables.registers.linearizable
            else alias_keys_in(updates)
        )
        if names:
            return await decide_aliases(tables, edit, names)

        def check_unchanged(stamp: int = stamp, updates: Sequence[Update] = updates) -> None:
            if edit(tables.latest(), stamp) != updates:
                raise _EditConflict

        try:
            await tables.write(updates, check_unchanged)
        except _EditConflict:
            continue
        return updates
    raise OperationAborted
