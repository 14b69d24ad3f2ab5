"""The rows of the resync queue, and the rules that decide what to do with each queued block.

    RESYNC_DUE   due time, us | block hash   -> 01          index in order of due time
    RESYNC       block hash                  -> [1, due, errors, unreferenced since]
    LOST_BLOCK   block hash                  -> 01          it was here, or no node has it
                                             -> 02          and no backup has it either

A block is queued without reading anything first. Both rows are written in the same WAL record as
the change that requires the check. An index row may therefore be stale. It is valid only while the
block's RESYNC row exists and is due at the same time or later.

As a result, an earlier check is never lost to a later one. A later check is replaced by an earlier
one, which restarts the deletion delay if the block turns out to be unreferenced.

The index row of a forwarded block is due at time 0, and its value continues with the node that has
the block and with its size.

A LOST_BLOCK row tells the doctor that a queued block is not just late. It is removed with the
entry. If the block has a copy, that counts as unreadable after a restart until it has been read.

The decision is a pure function of the queue entry, the block's state and the time. Retries back off
as in Garage, from 60 s doubling up to 64 min.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum
from typing import Final, NamedTuple

from garage_lite.core.backoff import backoff
from garage_lite.core.codec import decode, encode
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.limits import BLOCK_DELETE_DELAY_MS
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.rowkeys import Table, block_of, due_us_of, local_row, queued_item_of

TAG = 1
Row = tuple[bytes, bytes]

RETRY_FIRST_US: Final = 60_000_000
RETRY_US_MAX: Final = 64 * RETRY_FIRST_US
DELETE_DELAY_US: Final = BLOCK_DELETE_DELAY_MS * 1000
LEASE_CHECK_US: Final = DELETE_DELAY_US // 2
"""Delay before rechecking a block that a long read still needs."""
BACKUP_CHECK_US: Final = 24 * 3_600_000_000
"""The same for a block that a backup holds. See `core/workers/block/reclaim.py`."""

EARLY_DELETE_US: Final = 3_000_000
"""The deletion delay on a node that is short of space. The other owners of the block receive the
removal of its reference in this time."""

ARRIVAL_US: Final = 10_000_000
"""Delay before checking a block whose reference arrived without it. The block may follow
shortly."""

NOT_LOOKED_UP: Final = b"\x01"
NOT_IN_BACKUPS: Final = b"\x02"
"""The values of a LOST_BLOCK row."""

_QUEUED: Final = b"\x01"
_SIZE_BYTES: Final = 4
_DROP: Final = b""
"""An empty value deletes a row from a local table."""


class ResyncEntry(NamedTuple):
    """The resync queue's entry for one block."""

    due_us: int
    errors: int = 0
    """Number of consecutive failed attempts."""
    unreferenced_since_us: int = 0
    """The time since which the block is known to have no live reference, or 0 if unknown."""

    def encode(self) -> bytes:
        return encode(TAG, self)

    @classmethod
    def decode(cls, data: bytes) -> ResyncEntry:
        due_us, errors, unreferenced_since_us = decode(data, TAG)
        return cls(due_us, errors, unreferenced_since_us)

    @property
    def last_error_us(self) -> int | None:
        """The time of the last failed attempt, or None if none has failed."""
        return self.due_us - backoff_us(self.errors) if self.errors else None


def backoff_us(errors: int) -> int:
    """Return the delay after `errors` consecutive failures."""
    return backoff(errors, RETRY_FIRST_US, RETRY_US_MAX)


def entry_key(block: BlockHash) -> bytes:
    return local_row(Table.RESYNC, block)


def lost_key(block: BlockHash) -> bytes:
    return local_row(Table.LOST_BLOCK, block)


def due_key(due_us: int, block: BlockHash) -> bytes:
    return local_row(Table.RESYNC_DUE, due_us.to_bytes(8, "big") + block)


def due_of(key: bytes) -> tuple[int, BlockHash]:
    """Return the due time and the block in a RESYNC_DUE row's key."""
    return due_us_of(key), BlockHash(queued_item_of(key))


def resync_rows(
    block: BlockHash, due_us: int, errors: int = 0, unreferenced_since_us: int = 0
) -> list[Row]:
    """Return the (key, value) rows that queue a block. Write them in the same record as their
    cause.

    To fetch or check a block now, use `resync_rows(block, now_us)`. For a block that just lost its
    last live reference, use `deletion_rows`.
    """
    entry = ResyncEntry(due_us, errors, unreferenced_since_us)
    return [(due_key(due_us, block), _QUEUED), (entry_key(block), entry.encode())]


