"""The replica side of the tables: applies coordinators' writes and serves their reads.

Responses contain the rows as stored, including tombstones, and the coordinator merges them. A
request is rejected if its layout version is older than the one that every node has acknowledged,
because its sender may not know all replicas. All input from peers is validated before use.

    rows/write: [layout version, [[key, value] | [key], ...], flags, [[kind, key, value], ...]]
                -> [[row key, newest row key], ...]       the late object rows; see `LateRow`
    rows/read:  [layout version, op, argument, ...]
                -> [[key, value, ...], covered to | nil, [undecided row key, ...],
                    [[inline row key, bytes], ...], [[row index, prefix length], ...]]
      GET       [key, ...]
      RANGE     start, end, max rows               rows with start <= key < end
      FOLD      start, end, delimiter, max rows    a range with gaps; see core/table/prefix_skip.py
      PREFIX    prefix                             for small results; see `View.with_prefix`
      VERSIONS  prefix, [key, ...] | nil, down to, prefetch        see `rows_that_decide`
      NAMED     start, [prefix, ...], [key, ...]   in one bucket; see core/table/version_history.py
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from enum import IntEnum
from itertools import chain
from typing import Any, Final, NamedTuple

from garage_lite.core.block.resync import looks_for
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.table.messages import (
    object_key,
    read_changes,
    read_checks,
    read_fold,
    read_keys,
    sent_gaps,
    shared,
)
from garage_lite.core.cluster.table.prefetch import Along, rows_along
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import (
    InvalidArgument,
    Recovering,
    StaleLayout,
)
from garage_lite.core.hlc import MAX_LEAD_US, too_far_ahead
from garage_lite.core.ids import BucketId
from garage_lite.core.limits import ROWS_ANSWER_BYTES_MAX
from garage_lite.core.model.objects import ObjectVersion, survivors
from garage_lite.core.model.rowkeys import STAMP_BYTES, Table, stamp_of, undecided_row
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import Request
from garage_lite.core.ports import Clock
from garage_lite.core.table import cas, version_history
from garage_lite.core.table.arrival_times import Arrivals
from garage_lite.core.table.fences import fence_against, is_contested, refusal
from garage_lite.core.table.preconditions import Check, Rule, check_all
from garage_lite.core.table.prefix_skip import FOLDED, Fold, FoldedRows
from garage_lite.core.table.read_merge import Answer
from garage_lite.core.table.schema import Change, Removal, Update, is_everywhere
from garage_lite.core.table.version_history import history_for

WRITE: Final = "rows/write"
READ: Final = "rows/read"
FIRST: Final = "rows/first"
_READ_ON_BATCHES: Final = 3
"""Number of skipped batches to read through before seeking instead. A seek costs about as much."""
_TURN_ROWS: Final = 256
"""Number of rows read before yielding to the event loop."""


class Flags(IntEnum):
    """Options of a write, combined with `|`.

    Combinations are plain integers for speed, because every write in a cluster tests them.
    """

    NONE = 0
    DELETES = 1
    """The write may use the space that a full disk reserves for deletions."""
    MERGE = 2
    """The rows were written before (read repair, anti-entropy), so they are neither new nor
    late."""
    REPAIR = 4
    """The sender must know that the rows were stored. If a fence conflicts with one row, the whole
    write is rejected; other merges just skip that row."""


class Question(IntEnum):
    GET = 0
    RANGE = 1
    PREFIX = 2
    VERSIONS = 3
    FOLD = 4
    NAMED = 5


class Late(NamedTuple):
    """An object row that a replica received after one with a higher timestamp."""

    key: bytes
    newest: bytes
    """Key of the newest row that the replica had before."""


class RowService:
    """Serves this node's rows to the local coordinator by direct calls, and to peers by RPC."""

    def __init__(
        self,
        replica: Replica,
        layout: ClusterLayout,
        clock: Clock,
        observe: Callable[[int], None],
    ) -> None:
        """`observe` is called with every timestamp seen, so that this node's next one is
        greater."""
        self.counts = replica.counts
        self._replica = replica
        self.layout = layout
        self._clock = clock
        self._observe = observe
        self.may_answer: Callable[[bytes], bool] = _always
        """Returns whether this node has all acknowledged rows of a key's shard. If not, reads are
        rejected."""
        self.was_told: Callable[[], Awaitable[bool]] = _never
        """Reads are rejected until a peer confirms that this store has lost no rows. If that is the
        only obstacle, this waits briefly for the confirmation and returns whether it arrived."""
        self.knows_newest: Callable[[bytes], bool] = _always
        """Returns whether this replica can determine that a new object row is on time."""
        self.know_settings: Callable[[], Awaitable[None]] = _at_once
        """Waits until the local catalog contains every acknowledged change."""
        self._arrivals = Arrivals()

    def serve(self, endpoints: Endpoints) -> None:
        endpoints.serve(WRITE, self._on_write)
        endpoints.serve(READ, self._on_read)
        endpoints.serve(FIRST, self._on_first)

    # --- writing

    async def write(
        self, changes: Sequence[Change], checks: Sequence[Check] = (), flags: int = Flags.NONE
    ) -> list[Late]:
        """Apply the changes durably in one record, and return the new object rows that were late.

        Raises the error of a failed precondition, Fenced, DiskFull or StorageFailed. Raises
        Recovering if rows needed for the decision may have been lost, and QuorumNotReached if they
        cannot be fetched. Nothing is changed after an error.
        """
        await self.prepare_for(checks)
        late: list[Late] = []
        taken = list(changes)

        def guard() -> None:
            latest = self._replica.latest
            check_all(checks, latest, alone=False)
            if flags & Flags.MERGE:
                taken[:] = [one for one in changes if not is_contested(one, latest)]
            for check in checks:
                if check.rule in _KEPT_IN_MIND:
                    self.readable(check.key)
            if flags & Flags.REPAIR or not flags & Flags.MERGE:
                self._refuse_fenced(changes)
            self._meet(changes, late, new=not flags & Flags.MERGE)

        now_ms = self._clock.now_us() // 1000
        if flags & Flags.MERGE and (looks := self._looks_for_blocks(changes)):
            await self._replica.apply(looks, now_ms, None, False)
        await self._replica.apply(taken, now_ms, guard, bool(flags & Flags.DELETES))
        return late

    def _refuse_fenced(self, changes: Sequence[Change]) -> None:
        """Raise Fenced if a fence conflicts with one of the changes.

        Raise Recovering instead if lost rows might contradict the fence, because coordinators treat
        the rejection as final.
        """
        for change in changes:
            if isinstance(change, Removal):
                continue
            if fence := fence_against(change, self._replica.latest.get):
                self.readable(change.key)
                raise refusal(fence)

    async def prepare_for(self, checks: Sequence[Check]) -> None:
        """Refresh the catalog if a precondition depends on the bucket's versioning.

        A replica that was offline may have missed a versioning change. A write that it wrongly
        accepted would spread to other replicas and remove versions that should be kept. Raises
        QuorumNotReached.
        """
        if any(check.rule is Rule.VERSIONING_KNOWN for check in checks):
            await self.know_settings()

    def was_first(self, keys: Iterable[bytes], elapsed_us: int) -> bool:
        """Return whether each row's key had no equal or higher timestamp here `elapsed_us` ago.

        Rows that arrived since then are concurrent writes, and may be ordered after these. A row
        that arrived before the higher one, even by read repair, passes without the time comparison.
        Delay of the request makes the reference time later than the write's real start.
        """
        then_us = self._clock.monotonic_us() - elapsed_us
        for key in keys:
            prefix = key[:-STAMP_BYTES]
            if not self.knows_newest(key):
                return False
            if self._arrivals.was_highest(prefix, cas.name_of(key)):
                continue
            now = _clock_of(self._newest(prefix))
            if self._arrivals.highest_at(prefix, then_us, now) >= stamp_of(key).clock:
                return False
        return True

    async def drop_equal(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        """Drop, in one record, the rows that still have the given values.

        Raises StorageFailed or DiskFull.
        """
        changes: list[Change] = []

        def guard() -> None:
            latest = self._replica.latest
            changes.extend(Removal(key) for key, value in rows if latest.get(key) == value)

        await self._replica.apply(changes, self._clock.now_us() // 1000, guard, True)

    def _looks_for_blocks(self, changes: Sequence[Change]) -> list[Change]:
        """Return resync entries for block references that repair or sync delivers without
        blocks."""
        references = [
            (change.key, change.value)
            for change in changes
            if isinstance(change, Update) and change.key[0] == Table.BLOCK_REF
        ]
        now_us = self._clock.now_us()
        return [Update(*row) for row in looks_for(references, self._replica.latest.get, now_us)]

    def _meet(self, changes: Sequence[Change], late: list[Late], *, new: bool) -> None:
        now_us = self._clock.now_us()
        for change in changes:
            key = change.key
            if key[0] != Table.OBJECT or isinstance(change, Removal):
                continue
            clock = stamp_of(key).clock
            if not too_far_ahead(clock, now_us):
                self._observe(clock)
            if not new and clock < now_us - MAX_LEAD_US:
                continue  # No write in flight can concern a row this old.
            met = self._newest(key[:-STAMP_BYTES])
            is_sure = self.knows_newest(key)
            if clock > (before := _clock_of(met)) and is_sure:
                came_us = self._clock.monotonic_us()
                self._arrivals.came(key[:-STAMP_BYTES], cas.name_of(key), before, came_us)
            if not new:
                continue
            if not is_sure:
                late.append(Late(key, met or key))
            elif clock > before:
                continue
            elif met and met != key and cas.is_late(stamp_of(key), [stamp_of(met)]):
                late.append(Late(key, met))

    def _newest(self, prefix: bytes) -> bytes | None:
        """Return the key of the newest row that is stored here or that Paxos may have chosen."""
        latest = self._replica.latest
        rows = latest.with_prefix(prefix, 1)
        for key, value in latest.with_prefix(undecided_row(prefix), 1):
            rows.append((prefix[:1] + key[1:], value))
        return min(rows)[0] if rows else None

    async def _on_first(self, request: Request) -> bool:
        match request.payload:
            case [int() as version, list() as keys, int() as elapsed_us, *_] if elapsed_us >= 0:
                self.layout.refuse_stale(request.peer, version)
                return self.was_first(map(object_key, read_keys(keys)), elapsed_us)
        raise InvalidArgument("a peer asked for what are no objects")

    async def _on_write(self, request: Request) -> list[Late]:
        match request.payload:
            case [int() as version, list() as changes, int() as flags, list() as checks, *_]:
                self.layout.refuse_stale(request.peer, version)
                rows = read_changes(changes)
                if flags & 7 == Flags.MERGE:
                    self.counts.travelled(self.counts.received, request.peer, rows)
                return await self.write(rows, read_checks(checks), flags)
        raise InvalidArgument("a peer sent what is no write")

    def _refuse_moved(self, key: bytes) -> None:
        """Raise StaleLayout if no active layout version assigns the row to this node.

        The request was so delayed that all other readers have moved to the new replicas, and the
        rows may have been dropped here.
        """
        lookup, data = self.layout.lookup, key[0] == Table.BLOCK_REF
        if is_everywhere(key) or not lookup.ready:
            return
        if not lookup.holds(self.layout.node, key[1], data=data):
            raise StaleLayout("these rows are held elsewhere")

    # --- reading

    async def may_answer_soon(self, key: bytes) -> bool:
        """Check like `can_serve`, but wait briefly for a peer's confirmation before returning
        False.

        After a restart a short wait is usually enough, and another replica may be unresponsive.
        """
        return self.may_answer(key) or (await self.was_told() and self.may_answer(key))

    async def read(self, question: Question, *arguments: Any) -> Answer:
        """Serve a read from the durable rows. Raises DamagedRow, StorageFailed or Recovering."""
        try:
            return await self._read(question, *arguments)
        except Recovering:
            if not await self.was_told():
                raise
        return await self._read(question, *arguments)

    async def _read(self, question: Question, *arguments: Any) -> Answer:
        match question, arguments:
            case Question.GET, [list() as keys, *_]:
                return self._get(read_keys(keys))
            case Question.RANGE, [bytes() as start, bytes() as end, int() as most, *_]:
                return await self._range(start, end, most)
            case Question.FOLD, [bytes() as start, bytes() as end, fold, int() as most, *_]:
                return await self._folded(start, end, read_fold(fold), most)
            case Question.PREFIX, [bytes() as prefix, *_]:
                return Answer(dict(self._replica.durable.with_prefix(self.readable(prefix))), None)
            case Question.NAMED, [bytes() as start, list() as prefixes, list() as keys, *_]:
                self.readable(object_key(start))
                if all(one.startswith(start) for one in read_keys(prefixes + keys)):
                    return version_history.held(self._replica.durable, prefixes, keys)
            case Question.VERSIONS, [
                bytes() as prefix,
                list() | None as named,
                bytes() as down_to,
                int() as along,
                *_,
            ] if along in _ALONG:
                wanted = None if named is None else read_keys(named)
                return self._versions(prefix, wanted, down_to, Along(along))
        raise InvalidArgument("a peer asked what is no question")

    def readable(self, key: bytes) -> bytes:
        """Return `key`, or raise Recovering if rows of its shard may be missing here."""
        if not self.may_answer(shared(key)):
            raise Recovering
        return key

    def _get(self, keys: list[bytes]) -> Answer:
        rows = {}
        for key in keys:
            value = self._replica.durable.get(self.readable(key))
            if value is not None:
                rows[key] = value
        return Answer(rows, None)

    async def _range(self, start: bytes, end: bytes, most: int) -> Answer:
        self.readable(start)
        # Read these first, so that a proposal learned during the scan is in one of the two results.
        undecided = self._undecided(start, end)
        rows: dict[bytes, bytes] = {}
        size = turn = 0
        for keys, values in self._replica.durable.scan(start, end):
            rows.update(zip(keys, values, strict=True))
            size += sum(map(len, keys)) + sum(map(len, values))
            if rows and (len(rows) >= most or size >= ROWS_ANSWER_BYTES_MAX):
                reach = next(reversed(rows))
                return Answer(rows, reach, tuple(key for key in undecided if key <= reach))
            turn += len(keys) or _TURN_ROWS
            if turn >= _TURN_ROWS:
                turn = 0
                await asyncio.sleep(0)
        return Answer(rows, None, undecided)

    async def _folded(self, start: bytes, end: bytes, fold: Fold, most: int) -> Answer:
        if self.readable(start)[0] not in FOLDED:
            raise InvalidArgument("a peer asked to fold what has no names")
        # Read these first, so that a proposal chosen during the scan is in one of the two results.
        undecided = self._undecided(start, end)
        folded = FoldedRows(fold, start, most)
        seek = True
        while seek and folded.resume < end:
            seek = False
            idle = turn = 0
            for keys, values in self._replica.durable.scan(folded.resume, end):
                if keys and keys[-1] < folded.resume:
                    idle += 1
                    seek = idle == _READ_ON_BATCHES
                else:
                    idle = 0
                    folded.feed(keys, values)
                if folded.done or seek:
                    break
                turn += len(keys) or _TURN_ROWS
                if turn >= _TURN_ROWS:
                    turn = 0
                    await asyncio.sleep(0)
            await asyncio.sleep(0)
        return folded.answer(undecided)

    def _versions(
        self, prefix: bytes, named: list[bytes] | None, down_to: bytes, along: Along
    ) -> Answer:
        view = self._replica.durable
        history = history_for(view, self.readable(prefix), named, down_to)
        rows = dict(history.rows)
        reach = None if history.complete else max(key for key in rows if history.reaches(key))
        found: tuple[tuple[bytes, bytes], ...] = ()
        if along and (current := _current(rows)) is not None:
            # Read the current version's data now, while it is certain to exist.
            found = rows_along(view, BucketId(prefix[2:34]), current, along)
        undecided = view.with_prefix(undecided_row(prefix))
        return Answer(rows, reach, tuple(prefix[:1] + key[1:] for key, _ in undecided), found)

    def _undecided(self, start: bytes, end: bytes) -> tuple[bytes, ...]:
        """Return the object rows in a range that this replica accepted and that are still
        undecided."""
        if start[0] != Table.OBJECT:
            return ()
        scanned = self._replica.durable.scan(undecided_row(start), undecided_row(end))
        return tuple(start[:1] + key[1:] for keys, _ in scanned for key in keys)

    async def _on_read(self, request: Request) -> list[Any]:
        match request.payload:
            case [int() as version, int() as question, *arguments] if question in _QUESTIONS:
                self.layout.refuse_stale(request.peer, version)
                answer = await self.read(Question(question), *arguments)
                for key in [arguments[0]] if isinstance(arguments[0], bytes) else arguments[0]:
                    self._refuse_moved(key)
                flat = list(chain.from_iterable(answer.rows.items()))
                gaps = sent_gaps(answer)
                return [flat, answer.reach, answer.undecided, answer.inline, gaps]
        raise InvalidArgument("a peer asked what is no question")


_KEPT_IN_MIND: Final = (Rule.VERSIONING_KNOWN, Rule.BUCKET_EXISTS, Rule.CLOSING_NOT)
"""Preconditions for which one replica's rows represent a quorum. A replica that may have lost those
rows must not pass them."""
_QUESTIONS: Final = frozenset(Question)
_ALONG: Final = frozenset(Along)


def _always(key: bytes) -> bool:
    return True


async def _never() -> bool:
    return False


async def _at_once() -> None:
    return


def _clock_of(key: bytes | None) -> int:
    """Return the clock value of an object row's timestamp, or -1 if there is no row."""
    return stamp_of(key).clock if key else -1


def _current(rows: dict[bytes, bytes]) -> ObjectVersion | None:
    """Return the newest live version. `rows` must be in key order."""
    alive = survivors([ObjectVersion.decode(stamp_of(key), rows[key]) for key in rows])
    return alive[0] if alive else None
