"""Decides whether this node's metadata is in doubt, from damage, recoveries and the owner's word.

A possible loss of rows is recorded at once. If the peers then restore every shard, it is removed
again. Otherwise it becomes final, and stays until the owner accepts it.

While the metadata is in doubt, the absence of a row proves nothing, and neither does the deletion
of a block's last reference: a lost row may have held another. No block is removed, no pack is
compacted, and the workers that act on absent or outdated rows are paused.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from dataclasses import replace
from enum import Enum
from typing import Final
from zlib import crc32

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.cluster.sync.recovery import MISSED_COLLECTION, OUT_OF_DATE, RecoveryTracker
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.codec import decode, encode
from garage_lite.core.disk.high_water import Position
from garage_lite.core.disk.losses import LossRecord
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import DamagedRow, NodeError
from garage_lite.core.health.losses import (
    ACCEPTED_STATE,
    METADATA_KINDS,
    Loss,
    LossKind,
    unaccepted,
    with_loss,
    without,
)
from garage_lite.core.layout.lost_nodes import Verdict, verdict
from garage_lite.core.migrations.losses import losses_state
from garage_lite.core.model.rowkeys import EVENT_LOGS, Table
from garage_lite.core.ports import Clock
from garage_lite.core.table.specs import TABLE_NAMES
from garage_lite.core.text.message import code_of, restored, template_json

log = logging.getLogger(__name__)

LOSS_FACT: Final = "lostRows"
"""The mesh fact with which a node tells its peers that rows are lost."""
UNACCEPTED_FACT: Final = "unacceptedLoss"
"""The mesh fact for a loss of any kind. A cluster's backups are incomplete while it is true."""
REPAIR_FACT: Final = "repairing"
"""The mesh fact for `RepairStatus.is_pending`. A cluster's backups then keep their generations."""
_ROW: Final = "losses"
"""[1, follow-ups, files whose damage is settled, [time, reason, code] of the last recovery or nil,
kinds of the final losses of rows, damaged SSTables, [count, prefixes] of unreadable objects,
checksums of the losses for which the blocks were checked]. The kinds stand in for the record if its
file is deleted."""
_TAG: Final = 1
_NOTHING: Final = encode(_TAG, [[], [], None, [], [], [0, []], []])
_SETTLED_MAX: Final = 256
_CLIENT_TABLES: Final = (Table.OBJECT, Table.UPLOAD, Table.PART, Table.K2V_ITEM)


class FollowUp(Enum):
    """Background work that a loss calls for."""

    RESTORE_REFERENCES = "references"
    CHECK_BLOCKS = "blocks"
    RELEASE_BLOCKS = "release"
    FIND_UNREADABLE = "unreadable"