def forwarded_rows(block: BlockHash, source: NodeId, size: int) -> list[Row]:
    """Return the rows that queue a block that is to be fetched from `source`."""
    (key, value), entry = resync_rows(block, 0)
    return [(key, value + size.to_bytes(_SIZE_BYTES, "big") + source), entry]


def forwarded_range() -> tuple[bytes, bytes]:
    """Return the range of the keys of the index rows that `forwarded_rows` writes."""
    return due_key(0, BlockHash(b"")), due_key(1, BlockHash(b""))


def forwarded_of(key: bytes, value: bytes) -> tuple[BlockHash, NodeId, int]:
    """Return the block, its source and its size from such a row."""
    size, source = value[1 : 1 + _SIZE_BYTES], value[1 + _SIZE_BYTES :]
    return due_of(key)[1], NodeId(source), int.from_bytes(size, "big")


def lost_rows(block: BlockHash) -> list[Row]:
    """Return the rows that mark a queued block as lost."""
    return [(lost_key(block), NOT_LOOKED_UP)]


def deletion_rows(block: BlockHash, now_us: int) -> list[Row]:
    """Return the rows that queue an unreferenced block for deletion after the deletion delay."""
    return resync_rows(block, now_us + DELETE_DELAY_US, 0, now_us)


def arrival_rows(
    references: Iterable[Row], get: Callable[[bytes], bytes | None], now_us: int
) -> list[Row]:
    """Return the rows that queue the blocks of new block_ref rows that arrive without their blocks.

    `get` reads this node's current rows. Write the result before the references, so that every
    stored reference has either its block or a queued fetch.
    """
    blocks = {
        block_of(key)
        for key, value in references
        if not BlockRef.decode(value).deleted and get(key) is None
    }
    return [row for block in sorted(blocks) for row in resync_rows(block, now_us + ARRIVAL_US)]


def stale_rows(block: BlockHash, due_us: int) -> list[Row]:
    """Return the rows that delete one index row and keep the block's entry."""
    return [(due_key(due_us, block), _DROP)]


def dequeue_rows(block: BlockHash, due_us: int, *, is_lost: bool = False) -> list[Row]:
    """Return the rows that dequeue a block that needs no more work. Its index row is at
    `due_us`, and `is_lost` says whether it is marked as lost."""
    rows = [(due_key(due_us, block), _DROP), (entry_key(block), _DROP)]
    return [*rows, (lost_key(block), _DROP)] if is_lost else rows


def requeued_rows(block: BlockHash, old_due_us: int, entry: ResyncEntry) -> list[Row]:
    """Return the rows that replace the entry indexed at `old_due_us` with `entry`."""
    rows = stale_rows(block, old_due_us) if entry.due_us != old_due_us else []
    return rows + resync_rows(block, *entry)


def is_index_row_valid(due_us: int, entry: ResyncEntry | None) -> bool:
    """Return whether an index row at `due_us` is still valid for `entry`."""
    return entry is not None and due_us <= entry.due_us


class ResyncAction(Enum):
    DROP = "drop"
    """Nothing needs to be done. Remove the entry."""
    FETCH = "fetch"
    """The block is referenced here but missing. Fetch it from a peer, then decide again."""
    DELETE = "delete"
    """The block has been unreferenced for long enough. Delete the file and remove the entry."""
    WAIT = "wait"
    """Check again at `entry.due_us`."""
    HANDOFF = "offload"
    """The file is here, but other nodes now own the block. Query them, then call
    `decide_handoff`."""


@dataclass(frozen=True, slots=True)
class LocalBlockState:
    """The state of a block on this node, read under the block's lock."""

    live: int
    """Number of live references: the higher of the durable count and the latest written count."""
    present: bool
    leased: bool = False
    """A long read still needs the block."""
    owner: bool = True
    """This node is a replica of the block, so its local references are authoritative."""
    complete: bool = True
    """This node has every acknowledged reference to the block, meaning it has not recently lost
    rows. Otherwise it deletes nothing."""
    held_by_backup: bool = False
    """The block is `leased` by a backup. Only `BlockStore.state_for_deletion` finds that out."""

    @property
    def is_missing(self) -> bool:
        """Whether the block belongs on this node and is not here."""
        return self.owner and self.live > 0 and not self.present


class BlockStatus(IntEnum):
    """The status of a block that a node reports to its peers."""

    HELD = 0
    """The node owns the block and has a reference and the file."""
    NEEDED = 1
    """The node owns the block and has a reference, but no file."""
    SPARE = 2
    """The node owns the block and has the file, but no reference."""
    UNWANTED = 3
    """The node owns the block and has neither a reference nor the file."""
    UNKNOWN = 4
    """The node does not own the block according to its layout, or cannot determine the status
    yet."""


