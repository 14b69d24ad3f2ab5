"""Read, decide, write as one step: how rows that every node holds are changed.

An edit is a function from the rows as they are to the updates to make; it may refuse by raising.
It is run once to learn the updates and once more at the instant of the write, with nothing in
between: if rows moved meanwhile so that it decides otherwise, all is begun again. So of two
concurrent edits that exclude each other exactly one succeeds. In a cluster that is so for global
names, which are decided by ballot (name_edits.py); all else merges.

An edit is decided on all that was acknowledged, and acknowledged when no node reads what was there
before; only what is new (a bucket, a key) may be unknown to a node that has not looked yet.

Edits that change global names, in a cluster: each name is decided by a ballot of all nodes.

Of several creations of one name exactly one succeeds, wherever they are asked for. What else an
edit writes (the bucket's row, a key's) is written with the first of its names.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from garage_lite.core.cluster.table.coordinator import Tables
from garage_lite.core.errors import CallerError, NotFound, OperationAborted
from garage_lite.core.model.buckets import Alias
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.cas import Change as NameChange
from garage_lite.core.table.cas import Named, naming
from garage_lite.core.table.schema import Update, View

_NAME_BYTES = 16

Edit = Callable[[View, int], Sequence[Update]]


def names_in(updates: Sequence[Update]) -> list[bytes]:
    """The alias rows among the updates, each a register."""
    return [update.key for update in updates if update.key[0] == Table.ALIAS]


async def decide_names(tables: Tables, edit: Edit, names: Sequence[bytes]) -> list[Update]:
    """Make an edit that changes these names; durable at a quorum on return. Returns what it
    wrote. Raises what `edit` raises, QuorumNotReached, Unavailable."""
    first, *more = names
    before = {name: tables.latest().get(name) for name in more}
    wanted: dict[bytes, Update] = {}

    def changed(known: Mapping[bytes, bytes]) -> Named:
        updates = edit(_Over(tables.latest(), known), tables.stamp(_stamp_of(known.get(first))))
        wanted.update((update.key, update) for update in updates)
        others = [update for update in updates if update.key[0] != Table.ALIAS]
        own = [update for update in updates if update.key == first]
        return Named(own[0] if own else None, others)

    def unless_moved(name: bytes) -> NameChange:
        def change(known: Mapping[bytes, bytes]) -> Named:
            return Named(wanted[name] if known.get(name) == before[name] else None, ())

        return change

    made = [await _decide(tables, first, changed)]
    made += [await _decide(tables, name, unless_moved(name)) for name in more if name in wanted]
    written = [row for named in made for row in (named.alias, *named.others) if row is not None]
    await tables.write(written)
    return written


async def _decide(tables: Tables, name: bytes, change: NameChange) -> Named:
    judge = naming(tables.entropy.token(_NAME_BYTES), change)
    result = await tables.registers.decide(name, judge)
    if isinstance(result, CallerError):
        raise result
    return result


def _stamp_of(alias: bytes | None) -> int:
    return 0 if alias is None else Alias.decode(alias).target.stamp_us


class _Over:
    """A view with some rows that are newer than its own."""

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


class _Moved(Exception):
    """Rows changed between the two runs of an edit."""


async def write_edit(tables: Tables, edit: Edit, *, new: bool = False) -> None:
    """Durable at a quorum on return, and seen by every node; `new`: what it makes is not named
    anywhere yet, and who meets it will look. Raises what `edit` raises, then nothing has changed;
    OperationAborted when others keep changing the same rows; QuorumNotReached.
    """
    await tables.settings.fresh()
    try:
        changes = await _write(tables, edit)
    except NotFound:
        await tables.settings.look()
        changes = await _write(tables, edit)
    if not new:
        await tables.settings.settle(changes)
    elif not tables.settings.holds or not _is_here(tables, changes):
        await tables.settings.look()


def _is_here(tables: Tables, changes: Sequence[Update]) -> bool:
    """Whether this node's own disk has it too: a quorum may have been faster."""
    return all(tables.durable().get(change.key) is not None for change in changes)


async def _write(tables: Tables, edit: Edit) -> Sequence[Update]:
    for _ in range(_ATTEMPTS_MAX):
        stamp = tables.stamp()
        updates = edit(tables.latest(), stamp)
        names = [] if tables.alone or not tables.registers.exact else names_in(updates)
        if names:
            return await decide_names(tables, edit, names)

        def unmoved(stamp: int = stamp, updates: Sequence[Update] = updates) -> None:
            if edit(tables.latest(), stamp) != updates:
                raise _Moved

        try:
            await tables.write(updates, unmoved)
        except _Moved:
            continue
        return updates
    raise OperationAborted