class LossTracker:
    """The losses of a running node, and what follows from them."""

    def __init__(
        self,
        record: LossRecord,
        store: MetadataStore,
        state: NodeState,
        layout: ClusterLayout,
        recovering: RecoveryTracker,
        clock: Clock,
        peer_has_lost_rows: Callable[[], bool],
    ) -> None:
        self.record = record
        self._peer_has_lost_rows = peer_has_lost_rows
        self.changed = asyncio.Event()
        """Set when there is something new to report. The health monitor clears it."""
        self.kept: tuple[int, int] | None = None
        """The number and size of the blocks without a reference, once they have been counted."""
        self.round = 0
        """Incremented by each new loss of rows. Follow-ups of an earlier round do not count."""
        self._store, self._state, self._layout = store, state, layout
        self._recovering, self._clock = recovering, clock
        self._saved = _NOTHING
        with suppress(DamagedRow):  # the damage is a loss, which requests every follow-up
            self._saved = state.get(_ROW) or _NOTHING
        self._is_first_run = self._saved is _NOTHING
        fields = losses_state(decode(self._saved, _TAG))
        due, settled, recovery, kinds, damaged, unreadable, checked, *_ = fields
        self._checked: list[int] = checked
        """The losses that have had their presence check, which a restart does not repeat."""
        self._damaged: list[str] = damaged
        """The SSTables that the last run knew to be damaged."""
        self.unreadable: tuple[int, list[bytes]] = tuple(unreadable)
        """The number of listed objects whose rows are lost, and the prefixes of the first ones.
        Accepting the loss does not change them."""
        self._forgotten = [each for each in LossKind if record.is_new and each.value in kinds]
        self.due = {each for each in FollowUp if each.value in due}
        self.last_recovery: tuple[int, str] | None = recovery and (
            recovery[0],
            restored(*recovery[1:3]),
        )
        """When the peers last restored what this node had lost, and why they had to."""
        self._settled: list[str] = settled
        """The damaged files whose loss was accepted or restored."""
        self._reported: set[LossKind] = set()
        self._was_unchanged = False
        self._history = layout.history
        recovering.on_end = self._on_recovery_ended
        layout.on_change(self._on_layout_change)

    # --- consequences

    @property
    def has_lost_rows(self) -> bool:
        """Whether this node lacks rows that no peer restores, and the owner has yet to act."""
        if self._layout.history.current.copies == 1:
            return self.record.has_metadata_loss or bool(self._store.sstable_damage)
        return bool(self._final())

    @property
    def has_unaccepted_loss(self) -> bool:
        return unaccepted(reportable(self.record.open)) is not None

    @property
    def is_undecided(self) -> bool:
        """Whether rows may be lost that the peers may still restore."""
        return bool(self._pending())

    @property
    def is_in_doubt(self) -> bool:
        return (
            self.record.has_metadata_loss
            or FollowUp.RESTORE_REFERENCES in self.due
            or self.has_lost_rows
        )

    def is_any_in_doubt(self) -> bool:
        """Return whether a row that a quorum read does not find may have been lost."""
        return self.is_in_doubt or self._peer_has_lost_rows()

    # --- noticing

    async def start(
        self, older: str | None, reached: Position | None, *, was_repaired: bool
    ) -> None:
        """Record what the startup has found.

        `older` says why the metadata is out of date, and `reached` how far the newer metadata got.
        `was_repaired` means that a doctor has repaired it at some time. The doctor of
        0.1.0 (data format 2) did not restore references.
        """
        if was_repaired and self._is_first_run:
            self.due |= set(FollowUp) - {FollowUp.RELEASE_BLOCKS}
        for kind in self._forgotten:
            detail = "it was reported before, and has not been accepted"
            await self.record.record(Loss(kind, self._clock.now_ms(), (detail,), is_final=True))
        if self.unreadable[0]:
            self.due.add(FollowUp.FIND_UNREADABLE)
        # The store forgets damage at a restart, until a read meets it again.
        known = self.record.get(LossKind.DAMAGED_METADATA)
        await self._store.verify({*self._damaged, *map(_file_of, known.details if known else ())})
        is_new = await self._record_damage()
        if not await self._end_older_metadata() and older is not None:
            is_new |= await self._add(LossKind.OLDER_METADATA, older, reached)
        if is_new or older is not None:
            self._checked = []
        await self._set_unchanged(False)  # After a crash, nobody knows.
        await self._resolve(restarts_recovery=is_new and not self._recovering.round)

    def _on_layout_change(self) -> None:
        """Restore the references that only the nodes that were given up may have had.

        Their blocks are then fetched from a node that returns, or else reported as missing.
        """
        before, self._history = self._history, self._layout.history
        left = set(before.nodes()) - {self._layout.node, *self._history.nodes()}
        gone = left - self._layout.compared_peers
        if gone and verdict(before, self._layout.mode, gone, set()) is not Verdict.SAFE:
            self.due |= {FollowUp.RESTORE_REFERENCES, FollowUp.CHECK_BLOCKS}
            self.round += 1

    async def _end_older_metadata(self) -> bool:
        """End the loss from older metadata if the newer metadata is back, and return whether it is.

        The older metadata can reach the same position, but it has the loss in its own state.
        """
        loss = self.record.get(LossKind.OLDER_METADATA)
        self._was_unchanged = loss is None or loss.is_unchanged
        if loss is None or not loss.is_final or self._is_stored(loss.kind):
            return False
        store = self._store
        if store.position[0] != loss.newer_store or store.opened_at < loss.newer_sequence:
            return False
        detail = f"the metadata has record {loss.newer_sequence} again"
        rest = Loss(LossKind.WRITES_DISCARDED, self._clock.now_ms(), (detail,), is_final=True)
        await self.record.change(
            lambda losses: without(
                losses if loss.is_unchanged else with_loss(losses, rest), [loss.kind]
            )
        )
        self.due |= {FollowUp.CHECK_BLOCKS, FollowUp.RELEASE_BLOCKS}
        log.warning("The newer metadata is back.")
        return True

    async def stopped(self, has_changes: Callable[[], bool]) -> None:
        """Record whether putting the newer metadata back would discard nothing."""
        if self._was_unchanged and self._layout.single_node and not has_changes():
            await self._set_unchanged(self._is_stored(LossKind.OLDER_METADATA))

    def _is_stored(self, kind: LossKind) -> bool:
        return kind.value in decode(self._saved, _TAG)[3]

    async def _set_unchanged(self, is_unchanged: bool) -> None:
        await self.record.change(
            lambda losses: tuple(
                replace(loss, is_unchanged=is_unchanged and loss.kind is LossKind.OLDER_METADATA)
                for loss in losses
            )
        )

    async def update(self) -> None:
        """Record new damage, have the peers restore it if they can, and save what has changed."""
        await self._resolve(restarts_recovery=await self._record_damage())

    async def _resolve(self, *, restarts_recovery: bool) -> None:
        if self._pending() and self._layout.lookup.ready:
            if self._layout.single_node:
                await self._make_final()
            elif restarts_recovery or self._recovering.reason is None:
                await self._recovering.begin("metadata is damaged or out of date", stale=True)
        self._plan()
        await self.record.save()
        await self._save()

    async def _record_damage(self) -> bool:
        return any([await self._add(self._kind_of(line), line) for line in self._damage()])

    def _damage(self) -> list[str]:
        lines = (*self._store.recorded_damage, *self._store.sstable_damage)
        return [line for line in lines if _file_of(line) not in self._settled]

    def _kind_of(self, line: str) -> LossKind:
        if line in self._store.sstable_damage:
            return LossKind.DAMAGED_METADATA
        is_wal = _file_of(line).startswith(LOG_PREFIX) and not self.record.get(LossKind.ROWS_LOST)
        return LossKind.DAMAGED_WAL if is_wal else LossKind.ROWS_LOST

    async def _add(self, kind: LossKind, detail: str, newer: Position | None = None) -> bool:
        """Record a possible loss of rows, and return whether the record has changed."""
        before = self.record.open
        store, sequence = newer or (b"", 0)
        await self.record.record(
            Loss(kind, self._clock.now_ms(), (detail,), newer_store=store, newer_sequence=sequence)
        )
        return self.record.open != before

    def _pending(self) -> list[Loss]:
        """Return the losses that the peers may still restore."""
        return [one for one in self.record.open if one.kind in METADATA_KINDS and not one.is_final]

    def _final(self) -> list[Loss]:
        return [loss for loss in self.record.open if loss.kind in METADATA_KINDS and loss.is_final]

    async def _make_final(self) -> None:
        pending = self._pending()
        self.due.add(FollowUp.RESTORE_REFERENCES)  # at once, so that no block goes meanwhile
        await self.record.change(
            lambda losses: tuple(
                replace(loss, is_final=True) if loss in pending else loss for loss in losses
            )
        )

    def _plan(self) -> None:
        """Log each loss once per run, and request the work that it calls for."""
        losses = reportable(self.record.open)
        for loss in losses:
            if loss.kind in self._reported:
                continue
            log.warning(
                "This node has an unaccepted loss (%s: %s). See `garage-lite loss list`.",
                loss.kind.value,
                "; ".join(loss.details),
            )
            if _checksum(loss) not in self._checked:
                self.due.add(FollowUp.CHECK_BLOCKS)
            self.changed.set()
            if loss.kind in METADATA_KINDS:
                self.due |= set(FollowUp) - {FollowUp.CHECK_BLOCKS}
                self.round, self.kept = self.round + 1, None
        self._reported = {loss.kind for loss in losses}
        self._checked = [*map(_checksum, losses)]

    async def _on_recovery_ended(self, reason: str, is_complete: bool) -> None:
        if is_complete:
            self._settle(self._damage())
            await self.record.change(
                lambda losses: without(losses, [loss.kind for loss in self._pending()])
            )
            self.due |= {FollowUp.CHECK_BLOCKS, FollowUp.RELEASE_BLOCKS}
            self.note_recovery(reason)
        else:
            if code_of(reason) in (OUT_OF_DATE, MISSED_COLLECTION) and not self._pending():
                await self._add(LossKind.OLDER_METADATA, reason)
            if self._pending():
                await self._make_final()
        self._plan()
        await self._save()

    def note_recovery(self, reason: str) -> None:
        """Have an event recorded, because the peers have restored something."""
        self.last_recovery = self._clock.now_ms(), reason
        self.changed.set()

    # --- accepting

    async def accept(self, kinds: Collection[LossKind]) -> list[Loss]:
        """Accept the reportable losses of these kinds, and return them."""
        await self.update()
        accepted = [loss for loss in reportable(self.record.open) if loss.kind in kinds]
        gone = {loss.kind for loss in accepted}
        self._settle(line for line in self._damage() if self._kind_of(line) in gone)
        await self.record.change(lambda losses: without(losses, gone))
        self._plan()
        await self._save()
        self.changed.set()
        if gone & METADATA_KINDS:
            until_ms = max(self._clock.now_ms(), *(loss.at_ms for loss in accepted))
            try:
                await self._state.set(ACCEPTED_STATE, b"%d" % until_ms)
            except NodeError as error:
                log.warning("A newer backup will be reported as a loss again: %s", error.message)
        for loss in accepted:
            log.warning("The owner has accepted a loss (%s).", loss.kind.value)
        return accepted

    def _settle(self, lines: Iterable[str]) -> None:
        self._settled = [*dict.fromkeys([*self._settled, *map(_file_of, lines)])][-_SETTLED_MAX:]

    async def forget_settled_damage(self) -> None:
        """Clear the manifest's accepted damage. Raises DiskFull, StorageFailed or Unavailable."""
        recorded = self._store.recorded_damage
        if recorded and all(_file_of(line) in self._settled for line in recorded):
            await self._store.forget_damage()
            # A name such as that of the manifest can be used again.
            gone = {*map(_file_of, recorded)} - {*map(_file_of, self._store.sstable_damage)}
            self._settled = [name for name in self._settled if name not in gone]
            await self._save()

    async def _save(self) -> None:
        """Store the state if it has changed. After a failure, the next update tries again."""
        due = sorted(each.value for each in self.due)
        kinds = [loss.kind.value for loss in self._final()]
        damaged = [*map(_file_of, self._store.sstable_damage)] if self.has_lost_rows else []
        recovery = self.last_recovery and [
            *self.last_recovery,
            template_json(self.last_recovery[1]),
        ]
        fields = [due, self._settled, recovery, kinds, damaged, self.unreadable, self._checked]
        row = encode(_TAG, fields)
        if row != self._saved:
            try:
                await self._state.set(_ROW, row)
            except NodeError as error:
                log.debug("the state of losses is stored later: %s", error.message)
            else:
                self._saved = row


def watch_changes(replica: Replica) -> Callable[[], bool]:
    """Return a test of whether data or settings have changed. Health events do not count."""
    is_catalog_changed = False

    def on_change(key: bytes, _: bytes | None) -> None:
        nonlocal is_catalog_changed
        is_catalog_changed |= not key.startswith(EVENT_LOGS)

    replica.listen(on_change)
    counters = replica.counts.updates, replica.counts.removals
    return lambda: (
        is_catalog_changed
        or any(counter[TABLE_NAMES[table],] for table in _CLIENT_TABLES for counter in counters)
    )


def reportable(losses: Iterable[Loss]) -> list[Loss]:
    """Return the losses without those that the peers may still restore."""
    return [loss for loss in losses if loss.is_final or loss.kind not in METADATA_KINDS]


def _checksum(loss: Loss) -> int:
    return crc32(repr((loss.kind.value, loss.at_ms, loss.details)).encode())


def _file_of(line: str) -> str:
    """Return the name of the file that a description of damage begins with."""
    return line.partition(": ")[0].rpartition("/")[2]