@dataclass(frozen=True, slots=True)
class ResyncDecision:
    action: ResyncAction
    entry: ResyncEntry | None = None
    """The entry that replaces the current one. Set only for WAIT."""


def decide(entry: ResyncEntry, state: LocalBlockState, now_us: int) -> ResyncDecision:
    """Decide what to do with a block that is due.

    A file is deleted only if it was found or reported to be unreferenced a full deletion delay ago,
    is still unreferenced, and is not being read.
    """
    if not state.owner:
        return ResyncDecision(ResyncAction.HANDOFF if state.present else ResyncAction.DROP)
    if state.live:
        return ResyncDecision(ResyncAction.DROP if state.present else ResyncAction.FETCH)
    if not state.present:
        return ResyncDecision(ResyncAction.DROP)
    if not state.complete:
        return ResyncDecision(ResyncAction.WAIT, ResyncEntry(now_us + DELETE_DELAY_US))
    if not entry.unreferenced_since_us or entry.unreferenced_since_us > now_us:
        # The block was not known to be unreferenced until now, or the clock has gone back since.
        return ResyncDecision(ResyncAction.WAIT, ResyncEntry(now_us + DELETE_DELAY_US, 0, now_us))
    if now_us < entry.unreferenced_since_us + DELETE_DELAY_US:
        return ResyncDecision(
            ResyncAction.WAIT, entry._replace(due_us=entry.unreferenced_since_us + DELETE_DELAY_US)
        )
    if state.leased:
        wait_us = BACKUP_CHECK_US if state.held_by_backup else LEASE_CHECK_US
        return ResyncDecision(ResyncAction.WAIT, entry._replace(due_us=now_us + wait_us))
    return ResyncDecision(ResyncAction.DELETE)


def waits_for_deletion(entry: ResyncEntry, now_us: int) -> bool:
    """Return whether a block has been unreferenced for long enough to be deleted early."""
    return 0 < entry.unreferenced_since_us <= now_us - EARLY_DELETE_US


def may_delete_early(state: LocalBlockState) -> bool:
    """Return whether nothing on this node keeps a block from being deleted early."""
    return state.owner and state.complete and not (state.live or state.leased)


def is_unreferenced(
    statuses: Mapping[NodeId, BlockStatus], readers: Iterable[NodeId], read_quorum: int
) -> bool:
    """Return whether no node reports a reference, and a read quorum of `readers` reports none.

    Every acknowledged reference is known to one node of each read quorum.
    """
    if any(one in (BlockStatus.HELD, BlockStatus.NEEDED) for one in statuses.values()):
        return False
    unwanted = (BlockStatus.SPARE, BlockStatus.UNWANTED)
    return sum(statuses.get(node) in unwanted for node in readers) >= read_quorum


def decide_handoff(
    entry: ResyncEntry,
    statuses: Sequence[BlockStatus],
    write_quorum: int,
    read_quorum: int,
    *,
    leased: bool,
    now_us: int,
) -> ResyncDecision | None:
    """Decide what to do with the file of a block that other nodes own, given their `statuses`.

    The file is deleted once a write quorum of owners has it, which is as many copies as an
    acknowledged write requires. It is also deleted once a read quorum has reported no references
    for a full deletion delay, since one of them would know any acknowledged reference. If neither
    holds yet, return None. The file then stays and the owners are queried again.

    Deletion waits for an owner that responds but does not know the block yet. A layout change can
    complete before a new node has its rows, and a planned move should not lose a copy. Anti-entropy
    ends this wait.
    """
    if sum(one is BlockStatus.HELD for one in statuses) >= write_quorum:
        if BlockStatus.UNWANTED in statuses:
            return ResyncDecision(ResyncAction.WAIT, ResyncEntry(now_us + RETRY_FIRST_US))
        if leased:
            return ResyncDecision(ResyncAction.WAIT, entry._replace(due_us=now_us + LEASE_CHECK_US))
        return ResyncDecision(ResyncAction.DELETE)
    unwanted = sum(one in (BlockStatus.SPARE, BlockStatus.UNWANTED) for one in statuses)
    wanted = any(one in (BlockStatus.HELD, BlockStatus.NEEDED) for one in statuses)
    if unwanted < read_quorum or wanted:
        return None
    return decide(entry, LocalBlockState(0, True, leased), now_us)


class BlockUse(IntEnum):
    """What the live references to a block belong to. The highest value counts."""

    NOTHING = 0
    """They were left by an upload that was refused."""
    UNFINISHED_WRITE = 1
    STORED_DATA = 2


def after_failure(entry: ResyncEntry, now_us: int) -> ResyncEntry:
    """Return the entry after an attempt that failed at `now_us`."""
    errors = entry.errors + 1
    return entry._replace(due_us=now_us + backoff_us(errors), errors=errors)
